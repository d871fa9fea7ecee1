"""Scanning, saving and restoring a directory."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import random
import shutil
import socket
import tempfile
import threading
import time
import tracemalloc
from pathlib import Path

import pytest

from coord.client.files import jobs, packs, scanning
from coord.client.files.directory import Directory, Limits, remove_tree
from coord.client.files.disk import Disk
from coord.client.files.errors import ChangedError, FilesError, TooLargeError
from coord.client.files.ignore import Ignore
from coord.client.files.manifests import load_tree, read_file
from coord.client.files.tree import EMPTY, PIECE_BYTES, is_same
from tests.support.memory_blobs import saved, snapshot


@pytest.fixture
def reads(monkeypatch) -> list[str]:
    """The paths that are opened for reading."""
    paths, reading = [], Disk.reading

    def recorded(disk, path):
        paths.append(path)
        return reading(disk, path)

    monkeypatch.setattr(Disk, "reading", recorded)
    return paths


@pytest.fixture
def unprivileged():
    """A directory for a user whom permissions apply to."""
    is_root = os.geteuid() == 0
    if is_root:
        os.seteuid(65534)
    try:
        root = Path(tempfile.mkdtemp(dir="/tmp"))
        yield Directory(root, [], Limits(1 << 20, 100))
        remove_tree(root)
        assert not root.exists()
    finally:
        if is_root:
            os.seteuid(0)


async def test_a_scan_is_repeatable_and_reports_a_change_of_time_alone(new, blobs) -> None:
    here = new({"a": b"1", "d/b": b"2"})
    assert await here.scan() == await here.scan()
    assert (set(await here.scan()), here.tree) == ({"a", "d", "d/b"}, EMPTY)
    tree = await saved(here, blobs)
    assert await here.scan() == await here.scan() == {}
    assert await saved(here, blobs) is tree
    os.utime(here.root / "a", ns=(0, 5))
    (here.root / "d/b").unlink()
    changes = await here.scan()
    assert changes == {"a": changes["a"], "d/b": None}
    assert changes["a"].mtime_ns == 5
    assert is_same(changes["a"], tree.entries["a"])


async def test_an_edit_within_one_clock_tick_is_found(new, blobs, monkeypatch) -> None:
    real = scanning.signature_of
    monkeypatch.setattr(scanning, "signature_of", lambda s: (*real(s)[:2], 7, 7, s.st_ino))
    monkeypatch.setattr(Disk, "now", lambda _: 7)
    here = new({"a": b"old"})
    tree = await saved(here, blobs)
    assert await here.scan() == {}
    (here.root / "a").write_bytes(b"new")
    assert not is_same((await here.scan())["a"], tree.entries["a"])


async def test_a_restore_writes_only_what_differs_and_a_scan_then_reads_nothing(
    new, blobs, reads
) -> None:
    tree = await saved(new({"same": b"1", "edited": b"2", "empty": b""}), blobs)
    there = new({"same": b"1", "edited": b"x", "extra/file": b"3"})
    with (there.root / "same").open("rb") as same:
        await there.restore(blobs, tree)
        assert os.fstat(same.fileno()).st_nlink == 1
    reads.clear()
    blobs.requests = 0
    assert await there.scan() == {}
    await there.restore(blobs, tree)
    assert (reads, blobs.requests) == ([], 0)


@pytest.mark.parametrize("depth", [100, pytest.param(1_050, marks=pytest.mark.long)])
async def test_a_path_may_be_longer_than_the_system_accepts(new, blobs, depth) -> None:
    here, there, deep = new(), new(), "/".join(["n" * 49] * depth)
    with Disk(here.root) as disk:
        for end in range(49, len(deep) + 1, 50):
            parent, name = disk.locate(deep[:end])
            os.mkdir(name, dir_fd=parent)
        os.close(disk.open(f"{deep}/file", os.O_CREAT))
    try:
        tree = await saved(here, blobs)
        await there.restore(blobs, await load_tree(blobs, tree.name))
        found = await Directory(there.root, [], there.limits).scan()
        assert found == tree.entries
        assert f"{deep}/file" in found
    finally:
        remove_tree(here.root)
        remove_tree(there.root)


async def test_special_files_are_skipped_unless_they_are_in_the_way(new, blobs) -> None:
    here = new({"a": b"1"})
    tree = await saved(here, blobs)
    (here.root / "a").unlink()
    os.mkfifo(here.root / "a")
    with socket.socket(socket.AF_UNIX) as server, contextlib.chdir(here.root):
        server.bind("socket")
    assert await here.scan() == {"a": None}
    await here.restore(blobs, tree)
    assert (here.root / "a").read_bytes() == b"1"
    assert (here.root / "socket").is_socket()


@pytest.mark.parametrize(
    ("pattern", "matching", "others"),
    [
        ("*.log", "a.log d/e/a.log d.log/ .log", "a.logs a.log/b"),
        ("build/", "build/ d/build/", "build rebuild/"),
        ("/build", "build build/", "d/build"),
        ("./build/", "build/", "d/build/ build"),
        ("d/*.o", "d/a.o", "d/e/a.o e/d/a.o"),
        ("**/cache/x", "cache/x a/b/cache/x", "cache/y"),
        ("a/**/z", "a/z a/b/c/z", "z b/a/z"),
        ("a/**", "a/b a/b/c", "a/"),
        ("f[^0-3]?", "f4x", "f1x f4"),
        (r"\!a\*", "!a*", "!ab"),
    ],
)
def test_patterns_match_as_in_git(pattern, matching, others) -> None:
    paths = f"{matching} {others}".split()
    matched = [p for p in paths if Ignore([pattern]).matches(p.rstrip("/"), p.endswith("/"))]
    assert matched == matching.split()


async def test_ignored_paths_are_left_alone_and_tracked_ones_stay_tracked(new, blobs) -> None:
    tree = await saved(new({"cache/kept": b"1", "a.log": b"2"}), blobs)
    files = {"cache/new": b"3", "b.log": b"4", "a.log/x": b"5", "gone/c.log": b"6"}
    there = new(files, ["cache/", "*.log"])
    assert set(await there.scan()) == {"gone"}
    await there.restore(blobs, tree)
    assert set(snapshot(there.root)) == {"cache", "cache/kept", "cache/new", "a.log", "b.log"}
    assert await there.scan() == {}
    (there.root / "cache/kept").write_bytes(b"edited")
    assert set(await there.scan()) == {"cache/kept"}
    assert there.skipped == {"cache/new", "b.log"}
    await there.restore(blobs, EMPTY)
    assert set(snapshot(there.root)) == {"b.log"}


async def test_too_many_bytes_are_reported_before_any_file_is_read(new, reads) -> None:
    here = new({"data/raw/a": bytes(2048), "data/raw/b": bytes(1024), "c": b"12"}, max_bytes=1024)
    with pytest.raises(TooLargeError) as raised:
        await here.scan()
    assert str(raised.value) == (
        "the directory holds 3 KiB, which exceeds the limit of 1 KiB; the largest parts are "
        "'data/raw' (3 KiB), 'c' (2 bytes)"
    )
    assert reads == []
    with pytest.raises(TooLargeError, match="1,025 bytes, which exceeds the limit of 1,024 bytes"):
        await new({"a": bytes(1025)}, max_bytes=1024).scan()


async def test_a_walk_stops_soon_after_the_limit_on_files(new, monkeypatch) -> None:
    monkeypatch.setattr(scanning, "_BATCH_ENTRIES", 10)
    monkeypatch.setattr(scanning, "_FILES_BEYOND_LIMIT", 20)
    here = new({f"many/{number}": b"" for number in range(100)}, max_files=5)
    with pytest.raises(TooLargeError, match=r"at least 31 files.* of 5 files.*'many' \(at least"):
        await here.scan()


async def test_a_tree_above_the_limits_is_not_restored(new, blobs) -> None:
    tree = await saved(new({"a": b"123", "b": b""}), blobs)
    for there in (new({"old": b""}, max_bytes=2), new({"old": b""}, max_files=1)):
        with pytest.raises(TooLargeError):
            await there.restore(blobs, tree)
        assert set(snapshot(there.root)) == {"old"}
    await new(max_bytes=3, max_files=2).restore(blobs, tree)


@pytest.mark.parametrize("change", ["edit", "shrink", "remove", "fifo", "link"])
async def test_a_file_that_changes_after_the_scan_is_not_saved(new, blobs, change) -> None:
    here, outside = new({"d/a": b"old"}), new({"a": b"old"})
    changes, path = await here.scan(), here.root / "d/a"
    path.unlink()
    if change in ("edit", "shrink"):
        path.write_bytes(b"new" if change == "edit" else b"ol")
    elif change == "fifo":
        os.mkfifo(path)
    elif change == "link":
        path.parent.rmdir()
        path.parent.symlink_to(outside.root)
    with pytest.raises(ChangedError, match="'d/a' changed while"):
        await here.save(blobs, changes)
    assert (here.tree, blobs.puts) == (EMPTY, [])


async def test_a_restore_does_not_write_through_links(new, blobs) -> None:
    here = new({"d/a": b"new", "soft": b"new", "hard": b"new", "equal": b"old"})
    (here.root / "equal").chmod(0o700)
    tree, outside, there = await saved(here, blobs), new({"a": b"old"}), new()
    before = snapshot(outside.root)
    (there.root / "d").symlink_to(outside.root)
    (there.root / "soft").symlink_to(outside.root / "a")
    for name in ("hard", "equal"):
        (there.root / name).hardlink_to(outside.root / "a")
    await there.restore(blobs, tree)
    assert snapshot(there.root) == snapshot(here.root)

    shutil.rmtree(there.root)
    there.root.symlink_to(outside.root)
    with pytest.raises(FilesError, match="root directory"):
        await there.scan()
    await there.restore(blobs, tree)
    assert snapshot(there.root) == snapshot(here.root)
    assert snapshot(outside.root) == before


async def test_a_link_that_appears_during_a_restore_is_not_followed(new, blobs) -> None:
    tree, outside, there = await saved(new({"d/a": b"1"}), blobs), new(), new()
    chunk = blobs.chunk

    async def swapping(name, number):
        (there.root / "d").rename(outside.root / "moved")
        (there.root / "d").symlink_to(outside.root)
        return await chunk(name, number)

    blobs.chunk = swapping
    with pytest.raises(FilesError, match=r"'d/a'.* replaced during the restore"):
        await there.restore(blobs, tree)
    assert (set(snapshot(outside.root)), there.tree) == ({"moved"}, EMPTY)


async def test_permissions_do_not_stop_a_restore(blobs, unprivileged) -> None:
    here, folder = unprivileged, unprivileged.root / "d"
    folder.mkdir()
    (folder / "a").write_bytes(b"1")
    (folder / "a").chmod(0o444)
    folder.chmod(0o555)
    tree, expected = await saved(here, blobs), snapshot(here.root)
    for path in ("d/a", "d"):
        (here.root / path).chmod(0)
        with pytest.raises(FilesError, match=f"cannot read '{path}': Permission denied"):
            await here.scan()
    await here.restore(blobs, tree)
    assert snapshot(here.root) == expected


async def test_a_full_disk_is_reported_as_it_is(new, blobs, monkeypatch) -> None:
    def full(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    here, there = new({"a": b"1"}), new()
    tree = await saved(here, blobs)
    with monkeypatch.context() as patch:
        patch.setattr(os, "pwrite", full)
        with pytest.raises(OSError, match="No space left"):
            await there.restore(blobs, tree)
    await there.restore(blobs, tree)
    assert snapshot(there.root) == snapshot(here.root)


@pytest.mark.parametrize("cancellations", [1, 2])
async def test_a_cancelled_job_has_stopped(cancellations) -> None:
    started, ended = threading.Event(), threading.Event()

    def endless():
        try:
            while True:
                started.set()
                time.sleep(0.02)
                yield
        finally:
            ended.set()

    task = asyncio.create_task(jobs.run(endless()))
    await asyncio.to_thread(started.wait)
    for _ in range(cancellations):
        task.cancel()
        await asyncio.sleep(0)
    with pytest.raises(asyncio.CancelledError):
        await task
    assert ended.is_set()


async def test_a_large_file_is_split_and_an_append_stores_one_piece(new, blobs, monkeypatch):
    monkeypatch.setattr(packs, "PACK_BYTES", 2 * PIECE_BYTES)
    data = random.Random(1).randbytes(4 * PIECE_BYTES + 100)
    here, there = new({"big": data}), new()
    assert len((await saved(here, blobs)).blobs) == 3
    (here.root / "big").write_bytes(data + b"more")
    tree = await saved(here, blobs)
    assert blobs.puts[-1] < 1_000
    await there.restore(blobs, await load_tree(blobs, tree.name))
    assert snapshot(there.root) == snapshot(here.root)
    assert b"".join([p async for p in read_file(blobs, tree.entries["big"])]) == data + b"more"


@pytest.mark.slow
async def test_memory_does_not_grow_with_a_file(new, blobs) -> None:
    here, there = new(), new()
    with (here.root / "big").open("wb") as file:
        for number in range(32):
            file.seek(number * PIECE_BYTES)
            file.write(b"%d" % number)
    tracemalloc.start()
    try:
        await there.restore(blobs, await saved(here, blobs))
        assert tracemalloc.get_traced_memory()[1] < 16 * PIECE_BYTES
    finally:
        tracemalloc.stop()
