"""`coord history export`: finished runs and their steps as evaluation data."""

from __future__ import annotations

import io
import json
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from enum import StrEnum
from pathlib import Path
from typing import IO, Annotated, Any

import typer

from coord.cli.amounts import AMOUNT, bound_ms
from coord.cli.exits import REFUSED, USAGE, CommandError
from coord.cli.history.filters import (
    ByError,
    ByKind,
    ByLabel,
    ByParent,
    ByQueue,
    BySince,
    ByState,
    ByType,
    ByUntil,
    ByWorkflow,
    checked_states,
)
from coord.cli.history.views import note_gaps
from coord.cli.output import note, pairs
from coord.cli.remote import Remote
from coord.common.atomic_files import replacing
from coord.common.terminal.options import whole
from coord.common.terminal.stdout import data_output
from coord.security.private_files import PRIVATE
lazy from coord.client import Client, HistoryGap, NotFoundError, RunDetails
lazy from coord.client.history.detailed import detailed_page
lazy from coord.client.paging import PAGE_ROWS
lazy from coord.client.runs.turns import earlier_turns, restarts_in


class Form(StrEnum):
    JSONL = "jsonl"
    EVALS = "pydantic-evals"


async def export(
    cli: Remote,
    ids: Annotated[
        list[str] | None,
        typer.Argument(metavar="[ID]...", help="Runs to export, instead of filters."),
    ] = None,
    step: Annotated[
        list[str] | None,
        typer.Option(
            "--step",
            metavar="NAME",
            help="Export these steps instead of whole runs; repeatable. * matches any text.",
        ),
    ] = None,
    form: Annotated[Form, typer.Option("--format", help="The file format.")] = Form.JSONL,
    out: Annotated[
        Path | None,
        typer.Option("--out", metavar="FILE", help="Write to this file, not to standard output."),
    ] = None,
    queue: ByQueue = "",
    type_: ByType = "",
    state: ByState = None,
    label: ByLabel = None,
    error: ByError = "",
    since: BySince = "",
    until: ByUntil = "",
    kind: ByKind = None,
    workflow_id: ByWorkflow = "",
    parent: ByParent = "",
    limit: Annotated[
        int, whole("--limit", high=AMOUNT, help="Export only the newest runs; 0 exports all.")
    ] = 0,
) -> None:
    """Export the inputs and outcomes of finished runs or their steps, as evaluation data."""
    from coord.client.runs.cases import Cases, evals_case  # pydantic is slow to import

    filters: dict[str, Any] = {
        "queue": queue,
        "type": type_,
        "states": checked_states(state),
        "labels": pairs(label or (), "--label"),
        "error": error,
        "since_unix_ms": bound_ms(since or None, "--since"),
        "until_unix_ms": bound_ms(until or None, "--until"),
        "workflow_id": workflow_id,
        "parent_task_id": parent,
    }
    if ids and (limit or any(filters.values())):
        raise CommandError("specify either ids or filters, not both", USAGE)
    out = None if out == Path("-") else out
    if form is Form.EVALS and out is not None and out.suffix.lower() not in ("", ".json"):
        raise CommandError("a dataset is JSON, so the name in --out must end with .json", USAGE)
    filters["kind"] = kind or ("task" if step else "")
    cases, count = Cases(step or ()), 0
    opening = f'{{"name": {json.dumps(out.stem if out else "history")}, "cases": ['
    async with cli.client() as client:
        if ids:
            runs = _named(client, ids, filters["kind"], bool(step), cases.skipped)
        else:
            runs = _matching(client, filters, limit or AMOUNT, cases.skipped)
        runs = _with_turns(client, runs, cases.skipped) if step else runs
        with _destination(out) as file:
            async for run in runs:
                for case in cases.of(run):
                    if form is Form.JSONL:
                        file.write(json.dumps(case) + "\n")
                    else:
                        file.write(f"{',' if count else opening}\n{json.dumps(evals_case(case))}")
                    count += 1
            for reason, skipped in cases.skipped.items():
                note(f"skipped {skipped:,}: {reason}")
            if not count:
                steps = "'coord history get ID' shows the steps of a run"
                where = steps if step else "'coord history list' shows the runs"
                raise CommandError(f"nothing to export; {where}", REFUSED)
            file.write("\n]}\n" if form is Form.EVALS else "")
    if out is not None and cli.out.is_json:
        cli.out.json({"file": str(out), "cases": count, "skipped": dict(cases.skipped)})
    elif out is not None:
        cli.out.line(f"wrote {count:,} {'case' if count == 1 else 'cases'} to {out}")


async def _named(
    client: Client, ids: list[str], kind: str, with_turns: bool, skipped: Counter[str]
) -> AsyncIterator[RunDetails]:
    for one in dict.fromkeys(ids):
        try:
            yield await client.history.get(one, kind=kind)
        except NotFoundError:  # a mailbox agent may never finish, but its turns do
            leases = await client.history.attempts(one) if with_turns and kind == "task" else []
            if not restarts_in(leases):
                raise
            async for turn in earlier_turns(client.history, one, leases, skipped):
                yield turn


async def _with_turns(
    client: Client, runs: AsyncIterator[RunDetails], skipped: Counter[str]
) -> AsyncIterator[RunDetails]:
    """A run has only the steps since its last restart."""
    async for found in runs:
        yield found
        has_result = found.run.state in ("completed", "restarted")
        leases = found.attempts[:-1] if has_result else found.attempts
        async for turn in earlier_turns(client.history, found.run.id, leases, skipped):
            yield turn


async def _matching(
    client: Client, filters: dict[str, Any], left: int, skipped: Counter[str]
) -> AsyncIterator[RunDetails]:
    before, gaps = 0, dict[HistoryGap, None]()
    while True:
        limit = min(left, PAGE_ROWS)
        page, details = await detailed_page(client, **filters, limit=limit, before_revision=before)
        gaps |= dict.fromkeys(page.gaps)
        for run in page.runs:
            try:
                found = details.get(run.revision) or await client.history.get(run.id, kind=run.kind)
            except NotFoundError:
                skipped["the run expired or was erased during the export"] += 1
                continue
            if found.run.revision == run.revision:
                yield found
            else:
                skipped["a newer run has the same id"] += 1
        before, left = page.next_before, left - len(page.runs)
        if not before or left <= 0:
            break
    note_gaps(gaps)
    if not page.enabled:
        note("such runs are not being recorded; see 'coord history status'")


@contextmanager
def _destination(path: Path | None) -> Iterator[IO[str]]:
    if path is None:
        yield data_output()
        return
    try:
        with replacing(path, mode=PRIVATE, follow=True) as file:
            text = io.TextIOWrapper(file, "utf-8", write_through=True)
            yield text
            text.detach()
    except OSError as error:
        if not error.strerror:  # a client's timeout
            raise
        raise CommandError(f"cannot write {path}: {error.strerror}", REFUSED) from None
