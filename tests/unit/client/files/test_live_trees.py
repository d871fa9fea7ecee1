"""Files that change during a scan or a save, and changes that are hard to see."""

from __future__ import annotations

import itertools
import mmap
import os
import shutil
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from coord.client.files.directory import Directory, Limits
from coord.client.files.errors import ChangedError
from coord.client.files.manifests import load_tree
from tests.support.memory_blobs import saved, snapshot


async def test_a_growing_file_is_saved_at_its_scanned_length(new, blobs) -> None:
    here, there = new({"log": b"one", "other": b"1"}), new()
    changes = await here.scan()
    (here.root / "log").write_bytes(b"one, two")
    await there.restore(blobs, await here.save(blobs, {"log": changes["log"]}))
    assert [path.read_bytes() for path in there.root.iterdir()] == [b"one"]
    assert set(await here.scan()) == {"log", "other"}


async def test_the_second_save_stores_what_its_scan_has_read(new, blobs) -> None:
    here, there = new({"a": b"1", "b": b"2"}), new()
    changes = await here.scan()
    (here.root / "a").write_bytes(b"3")
    with pytest.raises(ChangedError):
        await here.save(blobs, changes)
    changes, expected = await here.scan(), snapshot(here.root)
    (here.root / "a").write_bytes(b"4")
    (here.root / "b").unlink()
    await there.restore(blobs, await here.save(blobs, changes))
    assert snapshot(there.root) == expected


@pytest.mark.slow
async def test_a_busy_writer_fails_no_second_save_and_replaced_files_stay_whole(new, blobs) -> None:
    here, there, stop = new({"state": b"[]"}), new(), threading.Event()

    def write() -> None:
        path = here.root / "any"
        for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
            (path / "d").mkdir(parents=True)
            (path / f"d/{number}").write_text(str([number] * (number % 50)))
            (path / f"d/{number}").rename(here.root / "state")
            shutil.rmtree(path)
            for create in (os.mkfifo, Path.touch, lambda one: one.symlink_to("state")):
                create(path)
                path.unlink()

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            for _ in range(200):
                try:
                    tree = await saved(here, blobs)
                except ChangedError:
                    tree = await saved(here, blobs)
                await there.restore(blobs, tree)
                assert (there.root / "state").read_text().endswith("]")
        finally:
            stop.set()
        writer.result()


async def test_a_restore_leaves_kept_paths_as_they_are(new, blobs) -> None:
    tree = await saved(new({"log": b"1", "gone/a": b"1", "run": b"1", "d/a": b"1"}), blobs)
    there = new({"log": b"2", "run/pid": b"2", "run/other": b"2", "d/a": b"2", "d/log": b"2"})
    keep = {"log", "gone", "run/pid", "d/log"}
    await there.restore(blobs, tree, keep=keep)
    assert set(await there.scan()) == keep | {"run", "gone/a"}
    await saved(there, blobs)
    assert await there.scan() == {}
    there.tree = tree  # This withdraws the save.
    assert set(await there.scan()) == keep | {"run", "gone/a"}


async def test_the_time_of_a_directory_is_no_change_but_joins_the_next_one(new, blobs) -> None:
    here, there = new({"src/d/a": b"1", "src/b": b"2"}), new()
    await saved(here, blobs)
    os.utime(here.root / "src/d", ns=(5, 5))
    assert await here.scan() == {}
    (here.root / "src/b").unlink()
    assert await here.scan() == {"src/b": None}
    await there.restore(blobs, await load_tree(blobs, (await saved(here, blobs)).name))
    for path in ("src", "src/d"):
        assert (there.root / path).stat().st_mtime_ns == (here.root / path).stat().st_mtime_ns


@pytest.mark.skipif(sys.platform != "linux", reason="needs tmpfs")
async def test_writes_through_mmap_are_found_on_tmpfs(new, blobs) -> None:
    with tempfile.TemporaryDirectory(dir="/dev/shm") as root:
        here = Directory(Path(root), [], Limits(100, 100))
        await here.restore(blobs, await saved(new({"count": b"1"}), blobs))
        for _ in range(3):
            assert await here.scan() == {}
            with (here.root / "count").open("r+b") as file, mmap.mmap(file.fileno(), 0) as data:
                data[0] += 1
            assert set(await here.scan()) == {"count"}
            await saved(here, blobs)
