"""Blobs: the speed of transfers, their memory, and how long they delay small writes."""

from __future__ import annotations

import json
import statistics
import sys
import threading
import time
from collections.abc import Mapping

from bench.harness.bench import Bench, Metrics, client
from bench.harness.workspace import need_disk
from bench.scenarios.base import Point, Scenario
from bench.sustained.memory import MB, MemoryWatch
from bench.systems.base import System
from coord.client.sync import Client

NAME = "blobs"
ONE_UPLOAD = "1 upload"
_TRANSFERS = [sys.executable, "-m", "bench.clients.blobs_process"]
_ROWS = {ONE_UPLOAD: 1, "8 concurrent uploads": 8}
_COPIES = 6  # the log and the store of three nodes
_PAUSE_S = 0.005
_TIMEOUT_S = 900.0


class _SmallWrites(threading.Thread):
    """Writes one small key after another, and records how long each write takes."""

    def __init__(self, writer: Client) -> None:
        super().__init__(name="small-writes", daemon=True)
        self._writer = writer
        self._ended = threading.Event()
        self._times_ms: list[float] = []
        self.start()

    def run(self) -> None:
        while not self._times_ms or not self._ended.wait(_PAUSE_S):
            start = time.monotonic()
            self._writer.kv.put("small", bytes(100))
            self._times_ms.append((time.monotonic() - start) * 1_000)

    def end(self) -> list[float]:
        self._ended.set()
        self.join()
        return sorted(self._times_ms)


def _row(bench: Bench, system: System, uploads: int) -> Metrics:
    endpoints = system.connect()["endpoints"]
    job = {"endpoints": endpoints, "uploads": uploads, "bytes": bench.timing.blob_bytes // uploads}
    memory = MemoryWatch(lambda: {str(pid): pid for pid in system.pids()}, 0.2)
    log = bench.new_directory(NAME) / "transfers.log"
    with Client(endpoints) as writer, client(_TRANSFERS, log) as transfers:
        transfers.expect("ready", _TIMEOUT_S)
        writer.kv.put("small", b"")
        writes = _SmallWrites(writer)
        time.sleep(bench.timing.warmup_s)
        idle_ms = statistics.median(writes.end())
        memory.start()
        writes = _SmallWrites(writer)
        transfers.send(json.dumps(job))
        uploaded: Metrics = transfers.expect("uploaded", _TIMEOUT_S)
        times_ms = writes.end()
        downloaded: Metrics = transfers.expect("downloaded", _TIMEOUT_S)
        memory.end()
    return {
        **uploaded,
        **downloaded,
        "delay_p50_ms": statistics.median(times_ms) - idle_ms,
        "delay_p99_ms": times_ms[len(times_ms) * 99 // 100] - idle_ms,
        "delay_max_ms": times_ms[-1] - idle_ms,
        "node_mb": max(size for _, size in memory.looks) / MB,
    }


def _measure(bench: Bench, system: System) -> Mapping[str, Metrics]:
    need_disk(bench.directory, _COPIES * bench.timing.blob_bytes)
    found = {}
    for label, uploads in _ROWS.items():
        with bench.fresh(system.another()) as own:
            found[label] = _row(bench, own, uploads)
    return found


SCENARIO = Scenario(
    NAME,
    "Blob transfers, and the delay that uploads add to small writes",
    "upload_mb_s",
    "MB/s",
    ("download_mb_s", "delay_p50_ms", "delay_p99_ms", "delay_max_ms", "client_mb", "node_mb"),
    (Point(NAME, _measure, frozenset({"cycle"}), own=True, only=frozenset({"coord"}), once=True),),
)
