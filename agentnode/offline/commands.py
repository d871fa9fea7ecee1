"""What `agentnode replay` and `agentnode check` do once their options are parsed."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

from agentnode.handler.registry import Registry
from agentnode.offline import keeping, text, workspaces
from agentnode.offline.check import Check, Report
from agentnode.offline.compare import compare
from coord.client import Client, CoordError
from coord.client.files.errors import FilesError
from coord.client.runs.recordings import Recording, RecordingError, read_recording
from coord.client.transport.endpoints import VARIABLE
from coord.common import clock
from coord.common.terminal.progress import progress_bar
from coord.common.terminal.text import counted, os_reason

_PROGRESS_LINE_S: Final = 5.0


class Answer(NamedTuple):
    """Whether the code has passed, and the output in both formats. A check adds its `report`."""

    has_passed: bool
    text: str
    json: dict[str, Any]
    report: Report | None = None


async def replay_file(registry: Registry, path: str) -> Answer:
    """Replay an exported run. Raises RecordingError."""
    from coord.client.runs.files import load_recording

    try:
        recording = load_recording(path)
    except OSError as error:
        raise RecordingError(os_reason(error, with_file=False)) from None
    return await _replay(registry, recording, None)


async def replay_task(registry: Registry, task_id: str, turns_back: int, endpoints: str) -> Answer:
    """Replay a run of the cluster. Raises RecordingError or CoordError."""
    async with _client(endpoints) as client:
        return await _replay(registry, await read_recording(client, task_id, turns_back), client)


async def _replay(registry: Registry, recording: Recording, client: Client | None) -> Answer:
    found = await compare(registry, recording, client)
    before = found.difference.entry if found.difference else 0
    try:
        files = await workspaces.restore(recording, client, before)
    except FilesError as error:
        raise RecordingError(str(error)) from None
    shown = text.replay_text(recording, found, files), text.replay_json(recording, found, files)
    return Answer(found.difference is None, *shown)


async def check(
    registry: Registry,
    module: str,
    endpoints: str,
    queues: Sequence[str],
    *,
    strict: bool,
    **options: Any,
) -> Answer:
    """Preview a deploy, with the `options` of `Check`. Raises CoordError."""
    async with _client(endpoints) as client:
        with _progress() as on_progress:
            report = await Check(registry, client, queues, entry=module, **options).run(on_progress)
    has_passed = report.is_safe and (report.is_conclusive or not strict)
    shown = text.check_text(report, queues, module), text.check_json(report, queues)
    return Answer(has_passed, *shown, report)


async def keep(checked: Answer, endpoints: str, *, strict: bool, dry_run: bool) -> Answer:
    """Store the decisions that a check has planned. Raises CoordError."""
    report, failed, kept = checked.report, dict[str, CoordError](), 0
    assert report is not None
    if report.plans and not dry_run:
        async with _client(endpoints) as client:
            with progress_bar("resolving", len(report.plans)) as show:

                def on_kept() -> None:
                    nonlocal kept
                    kept += 1
                    show(kept, f"{kept:,} of {len(report.plans):,} resolved")

                try:
                    failed = await keeping.keep(client, report.plans, on_kept)
                except CoordError:
                    if kept:
                        so_far = counted(kept, "task")
                        sys.stderr.write(f"{so_far} resolved; repeat the command for the rest\n")
                    raise
    return Answer(
        report.is_safe_after(kept=kept) and (report.is_conclusive or not strict),
        text.keep_text(report, failed, dry_run=dry_run),
        {**checked.json, "keep": text.keep_json(report, failed, dry_run=dry_run)},
    )


def _client(endpoints: str) -> Client:
    os.environ[VARIABLE] = endpoints  # for the handlers' own clients, as in a worker
    return Client(endpoints)


@contextmanager
def _progress() -> Iterator[Callable[[int, int], None]]:
    """Show a bar on a terminal, and otherwise a line every few seconds."""
    due_s = clock.now_s() + _PROGRESS_LINE_S

    def show(done: int, total: int) -> None:
        nonlocal due_s
        move(done, line := f"checked {done} of {total} runs", total)
        if clock.now_s() >= due_s and not sys.stderr.isatty():
            due_s = clock.now_s() + _PROGRESS_LINE_S
            sys.stderr.write(f"{line}\n")

    with progress_bar("checking runs", None) as move:
        yield show
