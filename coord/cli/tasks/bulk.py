"""`coord task submit --jsonl`: many tasks from a file or pipe, one batch in each call.

While a call is under way, the file is read ahead up to a bound. A pipe that brings little is
submitted as it comes. The lines are submitted in order, and the first wrong one ends the command.
Whatever ends it, the command tells the user how to go on without submitting a task twice."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import replace
from stat import S_ISREG
from typing import Final, NamedTuple

from coord.cli.exits import USAGE, CommandError, explain
from coord.cli.output import note
from coord.cli.remote import Remote
from coord.cli.tasks.jsonl import BadLineError, Defaults, rounded_payload, task_of
from coord.cli.tasks.read_ahead import LONGEST_LINE, LineReader, LineTooLongError
from coord.cli.tasks.task_types import warn_of_unknown_types
from coord.common.advice import command_line
from coord.common.terminal.progress import progress_bar
from coord.common.terminal.text import counted, os_reason
from coord.common.textfiles import open_descriptor
lazy from coord.client import Client, SubmittedTask, TaskSpec
lazy from coord.client.transport.errors import (
    CoordError,
    FailedPreconditionError,
    InvalidArgumentError,
)

MOST_TASKS: Final = 1_000
MOST_BYTES: Final = 4 * 1024 * 1024
MOST_MARKS: Final = 1_000  # see `_marks`
MOST_PARTS: Final = 7_000  # tasks, conditions, values, resources and limits together
_MAX_CHECKED_TYPES: Final = 20
_NUMBERS_BYTES: Final = 200  # the most bytes that the numbers of a task take in a request


class Line(NamedTuple):
    """A task, and the number and text of its line."""

    number: int
    task: TaskSpec
    text: str


class Batch:
    """The tasks of one call."""

    def __init__(self) -> None:
        self.lines: list[Line] = []
        self._bytes = self._marks = self._parts = 0

    def add(self, line: Line) -> bool:
        """Add a task if it fits, and return whether it did. The first one always fits."""
        size, marks, parts = _size(line.task), _marks(line.task), _parts(line.task)
        fits = (
            len(self.lines) < MOST_TASKS
            and self._bytes + size <= MOST_BYTES
            and self._marks + marks <= MOST_MARKS
            and self._parts + parts <= MOST_PARTS
        )
        if self.lines and not fits:
            return False
        self.lines.append(line)
        self._bytes += size
        self._marks += marks
        self._parts += parts
        return True


class BulkSubmit:
    """One run of the command: what is submitted, and what may be."""

    def __init__(self, client: Client, defaults: Defaults, from_line: int) -> None:
        self.submitted = self.existed = 0
        self.types: set[tuple[str, str]] = set()  # the first queues and types that were used
        self._client = client
        self._defaults = defaults
        self._next_line = from_line  # all before it are submitted, or were left out
        self._under_way: Sequence[Line] = ()
        self._all_have_keys = True

    async def run(self, reader: LineReader, progress: Callable[[int, int], None]) -> None:
        """Submit all lines of the reader."""
        try:
            async for batch in self._batches(reader):
                await self._submit(batch.lines)
                progress(self.submitted, reader.bytes_read)
        except (BadLineError, LineTooLongError) as error:
            why = str(error) or f"it is longer than {LONGEST_LINE >> 20} MiB"
            raise self._ended(f"line {reader.number}: {why}", USAGE) from None
        except OSError as error:
            why = os_reason(error, with_file=False)  # a descriptor has no name
            raise self._ended(f"cannot read the tasks: {why}", USAGE) from error
        except CoordError as error:
            told = explain(error)
            why = f"{_numbers(self._under_way)}: {str(told).removeprefix('tasks[0]: ')}"
            raise self._ended(why, told.code, in_doubt=not error.definite) from error
        except asyncio.CancelledError:
            note(str(self._ended("interrupted", in_doubt=bool(self._under_way))))
            raise

    async def _batches(self, reader: LineReader) -> AsyncIterator[Batch]:
        """Cut the lines into calls. If a line is wrong, submit all lines before it first."""
        batch = Batch()
        try:
            while (text := await reader.next()) is not None:
                if reader.number >= self._next_line and text.strip():
                    line = self._line(reader, text)
                    if not batch.add(line):
                        yield batch
                        batch = Batch()
                        batch.add(line)
                if batch.lines and not reader.is_ready:
                    yield batch
                    batch = Batch()
        except BadLineError, LineTooLongError:
            if batch.lines:
                yield batch
            raise
        if batch.lines:
            yield batch

    def _line(self, reader: LineReader, text: str) -> Line:
        if reader.problem:
            raise BadLineError(reader.problem)
        return Line(reader.number, task_of(text, reader.number, self._defaults), text)

    async def _submit(self, lines: Sequence[Line]) -> None:
        """Submit these lines together. If the cluster refuses them because of one, submit those
        before it."""
        self._under_way = lines
        self._all_have_keys &= all(line.task.idempotency_key for line in lines)
        try:
            done = await self._client.tasks.submit_many([line.task for line in lines])
        except (InvalidArgumentError, FailedPreconditionError) as error:
            if middle := len(lines) // 2:
                await self._submit(lines[:middle])
                await self._submit(lines[middle:])
                return
            done = await self._repeat_rounded(lines[0], error)
        self.submitted += len(done)
        for line in lines:
            if len(self.types) < _MAX_CHECKED_TYPES:
                self.types.add((line.task.queue, line.task.type))
        self.existed += sum(task.existed for task in done)
        self._next_line, self._under_way = lines[-1].number + 1, ()

    async def _repeat_rounded(self, line: Line, error: CoordError) -> list[SubmittedTask]:
        """Return the task that an earlier release created from this line, or raise `error`. That
        release rewrote the numbers, so the line's idempotency key belongs to other bytes."""
        payload = rounded_payload(line.text) if error.reason == "IDEMPOTENCY_CONFLICT" else None
        if payload is None or payload == line.task.payload:
            raise error
        return await self._client.tasks.submit_many([replace(line.task, payload=payload)])

    def _ended(self, why: str, code: int = 1, *, in_doubt: bool = False) -> CommandError:
        """Return the error, with what was submitted before it and how to go on."""
        before = f"{counted(self.submitted, 'task')} submitted so far"
        go_on = f"continue with {command_line('', ('--from-line', self._next_line))}"
        if in_doubt and self._all_have_keys:
            go_on += ", which creates no duplicates"
        elif in_doubt:
            doubtful, behind = _numbers(self._under_way), self._under_way[-1].number + 1
            go_on = f"{doubtful} may also have been submitted: check, then {go_on} or {behind}"
        return CommandError(f"{why}; {before}; {go_on}", code)


async def submit_lines(cli: Remote, path: str, defaults: Defaults, from_line: int) -> None:
    """Submit the tasks of a file, or of standard input, and print how many there were."""
    descriptor = _open(path)
    size = _size_of_file(descriptor)
    reader = LineReader(descriptor)
    try:
        async with cli.client() as client:
            run = BulkSubmit(client, defaults, from_line)
            with progress_bar("submitting", size) as show:
                await run.run(
                    reader, lambda tasks, read: show(read, f"{counted(tasks, 'task')} submitted")
                )
            await warn_of_unknown_types(client, sorted(run.types))
    finally:
        reader.close()
    if cli.out.is_json:
        cli.out.json({"submitted": run.submitted, "existed": run.existed})
    else:
        known = f", {run.existed:,} of them by an earlier command" if run.existed else ""
        cli.out.line(f"{counted(run.submitted, 'task')} submitted{known}")


def _open(path: str) -> int:
    try:
        return open_descriptor(path)
    except (OSError, ValueError) as error:
        why = os_reason(error) if isinstance(error, OSError) else str(error)
        raise CommandError(f"cannot read the tasks: {why}", USAGE) from error


def _size_of_file(descriptor: int) -> int | None:
    """Return the size of a file, or None for a pipe or terminal."""
    status = os.fstat(descriptor)
    return status.st_size if S_ISREG(status.st_mode) else None


def _size(task: TaskSpec) -> int:
    """Return an upper bound of the bytes that a task takes in a request. A character takes at most
    four."""
    texts = [task.queue, task.type, task.idempotency_key, *task.labels, *task.labels.values()]
    texts += [*task.requires, *task.resources, *task.limits]
    texts += [task.concurrency_key, task.fairness_key, task.affinity_key]
    return len(task.payload) + _NUMBERS_BYTES + sum(4 * len(text) + 8 for text in texts)


def _marks(task: TaskSpec) -> int:
    """Return the number of labels and idempotency keys. A strategy counts as four of them, and an
    affinity key as two."""
    keys = bool(task.idempotency_key) + 2 * bool(task.affinity_key)
    return len(task.labels) + keys + 4 * bool(task.concurrency_strategy)


def _parts(task: TaskSpec) -> int:
    """Return an upper bound of the messages and texts in lists that a task takes in a request."""
    conditions = sum(2 + text.count(",") for text in task.requires)
    return 1 + conditions + len(task.resources) + len(task.limits)


def _numbers(lines: Sequence[Line]) -> str:
    if not lines:
        return "no line"
    first, last = lines[0].number, lines[-1].number
    return f"line {first}" if first == last else f"lines {first} to {last}"
