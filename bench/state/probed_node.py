"""`coord serve` with a probe that measures the pauses of its event loop and their causes.

    python -m bench.state.probed_node CONFIG [--at-once]

`bench.state.probes` has the signals that begin and end a measurement. With `--at-once`, the first
one begins with the process. A gap is the time between two looks, which are due every 5 ms, so it is
at most that much longer than the pause in it. `cpu_ms` is the processor time that this process used
during the gap, and `loop_ms` is the part of the event loop's thread; the rest is disk work of other
threads. So a gap that another process caused can be distinguished from one that the node caused.
"""

from __future__ import annotations

import asyncio
import gc
import os
import sys
import time
from dataclasses import asdict, dataclass, field
from heapq import nlargest
from pathlib import Path
from typing import Any

from bench.state.probes import AT_ONCE, BEGIN, END, REPORT, write_report
from coord.node.config import load_config
from coord.node.node import Node
from coord.node.serve import run

_LOOK_S = 0.005  # more looks would slow the node down
_LONG_MS = 20.0
_SHOWN = 8


@dataclass
class Gaps:
    """The measurements, in milliseconds. `long` has the longest gaps of more than 20 ms, as (wall,
    cpu, loop)."""

    seconds: float = 0.0
    looks: int = 0
    wall_ms: float = 0.0
    cpu_ms: float = 0.0
    loop_ms: float = 0.0
    full_collections: int = 0
    collection_ms: float = 0.0  # the longest collection of any generation
    rss_bytes: int = 0
    long: list[tuple[float, float, float]] = field(default_factory=list)


class Probe:
    """A probe that runs beside a node on its event loop."""

    def __init__(self, report: Path) -> None:
        self._report = report
        self._gaps = Gaps()
        self._since = time.monotonic()
        self._collecting_since = 0.0
        self._timer: asyncio.TimerHandle | None = None

    def start(self, *, at_once: bool) -> None:
        gc.callbacks.append(self._on_collection)
        loop = asyncio.get_running_loop()
        loop.add_signal_handler(BEGIN, self._begin)
        loop.add_signal_handler(END, self._end)
        if at_once:
            self._begin()

    def _begin(self) -> None:
        self._end()
        self._look(_clocks())

    def _end(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._write()

    def _look(self, before: tuple[float, float, float]) -> None:
        now, gaps = _clocks(), self._gaps
        wall_ms, cpu_ms, own_ms = [(b - a) * 1e3 for a, b in zip(before, now, strict=True)]
        gaps.looks += 1
        gaps.wall_ms = max(gaps.wall_ms, wall_ms)
        gaps.cpu_ms = max(gaps.cpu_ms, min(wall_ms, cpu_ms))
        gaps.loop_ms = max(gaps.loop_ms, own_ms)
        if wall_ms > _LONG_MS:
            longest = [*gaps.long, (round(wall_ms, 1), round(cpu_ms, 1), round(own_ms, 1))]
            gaps.long = nlargest(_SHOWN, longest)
        self._timer = asyncio.get_running_loop().call_later(_LOOK_S, self._look, now)

    def _on_collection(self, phase: str, info: dict[str, Any]) -> None:
        if phase == "start":
            self._collecting_since = time.perf_counter()
            return
        took_ms = (time.perf_counter() - self._collecting_since) * 1e3
        self._gaps.collection_ms = max(self._gaps.collection_ms, took_ms)
        self._gaps.full_collections += info["generation"] == 2

    def _write(self) -> None:
        gaps, self._gaps = self._gaps, Gaps()
        now = time.monotonic()
        gaps.seconds, self._since = now - self._since, now
        gaps.rss_bytes = _rss_bytes()
        write_report(self._report, asdict(gaps))


def _clocks() -> tuple[float, float, float]:
    return time.perf_counter(), time.process_time(), time.thread_time()


def _rss_bytes() -> int:
    fields = Path("/proc/self/statm").read_text(encoding="ascii").split()
    return int(fields[1]) * os.sysconf("SC_PAGESIZE")


def main(config: str, *options: str) -> int:
    """Serve with the probe until told to stop."""
    probe, start = Probe(Path(config).with_name(REPORT)), Node.start

    async def start_with_probe(node: Node) -> None:
        probe.start(at_once=AT_ONCE in options)
        await start(node)

    Node.start = start_with_probe  # type: ignore[method-assign, assignment]
    return run(load_config({}, Path(config)))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
