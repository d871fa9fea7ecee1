"""What a node measures on its own machine for `coord doctor`."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import time
from collections.abc import Callable
from concurrent.futures import Future
from pathlib import Path
from threading import Thread
from typing import TYPE_CHECKING, Final, Generic, TypeVar

from coord.common.machine import usable_memory_bytes
from coord.pb import cluster_pb2 as pb
from coord.storage.wal.filesystem import FileSystem

if TYPE_CHECKING:
    from coord.node.security import NodeSecurity

T = TypeVar("T")

PROBE_FILE: Final = "sync-probe"
PROBE_TIMEOUT_S: Final = 2.0
_PROBE_BYTES: Final = 4_096
_PROBE_SYNCS: Final = 15
_PROBE_BUDGET_S: Final = 0.3
_REUSE_S: Final = 2.0  # so that callers cannot keep the disk busy with probes


def measure_disk(fs: FileSystem, directory: str) -> pb.DiskDiagnosis:
    """Return the free space of a directory, and time a few small synced writes in it. Blocking."""
    disk, path = pb.DiskDiagnosis(), f"{directory}/{PROBE_FILE}"
    try:
        disk.total_bytes, _, disk.free_bytes = shutil.disk_usage(directory)
        times = _time_syncs(fs, path)
        disk.sync_median_us = max(1, int(sorted(times)[len(times) // 2] * 1e6))
    except OSError as error:
        disk.error = error.strerror or str(error)
    finally:
        with contextlib.suppress(OSError):
            fs.remove(path)
    return disk


def _time_syncs(fs: FileSystem, path: str) -> list[float]:
    times: list[float] = []
    with contextlib.closing(fs.open_append(path, create=True)) as file:
        with contextlib.suppress(OSError):  # the log is preallocated too, where that is possible
            file.reserve(_PROBE_BYTES * _PROBE_SYNCS)
        while len(times) < _PROBE_SYNCS and sum(times) < _PROBE_BUDGET_S:
            file.write(os.urandom(_PROBE_BYTES))
            began = time.perf_counter()
            file.fdatasync()
            times.append(time.perf_counter() - began)
    return times


class _Probe(Generic[T]):
    """A blocking measurement. At most one runs at a time, even if the disk hangs."""

    def __init__(self, measure: Callable[[], T], reuse_s: float) -> None:
        self._measure = measure
        self._reuse_s = reuse_s
        self._last: Future[T] | None = None
        self._began_at = 0.0

    async def result(self) -> T | None:
        """Return a recent result, or None if the measurement takes too long."""
        probe, now = self._last, time.monotonic()
        if probe is None or (probe.done() and now - self._began_at >= self._reuse_s):
            probe = self._last = Future()
            self._began_at = now
            probe.set_running_or_notify_cancel()  # a caller that gives up does not cancel it
            # A daemon thread, because a hanging disk must not keep the process from exiting.
            Thread(target=self._run, args=(probe,), name="coord-disk-probe", daemon=True).start()
        try:
            async with asyncio.timeout(PROBE_TIMEOUT_S):
                return await asyncio.wrap_future(probe)
        except TimeoutError:
            return None

    def _run(self, probe: Future[T]) -> None:
        probe.set_result(self._measure())


class MachineInspector:
    """Reports a node's disk, memory, certificates, timeouts and backup settings."""

    def __init__(
        self,
        data_dir: Path | None,
        election_timeout_ms: int,
        fs: FileSystem,
        security: NodeSecurity | None,
        backup_settings: Callable[[], pb.BackupDiagnosis] = pb.BackupDiagnosis,
    ) -> None:
        self._data_dir = data_dir
        self._election_timeout_ms = election_timeout_ms
        self._security = security
        self._memory_bytes = usable_memory_bytes()
        self._disk_probe = _Probe(lambda: measure_disk(fs, str(data_dir)), _REUSE_S)
        self._backup_probe = _Probe(backup_settings, 0)

    async def __call__(self) -> pb.NodeDiagnosis:
        """Return the fields of a diagnosis that describe the machine."""
        found = pb.NodeDiagnosis(
            memory_bytes=self._memory_bytes, election_timeout_ms=self._election_timeout_ms
        )
        if self._security is not None:
            from coord.security.bundle import ends_at, read_bundle  # loads cryptography

            files = self._security.certificates.files
            found.certificate_begins_unix_ms = int(files.begins_at.timestamp() * 1000)
            last = max(map(ends_at, read_bundle(files.roots)))
            found.ca_expires_unix_ms = int(last.timestamp() * 1000)
        disk, backup = await asyncio.gather(self._disk(), self._backup_probe.result())
        if disk is not None:
            found.disk.CopyFrom(disk)
        if backup is not None:
            found.backup.CopyFrom(backup)
        return found

    async def _disk(self) -> pb.DiskDiagnosis | None:
        if self._data_dir is None:
            return None
        silent = pb.DiskDiagnosis(error=f"no response within {PROBE_TIMEOUT_S:g} s")
        return await self._disk_probe.result() or silent
