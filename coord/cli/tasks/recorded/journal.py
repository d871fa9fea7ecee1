"""`coord task journal`: the steps, effects, waits and signals of a task."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Sequence
from typing import Annotated, Any, Final

import typer

from coord.cli.output import Column, bytes_cell, bytes_json
from coord.cli.remote import Remote
from coord.cli.staleness import AtMost, HoweverOld, age_json, show_age, staleness
from coord.cli.tasks.views import moment
from coord.common.journal_keys import (
    DROP_HINT,
    FAILED_HINT,
    OBSERVED_FAILURE_HINT,
    OUTPUT_HINT,
    PARKED_HINT,
    PARKED_KEY,
    PATCH_HINT,
    PATH_HINT,
    PENDING_HINT,
    RESOLVED_HINT,
    kind_in,
)
from coord.common.terminal.text import gist
lazy from coord.client import JournalEntry, JournalState
lazy from coord.client.files.commits import Outcomes, commits_in, is_commit
lazy from coord.client.files.errors import FilesError
lazy from coord.client.journal_types import discarded_as, is_aside, is_discarded, summary_of
lazy from coord.client.paging import PAGE_ROWS
lazy from coord.client.runs.inputs import StepInput, StepInputs
lazy from coord.client.runs.locks import lock_entry
lazy from coord.client.runs.restores import RESTORE_NAME, restore_ms
lazy from coord.client.runs.tries import failed_try, try_in

_Row = tuple[object, ...]

_WORDS: Final = {
    JournalState.STEP: ("step", "done"),
    JournalState.EFFECT_BEGUN: ("effect", "begun"),
    JournalState.EFFECT_DONE: ("effect", "done"),
    JournalState.EFFECT_NOT_DONE: ("effect", "not-done"),
    JournalState.SIGNAL: ("signal", "unread"),
    JournalState.SIGNAL_TAKEN: ("signal", "taken"),
    JournalState.WAITED: ("wait", "done"),
    JournalState.TIMED_OUT: ("wait", "timed-out"),
}
_NOTES: Final = (PARKED_HINT, RESOLVED_HINT, PATH_HINT, PENDING_HINT, PATCH_HINT)
ENTRY_ROW: Final = (
    Column("number", rank=4),
    "kind",
    "state",
    Column("key", wraps=True),
    Column("signal", rank=3),
    Column("attempt", rank=1),
    Column("worker", rank=3, wraps=True),
    Column("written", rank=5),
    Column("input", rank=2, wraps=True),
    Column("outcome", rank=2, wraps=True),
)


async def journal(
    cli: Remote,
    task_id: Annotated[str, typer.Argument(metavar="TASK", help="Task id, such as t17.")],
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """List a task's recorded steps, effects, locks, waits and signals, in order.

    An effect that has only begun has an unknown outcome, unless its handler is still running it."""
    allowed = staleness(stale, max_stale_ms)
    shown: list[Any] = []
    show = entry_json if cli.out.is_json else entry_row
    inputs, brief = StepInputs(), list[JournalEntry]()
    async with cli.client() as client:
        # Each page has its own timeout, and a table keeps only one line of each outcome.
        while page := await client.journal.read(
            task_id,
            after=len(shown),
            limit=PAGE_ROWS,
            omit_large=not cli.out.is_json,
            stale=allowed,
        ):
            inputs.add(page)
            shown += [show(entry, inputs.of(entry.number)) for entry in page]
            brief += [e if is_commit(e) else e._replace(outcome=b"", input=b"") for e in page]
    if cli.out.is_json:
        cli.out.json({"task_id": task_id, "entries": shown, **age_json(allowed)})
    else:
        cli.out.table(*entry_table(shown, brief), "the journal is empty")
    show_age(allowed)


def entry_table(
    rows: Sequence[_Row], entries: Sequence[JournalEntry]
) -> tuple[Sequence[Column | str], Sequence[_Row]]:
    """Return the columns and rows to show. Inputs have a column only if there are any."""
    with contextlib.suppress(FilesError):  # the commits were read without their outcomes
        rows = _without_commits(rows, entries)
    if any(row[-2] for row in rows):
        return ENTRY_ROW, rows
    return (*ENTRY_ROW[:-2], ENTRY_ROW[-1]), [(*row[:-2], row[-1]) for row in rows]


def _without_commits(rows: Sequence[_Row], entries: Sequence[JournalEntry]) -> list[_Row]:
    """Replace the commits of workspaces by a note on the steps that have changed files."""
    outcomes = Outcomes(entries)
    members = {one.number for commit in commits_in(entries) for one in outcomes.all_of(commit)}
    return [
        (*row[:3], f"{row[3]} (changed files)", *row[4:]) if entry.number in members else row
        for row, entry in zip(rows, entries, strict=True)
        if not is_commit(entry)
    ]


def entry_json(entry: JournalEntry, given: StepInput | None = None) -> dict[str, Any]:
    kind, state = _words(entry)
    duration_ms = entry.duration_ms or restore_ms(entry)
    return {
        "number": entry.number,
        "kind": kind,
        "state": state,
        "key": entry.key,
        "signal": _signal(entry),
        **bytes_json("outcome", entry.outcome),
        "attempt": entry.attempt,
        "worker": entry.worker,
        "fencing_token": entry.fencing_token,
        "written_unix_ms": entry.written_unix_ms,
        **({"duration_ms": duration_ms} if duration_ms else {}),
        **({} if given is None else {"input": given.value, "input_problem": given.problem}),
    }


def entry_row(entry: JournalEntry, given: StepInput | None = None) -> _Row:
    words, outcome = _described(entry)
    key = RESTORE_NAME if restore_ms(entry) else entry.key
    return (
        entry.number,
        *words,
        f"{tried.label} (try {tried.number})" if (tried := try_in(entry)) else key,
        _signal(entry),
        entry.attempt,
        entry.worker,
        moment(entry.written_unix_ms),
        "" if given is None else gist(_input_text(given)),
        gist(outcome),
    )


def _input_text(given: StepInput) -> str:
    if given.problem:
        return f"(not recorded: {given.problem})"
    return json.dumps(given.value, ensure_ascii=False)


def _described(entry: JournalEntry) -> tuple[tuple[str, str], str]:
    """Return kind and state, and the outcome. The SDK records failures as steps with a hint."""
    if entry.hint.startswith(DROP_HINT):
        return ("note", "done"), ""
    if entry.hint.startswith(OUTPUT_HINT):
        return ("note", "done"), f"{entry.outcome_bytes} bytes of durable output"
    if entry.stored_key.startswith(PARKED_KEY):
        with contextlib.suppress(ValueError, LookupError, TypeError):
            return _words(entry), str(json.loads(entry.outcome)["reason"])
    if took_ms := restore_ms(entry):
        return _words(entry), f"took {took_ms:,} ms"
    if lock := lock_entry(entry):
        return _words(entry), lock.text
    if failed := failed_try(entry):
        return ("step", "retried"), failed.error
    if entry.hint == OBSERVED_FAILURE_HINT:
        return ("step", "failed"), bytes_cell(entry.outcome)
    if entry.hint.startswith(FAILED_HINT) and (kind := kind_in(entry.hint)):
        with contextlib.suppress(ValueError, LookupError, TypeError, AttributeError):
            return (kind, "failed"), summary_of(json.loads(entry.outcome))
    return _words(entry), bytes_cell(entry.outcome)


def _words(entry: JournalEntry) -> tuple[str, str]:
    """Return kind and state in words. A newer cluster may have others."""
    if is_discarded(entry):
        return discarded_as(entry)[0], "discarded"
    if entry.hint.startswith(_NOTES) or is_aside(entry):
        return "note", "done"
    if (lock := lock_entry(entry)) and lock.state and entry.state is not JournalState.SIGNAL:
        return "lock", lock.state
    return _WORDS.get(entry.state, ("unknown", "unknown"))


def _signal(entry: JournalEntry) -> str:
    return discarded_as(entry)[1] if is_discarded(entry) else entry.signal
