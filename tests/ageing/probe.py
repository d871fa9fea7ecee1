"""Runs a command of the product in a process that a test can look into.

    python -m tests.ageing.probe MODULE ARGUMENT...

The test writes a line of JSON to standard input, with the name of one of the `QUESTIONS` and its
arguments, and sends SIGUSR2. The process answers between two callbacks of its event loop, with a
line of JSON on standard output. The command's own output goes to standard error."""

from __future__ import annotations

import asyncio
import ctypes
import gc
import json
import os
import signal
import sys
import traceback
from collections import Counter
from importlib import import_module
from typing import TextIO

from tests.ageing import heap
from tests.ageing.planted import plant
from tests.support.cycles import collect_cycles

_LIBC = ctypes.CDLL(None)


def stop_collector() -> None:
    """From now on, keep every cycle until `collect_cycles` is asked for. This also stops a node
    from freezing objects."""
    gc.collect()
    gc.freeze()
    gc.disable()


def census() -> Counter[str]:
    gc.unfreeze()
    return heap.census() + heap.resources()


def tasks() -> Counter[str]:
    """Return the number of asyncio tasks that run each coroutine."""
    return Counter(task.get_coro().__qualname__ for task in asyncio.all_tasks())


def skip_time(duration_ms: int) -> None:
    """Move the clocks of a node forward."""
    gc.unfreeze()
    for clock in [one for one in gc.get_objects() if type(one).__name__ == "ClusterClock"]:
        clock._wall_ns = lambda before=clock._wall_ns: before() + duration_ms * 1_000_000
        if clock.running:
            clock.skip(duration_ms)


class _Mallinfo(ctypes.Structure):
    _fields_ = [(f"f{number}", ctypes.c_size_t) for number in range(10)]


def allocated() -> int:
    """Return the bytes that C code holds, according to glibc."""
    _LIBC.mallinfo2.restype = _Mallinfo
    found = _LIBC.mallinfo2()
    return found.f4 + found.f7  # hblkhd and uordblks


QUESTIONS = {
    one.__name__: one
    for one in (stop_collector, collect_cycles, census, tasks, skip_time, plant, allocated)
}


def _answer(answers: TextIO) -> None:
    name, *arguments = json.loads(sys.stdin.readline())
    try:
        answer = {"value": QUESTIONS[name](*arguments)}
    except Exception:
        answer = {"error": traceback.format_exc()}
    print(json.dumps(answer), file=answers, flush=True)


def main() -> None:
    answers = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)
    signal.signal(
        signal.SIGUSR2, lambda *_: asyncio.get_running_loop().call_soon_threadsafe(_answer, answers)
    )
    sys.exit(import_module(sys.argv.pop(1)).main())


if __name__ == "__main__":
    main()
