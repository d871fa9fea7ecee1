"""A launcher that counts the function calls of a program, in all of its threads.

    python probe.py REPORT -m MODULE [ARGUMENT ...]

The first SIGUSR1 stops the program's monotonic clocks and timers for good. From then on it does
only the work that requests cause, however long they take. Each SIGUSR1 writes the counts since the
previous one to REPORT. So does SIGUSR2, after which the main thread runs without being counted.

This file imports nothing of the project, which must see the replaced clocks.
"""

from __future__ import annotations

import json
import os
import resource
import runpy
import signal
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from types import CodeType, FrameType
from typing import Any

import uvloop

_SHOWN = {"call": "", "c_call": ">C"}
_CLOCKS = ("monotonic", "monotonic_ns", "clock_gettime")  # each stands for one call into C

_calls: Counter[tuple[CodeType, str]] = Counter()  # of a function, and those that it makes into C
_stopped: dict[object, float] = {}  # the time of each clock, once they stand still
_monotonic, _clock_gettime = time.monotonic, time.clock_gettime
_event_wait = threading.Event.wait


def monotonic() -> float:
    return _stopped.get(_monotonic) or _monotonic()


def monotonic_ns() -> int:
    return int((_stopped.get(_monotonic) or _monotonic()) * 1e9)


def clock_gettime(clock: int) -> float:
    return _stopped.setdefault(clock, _clock_gettime(clock)) if _stopped else _clock_gettime(clock)


def event_wait(event: threading.Event, timeout: float | None = None) -> bool:
    """`Event.wait`, whose timeout stops with the clocks. Periodic threads use it as their timer."""
    is_set = _event_wait(event, timeout)
    return _event_wait(event) if _stopped and timeout and not is_set else is_set


class Loop(uvloop.Loop):
    """An event loop whose timers stop with the clocks."""

    def time(self) -> float:
        return _stopped.get(_monotonic) or _monotonic()

    def call_later(  # type: ignore[override]
        self, delay: float, callback: Any, *args: Any, context: Any = None
    ) -> Any:
        if delay <= 0:
            return super().call_later(delay, callback, *args, context=context)
        return super().call_later(delay, _unless_stopped, callback, *args, context=context)


def _unless_stopped(callback: Callable[..., object], *args: object) -> None:
    if not _stopped:
        callback(*args)


def _count(frame: FrameType, event: str, _function: object) -> None:
    if event in _SHOWN:
        _calls[frame.f_code, event] += 1


def _report(file: Path, *, count: bool) -> None:
    sys.setprofile(None)
    if not _stopped:
        _stopped[_monotonic] = _monotonic()
    calls: Counter[str] = Counter()
    for (code, event), times in dict(_calls).items():
        if code.co_filename != __file__ or (event == "call" and code.co_name in _CLOCKS):
            calls[f"{Path(code.co_filename).stem}:{code.co_qualname}{_SHOWN[event]}"] += times
    _calls.clear()
    sleeps = resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw
    report = {"calls": calls, "totals": {"sleeps": sleeps, "cpu_us": time.process_time() * 1e6}}
    beside = file.with_suffix(".new")
    beside.write_text(json.dumps(report), encoding="utf-8")
    os.replace(beside, file)
    if count:
        sys.setprofile(_count)


def main(report: str, _flag: str, module: str, *arguments: str) -> None:
    vars(time).update(monotonic=monotonic, monotonic_ns=monotonic_ns, clock_gettime=clock_gettime)
    vars(uvloop).update(Loop=Loop)
    threading.Event.wait = event_wait  # type: ignore[method-assign,assignment]
    threading.setprofile(_count)
    file = Path(report)
    signal.signal(signal.SIGUSR1, lambda *_: _report(file, count=True))
    signal.signal(signal.SIGUSR2, lambda *_: _report(file, count=False))
    sys.path[0] = str(Path(__file__).resolve().parents[2])
    sys.argv = [module, *arguments]
    runpy.run_module(module, run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
