"""The thread that measures a worker's load. Session renewals carry the result to the leader."""

from __future__ import annotations

import asyncio
import threading
import time
from typing import Final, cast

from agentnode.worker.load.blocking import BlockingDetector
from agentnode.worker.load.meter import Meter, Usage
from agentnode.worker.load.tuner import SlotTuner
from agentnode.worker.worker import Worker
from coord.client import Client, Work
from coord.pb.session_pb2 import WorkerLoad

_TUNING_PERIOD_S: Final = 0.5
_REPORTING_PERIOD_S: Final = 3.0
# Probes of the event loop per period. They must be frequent enough to notice a blocking step.
_TUNING_PROBES: Final = 4
_REPORTING_PROBES: Final = 15
_MAX_LAG_MS: Final = 86_400_000


class LoadMonitor:
    """Reports a worker's load during a `with` block. With `auto_slots`, it also sets its slots."""

    def __init__(self, client: Client, worker: Worker, *, auto_slots: bool = False) -> None:
        self._keeper = client._core.keeper
        self._worker = worker
        self._work = cast(Work, worker._work)
        self._tuner = SlotTuner() if auto_slots else None
        self._loop = asyncio.get_running_loop()
        self._blocking = BlockingDetector()
        self._closed = threading.Event()
        self._answered = threading.Event()
        self._gone = 0  # tasks that had left or lent their slots when the period began

    def __enter__(self) -> None:
        threading.Thread(target=self._run, name="load-monitor", daemon=True).start()

    def __exit__(self, *exception: object) -> None:
        self._closed.set()
        self._answered.set()

    def _run(self) -> None:
        probes = _TUNING_PROBES if self._tuner else _REPORTING_PROBES
        pause_s = (_TUNING_PERIOD_S if self._tuner else _REPORTING_PERIOD_S) / probes
        meter = Meter(time.monotonic())
        try:
            while True:
                lag_s = 0.0
                for _ in range(probes):
                    self._answered.clear()
                    if self._closed.wait(pause_s):
                        return
                    asked_s = time.monotonic()
                    self._loop.call_soon_threadsafe(self._answered.set)
                    self._blocking.wait(self._answered)
                    lag_s += (time.monotonic() - asked_s) / probes
                self._loop.call_soon_threadsafe(self.record, meter.measure(time.monotonic()), lag_s)
        except RuntimeError:
            if not self._loop.is_closed():
                raise

    def record(self, usage: Usage, lag_s: float) -> None:
        """Act on the measurements of one period. Call this on the event loop."""
        if self._closed.is_set():
            return
        self._keeper.load = load = WorkerLoad(
            cpu_millicores=round(usage.cores * 1_000),
            cpu_capacity_millicores=round(usage.capacity_cores * 1_000),
            memory_bytes=usage.memory_bytes,
            memory_capacity_bytes=usage.capacity_bytes,
            loop_lag_ms=min(round(lag_s * 1_000), _MAX_LAG_MS),
        )
        if tuner := self._tuner:
            slots = self._work._slots
            tuner.update(usage, lag_s, max(slots.active, slots.arrivals - self._gone))
            self._gone = slots.arrivals - slots.active
            load.slots, load.limited_by = tuner.slots, tuner.limited_by
            if tuner.slots != self._worker._slots:
                self._work._resize(tuner.slots)
                self._worker._resized(tuner.slots)
