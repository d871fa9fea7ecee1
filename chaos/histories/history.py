"""Histories: the calls of clients and their outcomes, in the order in which they occurred.

A history has one JSON object on each line:
`{"i", "process", "type": "invoke"|"ok"|"fail"|"info", "f", "key", "value", "t"}` with `t` in
nanoseconds. `ok`: the operation happened. `fail`: it certainly did not. `info`: the outcome is
unknown; the operation may take effect at any later time, and the process continues under a new
number. Faults have the process `"nemesis"`. The model is Jepsen's.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal

from coord.common.textfiles import read_lines

EventType = Literal["invoke", "ok", "fail", "info"]
_MAX_LINE_BYTES = 256 * 1024 * 1024  # one event can hold a large read
NEMESIS = "nemesis"
CLOCK_AHEAD = "clock-ahead"


class HistoryError(ValueError):
    """An error in the text of a history. The message names the line and the problem."""


@dataclass(frozen=True, slots=True)
class HistoryEvent:
    """One line of a history. `value` is any JSON value that the workload uses."""

    i: int
    process: int | str
    type: EventType
    f: str
    key: str | None
    value: Any
    t: int
    workload: str = ""  # the workload that made the call, if several share the history
    error: str = ""  # for fail and info: the error that the caller got

    def to_json(self) -> str:
        """Return the line for this event. The same event always gives the same bytes."""
        fields = {name: getattr(self, name) for name in self.__slots__}
        for optional in ("workload", "error"):
            if not fields[optional]:
                del fields[optional]
        return json.dumps(fields, separators=(",", ":"), ensure_ascii=False)


@dataclass(frozen=True, slots=True)
class Operation:
    """An invocation with its completion.

    If `returned` is None, the outcome is unknown or the history ends before it. The operation may
    then take effect at any time after `invoked`, or never.
    """

    id: int
    process: int | str
    f: str
    key: str | None
    argument: Any
    result: Any
    invoked: int
    returned: int | None


@dataclass(frozen=True, slots=True)
class Call:
    """An invocation and its outcome.

    `invoked` and `returned` are positions in the history. `end` is None if the history ends first,
    and `returned` is None if the outcome is unknown.
    """

    invoke: HistoryEvent
    end: HistoryEvent | None
    invoked: int
    returned: int | None

    @property
    def type(self) -> EventType:
        """The outcome: ok, fail or info. It is info if the history ends first."""
        return "info" if self.end is None else self.end.type

    @property
    def ok(self) -> bool:
        return self.type == "ok"

    @property
    def result(self) -> Any:
        return None if self.end is None else self.end.value


def parse_event(line: str, number: int) -> HistoryEvent:
    """Parse one line. HistoryError names the line number."""
    try:
        raw = json.loads(line)
    except (ValueError, RecursionError) as error:
        raise HistoryError(f"line {number}: not JSON: {error}") from None
    if not isinstance(raw, dict):
        raise HistoryError(f"line {number}: not a JSON object")
    kind = raw.get("type")
    if kind not in ("invoke", "ok", "fail", "info"):
        raise HistoryError(f"line {number}: type must be invoke, ok, fail or info, not {kind!r}")
    process, f, t = raw.get("process"), raw.get("f"), raw.get("t", 0)
    if not isinstance(process, int | str) or not isinstance(f, str) or not isinstance(t, int):
        raise HistoryError(f"line {number}: process, f and t must be there, t an integer")
    key = raw.get("key")
    return HistoryEvent(
        i=int(raw.get("i", number - 1)),
        process=process,
        type=kind,
        f=f,
        key=None if key is None else str(key),
        value=raw.get("value"),
        t=t,
        workload=str(raw.get("workload", "")),
        error=str(raw.get("error", "")),
    )


def read_history(path: Path) -> list[HistoryEvent]:
    """Return every event of the file, in order. Raises HistoryError and OSError."""
    lines = read_lines(path, _MAX_LINE_BYTES)
    return [parse_event(line, number) for number, line in lines if line.strip()]


def calls(events: Iterable[HistoryEvent]) -> Iterator[Call]:
    """Pair invocations with completions, in order of completion. The open calls come last.

    Time is the position in the history, not `t`: two events with equal `t` still have an order.
    """
    open_calls: dict[int | str, tuple[int, HistoryEvent]] = {}
    for position, event in enumerate(events):
        if event.process == NEMESIS:
            continue
        if event.type == "invoke":
            if event.process in open_calls:
                raise HistoryError(f"event {event.i}: process {event.process} has a call open")
            open_calls[event.process] = (position, event)
            continue
        started = open_calls.pop(event.process, None)
        if started is None:
            raise HistoryError(f"event {event.i}: process {event.process} has no call open")
        invoked, invoke = started
        yield Call(invoke, event, invoked, None if event.type == "info" else position)
    for invoked, invoke in open_calls.values():
        yield Call(invoke, None, invoked, None)


def clock_ahead_ms(events: Iterable[HistoryEvent]) -> int:
    """Return how far the faults had made monotonic clocks of nodes run ahead, in total, by the
    end."""
    told = [e.value for e in events if e.process == NEMESIS and e.f == CLOCK_AHEAD]
    return int(max(told, default=0))


def clock_steps(events: Iterable[HistoryEvent]) -> list[tuple[int, int, int]]:
    """Return the spans of time in which faults made monotonic clocks run ahead, each with its begin
    and end in nanoseconds and the milliseconds that were gained in it."""
    steps, since_ns, before_ms = [], 0, 0
    for event in events:
        if event.process == NEMESIS and event.f == CLOCK_AHEAD:
            if event.value > before_ms:
                steps.append((since_ns, event.t, event.value - before_ms))
            since_ns, before_ms = event.t, event.value
    return steps


def of_workload(events: Iterable[HistoryEvent], workload: str) -> list[HistoryEvent]:
    """Return the calls of a workload, and the faults."""
    return [event for event in events if event.workload == workload or event.process == NEMESIS]


def operations(events: Iterable[HistoryEvent]) -> Iterator[Operation]:
    """Yield the calls in the form that a model takes. Failed calls are left out, because they did
    not happen."""
    for call in calls(events):
        if call.type != "fail":
            yield Operation(
                id=call.invoke.i,
                process=call.invoke.process,
                f=call.invoke.f,
                key=call.invoke.key,
                argument=call.invoke.value,
                result=call.result,
                invoked=call.invoked,
                returned=call.returned,
            )
