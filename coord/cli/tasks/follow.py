"""`coord task follow`: the output of a task, as its handler emits it."""

from __future__ import annotations

from typing import Annotated, Any, assert_never

import typer

from coord.cli.exits import REFUSED, USAGE, CommandError
from coord.cli.output import bytes_json, note, raw
from coord.cli.remote import Remote
from coord.cli.tasks.views import state_name
from coord.common.escapes import json_text
from coord.common.terminal.text import counted, gist
lazy from coord.client import OutputChunk, OutputEnd, OutputEvent, OutputGap, OutputReset, TaskState


async def follow(
    cli: Remote,
    task_id: Annotated[str, typer.Argument(metavar="TASK", help="Task id, such as t17.")],
    after: Annotated[
        str,
        typer.Option(
            metavar="TOKEN:NUMBER",
            help="Start after this chunk, as identified by -o json.",
            show_default="all retained output",
        ),
    ] = "",
) -> None:
    """Stream the output that a task's handler emits, until the task finishes.

    Earlier output is printed first, if the cluster still has it. Notices about missing chunks, new
    attempts and the outcome go to standard error. With -o json, each event is one line. Exit with 1
    if the task does not complete."""
    position = _position(after) if after else None
    show = _show_json if cli.out.is_json else _Screen().show
    async with cli.client() as client:
        async for event in client.tasks.stream(task_id, after=position):
            show(event)
            if isinstance(event, OutputEnd):
                _report_end(cli, task_id, event)


def _position(text: str) -> tuple[int, int]:
    token, _, number = text.partition(":")
    if not (token.isdecimal() and number.isdecimal()):
        raise CommandError(f"--after must be TOKEN:NUMBER, not {text!r}", USAGE)
    return int(token), int(number)


def _report_end(cli: Remote, task_id: str, end: OutputEnd) -> None:
    state = f"task {task_id} is {state_name(end.state)}"
    if end.state is not TaskState.COMPLETED:
        raise CommandError(f"{state}: {gist(end.error)}" if end.error else state, REFUSED)
    if not cli.out.is_json:
        note(state)


class _Screen:
    """The output for people: text as it comes, and any other JSON value on a line of its own."""

    def __init__(self) -> None:
        self._in_line = False  # the last line has no end yet

    def show(self, event: OutputEvent) -> None:
        if isinstance(event, OutputChunk):
            self._write(event.value)
            return
        self._end_line()
        if isinstance(event, OutputReset):
            note("-- a new attempt has started; disregard the output above --")
        elif isinstance(event, OutputGap):
            missing = "some chunks may be" if event.missing is None else _are(event.missing)
            note(f"-- {missing} missing --")
        elif not isinstance(event, OutputEnd):
            assert_never(event)

    def _write(self, value: Any) -> None:
        if not isinstance(value, str | bytes):
            self._end_line()
            value = json_text(value) + "\n"
        data = value if isinstance(value, bytes) else value.encode(errors="replace")
        if data:
            raw(data)
            self._in_line = not data.endswith(b"\n")

    def _end_line(self) -> None:
        if self._in_line:
            raw(b"\n")
            self._in_line = False


def _are(count: int) -> str:
    return f"{counted(count, 'chunk')} {'is' if count == 1 else 'are'}"


def _show_json(event: OutputEvent) -> None:
    line = json_text(_event_json(event)) + "\n"
    raw(line.encode(errors="replace"))


def _event_json(event: OutputEvent) -> dict[str, Any]:
    if isinstance(event, OutputChunk):
        value = event.value
        shown = bytes_json("value", value) if isinstance(value, bytes) else {"value": value}
        place = {"fencing_token": event.fencing_token, "number": event.number}
        return {"event": "chunk", **shown, **place}
    if isinstance(event, OutputReset):
        return {"event": "reset", "fencing_token": event.fencing_token}
    if isinstance(event, OutputGap):
        return {"event": "gap", "missing": event.missing}
    return {"event": "end", "state": state_name(event.state), "error": event.error}
