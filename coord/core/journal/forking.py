"""Forks of tasks: a new task that starts with the first entries of another one's journal."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from dataclasses import replace
from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.base.sentences import Values
from coord.core.journal.commands import EntryState, ForkTask
from coord.core.journal.entries import add_entry
from coord.core.journal.records import Entry, signal_in
from coord.core.journal.tables import JournalTables
from coord.core.tasks.commands import SubmitTasks, Submitted
from coord.core.tasks.expiry import settle_task
from coord.core.tasks.family import child_in_signal
from coord.core.tasks.handlers import submit
from coord.core.tasks.queries import spec_of
from coord.core.tasks.records import LastAttempt, Task, serial_of
from coord.core.tasks.refusals import task_not_found
from coord.core.tasks.retention import has_payload
from coord.core.tasks.spec import TaskSpec

FORK: Final = "task_fork"
SOURCE_LABEL: Final = "forked_from"
_SIGNAL: Final = int(EntryState.SIGNAL)
_TAKEN: Final = int(EntryState.TAKEN)
_WAITED: Final = int(EntryState.WAITED)
_CHILDREN_LOOKED_AT: Final = 10_000  # a journal cannot record more calls
_TEXTS: Final = {
    "after": "its journal has only {0} entries",
    "payload": "its payload was dropped when it completed; pass the payload again",
    "workflow": "it belongs to workflow {0!a}; use `coord workflow fork` or `coord workflow retry`",
    "child": "a child that it called is still running, and only the original would get the result;"
    " wait for the child or cancel it",
}


def fork_task(ctx: Context, tables: JournalTables, command: ForkTask) -> Rejected | Submitted:
    """Submit a copy of a task, with its journal up to entry `after`."""
    source = tables.tasks.task_here(ctx, command.task_id)
    if source is None:
        return task_not_found(command.task_id)
    journal = tables.journals.get(source.serial)
    length = 0 if journal is None else journal.last
    refused = _check(tables, source, length, command)
    if refused is not None:
        return refused
    entries = [tables.entries[source.serial, number] for number in range(1, length + 1)]
    token = source.token
    submitted = submit(ctx, tables.tasks, SubmitTasks([_spec(ctx, source, command)]))
    if isinstance(submitted, Rejected) or submitted.tasks[0][2]:
        return submitted
    fork = tables.tasks.tasks.edit(submitted.tasks[0][1])
    for entry in _copied(entries, command.after):
        add_entry(tables, fork, entry)
    if fork.journal_size:  # its first worker gets the journal like one that takes over a task
        fork.token = token
        fork.last_attempt = LastAttempt("", 0, ctx.wall_ms, f"forked from {command.task_id}")
    return submitted


def _check(tables: JournalTables, source: Task, length: int, command: ForkTask) -> Rejected | None:
    tasks = tables.tasks
    if source.flow is not None:
        return _refusal(source, "workflow", tasks.flows.place_of(source).workflow_id)
    if command.after > length:
        return _refusal(source, "after", str(length))
    if command.payload is None and not has_payload(tasks, source):
        return _refusal(source, "payload")
    children = tasks.family.children.get(source.serial) if command.after else None
    for serial in islice(children or (), _CHILDREN_LOOKED_AT):
        link = tasks.family.links[serial]
        runs = (
            tasks.flows.is_running(serial) if link.is_workflow else not tasks.tasks[serial].finished
        )
        if link.called and runs:
            return _refusal(source, "child")
    return None


def _spec(ctx: Context, source: Task, command: ForkTask) -> TaskSpec:
    """Return the source's options, without its delay, its gang and the worker it was pinned to."""
    spec, needs = spec_of(source), source.needs
    if needs is not None:
        demands = needs.demands and needs.demands._replace(
            gang=0, gang_size=0, pin=0, rejections=None
        )
        needs = needs._replace(
            demands=demands if any(demands or ()) else None,
            affinity_over=False,
            waits_turn=False,
            line_owner=0,
        )
    labels = dict(spec.labels)
    if SOURCE_LABEL in labels or len(labels) < ctx.limits.max_labels:
        labels[SOURCE_LABEL] = f"{command.task_id}:{command.after}"
    return replace(
        spec,
        payload=source.payload if command.payload is None else command.payload,
        idempotency_key=command.idempotency_key,
        labels=labels,
        needs=needs if any(needs or ()) else None,
        delay_ms=0,
        not_before_unix_ms=0,
        retention_ms=source.options.retention_ms,
    )


def _copied(entries: list[Entry], after: int) -> Iterator[Entry]:
    """Yield the journal of a fork. A signal whose wait is not copied is unread again. Signals that
    report the end of a child are copied from the whole journal, because a call that began before
    the fork point would otherwise wait forever."""
    waits: dict[str, deque[tuple[int, bytes]]] = {}
    for number, entry in enumerate(entries, 1):
        if entry.state == _WAITED:
            waits.setdefault(signal_in(entry.outcome)[0], deque()).append((number, entry.outcome))
    for number, entry in enumerate(entries, 1):
        name = signal_in(entry.outcome)[0] if entry.state in {_SIGNAL, _TAKEN} else ""
        copy = replace(entry)
        if entry.state == _TAKEN and waits.get(name):
            taken_at, outcome = waits[name].popleft()
            if taken_at > after:
                copy.state, copy.outcome = _SIGNAL, outcome
        if number <= after or (after and child_in_signal(name)):
            yield copy


def _refusal(source: Task, why: str, detail: str = "") -> Rejected:
    field = why if why in {"after", "payload"} else "task_id"
    return refuse(
        Reason.INVALID_ARGUMENT,
        ("detail", detail),
        ("field", field),
        ("of", FORK),
        ("task_id", source.task_id),
        ("why", why),
    )


def refusal_text(values: Values) -> str:
    """Return why a task cannot be forked."""
    why = _TEXTS[values["why"]].format(values["detail"])
    return f"task {values['task_id']} cannot be forked: {why}"


def settle_source(ctx: Context, tables: JournalTables, command: ForkTask, session_id: int) -> None:
    """Bring up to date the task that is forked."""
    settle_task(ctx, tables.tasks, serial_of(command.task_id))
