"""The calls that differ on macOS and Windows, one at a time."""

from __future__ import annotations

import asyncio
import errno
import fcntl
import os
import resource
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from coord.cli.keys import grants
from coord.cli.output import Format, Output
from coord.common.processes import table
from coord.common.processes.file_limit import allow_many_files
from coord.localcluster import processes
from coord.replication.host import responsive_clock
from coord.storage.wal.filesystem import OsFileSystem
from coord.testing.virtual_time import VirtualTime


def sync_file_and_directory(directory: Path) -> None:
    file = OsFileSystem().open_append(str(directory / "log"), create=True)
    try:
        file.fdatasync()
    finally:
        file.close()
    OsFileSystem().fsync_dir(str(directory))


def record_syncs(monkeypatch: pytest.MonkeyPatch, full_sync_errno: int) -> list[str]:
    calls: list[str] = []

    def control(_descriptor: int, command: int) -> None:
        assert command == 51
        calls.append("full")
        if full_sync_errno:
            raise OSError(full_sync_errno, os.strerror(full_sync_errno))

    monkeypatch.delattr(os, "fdatasync", raising=False)
    monkeypatch.setattr(os, "fsync", lambda _: calls.append("fsync"))
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", control)
    return calls


@pytest.mark.parametrize(("number", "each"), [(0, ["full"]), (errno.ENOTSUP, ["full", "fsync"])])
def test_macos_flushes_the_drive_if_the_file_system_can(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int, each: list[str]
) -> None:
    calls = record_syncs(monkeypatch, number)
    sync_file_and_directory(tmp_path)
    assert calls == each * 2


def test_a_failed_full_sync_is_not_hidden_by_a_weaker_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls = record_syncs(monkeypatch, errno.EIO)
    with pytest.raises(OSError, match="Input/output error"):
        sync_file_and_directory(tmp_path)
    assert calls == ["full"]


def test_fsync_is_the_last_resort(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    calls = record_syncs(monkeypatch, 0)
    monkeypatch.delattr(fcntl, "F_FULLFSYNC")
    sync_file_and_directory(tmp_path)
    assert calls == ["fsync", "fsync"]


def test_the_limit_of_open_files_rises_as_far_as_macos_allows(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    limits = [(256, resource.RLIM_INFINITY)]

    def set_limit(_kind: int, limit: tuple[int, int]) -> None:
        if limit[0] > 24_576:
            raise ValueError("current limit exceeds maximum limit")
        limits.append(limit)

    monkeypatch.setattr(resource, "getrlimit", lambda _: limits[-1])
    monkeypatch.setattr(resource, "setrlimit", set_limit)
    allow_many_files()
    assert limits[-1] == (10_240, resource.RLIM_INFINITY)


def test_the_lease_clock_of_macos_counts_sleep(monkeypatch: pytest.MonkeyPatch) -> None:
    clocks = SimpleNamespace(CLOCK_MONOTONIC_RAW=4, clock_gettime={4: 7.5}.get)
    monkeypatch.setattr(responsive_clock, "sys", SimpleNamespace(platform="darwin"))
    monkeypatch.setattr(responsive_clock, "time", clocks)
    assert responsive_clock.seconds_passed() == 7.5


def test_the_guard_does_not_wait_for_its_own_ps() -> None:
    def children() -> set[int]:
        return {pid for pid, one in table._from_ps("-A").items() if one.parent == os.getpid()}

    before = children()
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child:
        assert children() - before == {child.pid}


def test_ps_identifies_a_process_in_every_time_zone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(table, "has_proc", lambda: False)
    ps = ["env", "LC_ALL=C", "TZ=UTC", "ps", "-o", "lstart=", "-p", str(os.getpid())]
    starts = {subprocess.check_output(ps, text=True).strip()}  # as earlier releases recorded it
    for zone in ("UTC0", "JST-9"):
        monkeypatch.setenv("TZ", zone)
        seen = processes._look(os.getpid())
        assert seen is not None
        starts.add(seen[0])
    assert len(starts) == 1


async def test_a_lock_is_held_without_signal_handlers(monkeypatch: pytest.MonkeyPatch) -> None:
    loop = asyncio.get_running_loop()
    unsupported = asyncio.AbstractEventLoop.add_signal_handler
    monkeypatch.setattr(type(loop), "add_signal_handler", unsupported)
    lost = asyncio.Event()
    lost.set()
    assert await grants.hold(SimpleNamespace(out=Output(Format.JSON)), {"a": 1}, lost) == 0


@pytest.mark.parametrize(("pending", "waits"), [(1, False), (2, True)])
def test_virtual_time_finds_the_sockets_of_a_proactor(pending: int, waits: bool) -> None:
    proactor = SimpleNamespace(select=None, _cache=dict.fromkeys(range(pending)))
    assert bool(VirtualTime(SimpleNamespace(_selector=proactor))._patience_s()) is waits
