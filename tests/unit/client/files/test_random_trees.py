"""Random file operations survive saving and restoring, byte for byte."""

from __future__ import annotations

import os
import random
from pathlib import Path

import pytest

from coord.client.files import merging
from coord.client.files.directory import Directory, Limits, remove_tree
from coord.client.files.manifests import derive_tree, load_tree
from coord.client.files.tree import EMPTY, PIECE_BYTES, diff
from tests.support.memory_blobs import MemoryBlobs, snapshot

LIMITS = Limits(1 << 30, 10_000)
NAMES = ["a", "b", "c", "a.b", "A", "é", "new\nline", os.fsdecode(b"\xff\xfe"), " ", "-"]
ACTIONS = [*["write"] * 4, "mkdir", "mkdir", "link", "remove", "move", "edit", "chmod", "touch"]


def content(rng: random.Random) -> bytes:
    if rng.random() < 0.04:
        return rng.randbytes(64) * (PIECE_BYTES // 64) + rng.randbytes(rng.choice([0, 1, 500]))
    return rng.choice([b"", b"same", rng.randbytes(4), rng.randbytes(rng.randrange(3000))])


def change(rng: random.Random, root: Path) -> None:
    paths = sorted(Path(top, n) for top, folders, files in os.walk(root) for n in folders + files)
    real = [path for path in paths if not path.is_symlink()]
    files, folders = [p for p in real if p.is_file()], [p for p in real if p.is_dir()]
    new = rng.choice([root, *folders]) / rng.choice(NAMES)
    action = rng.choice(ACTIONS)
    if action in ("write", "mkdir", "link"):
        remove_tree(new)
        if action == "write":
            new.write_bytes(content(rng))
        elif action == "mkdir":
            new.mkdir()
        else:
            new.symlink_to(rng.choice(["..", "../../outside", "missing", *NAMES]))
    elif action == "remove" and paths:
        remove_tree(rng.choice(paths))
    elif action == "move" and paths:
        source = rng.choice(paths)
        if not os.path.lexists(new) and source not in new.parents:
            source.rename(new)
    elif action == "edit" and files:
        path = rng.choice(files)
        before = path.stat()
        with path.open("r+b") as file:
            file.write(rng.randbytes(1))
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
    elif action == "chmod" and real:
        rng.choice(real).chmod(0o700 | rng.randrange(0o100))
    elif action == "touch" and files:
        os.utime(rng.choice(files), ns=(0, rng.randrange(-(10**18), 2 * 10**18)))


@pytest.mark.slow
@pytest.mark.usefixtures("without_threads")
@pytest.mark.parametrize(
    "seed", [*range(3), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(3, 60))]
)
async def test_every_saved_tree_is_restored_exactly(
    seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(merging, "_PACKS_PER_TIER", 3)
    rng, blobs = random.Random(seed), MemoryBlobs()
    for name in ("one", "two", "outside"):
        (tmp_path / name).mkdir()
    here, there = (Directory(tmp_path / name, [], LIMITS) for name in ("one", "two"))
    history = [(EMPTY, snapshot(here.root))]
    for _ in range(30):
        for _ in range(rng.randrange(6)):
            change(rng, here.root)
        tree = await here.save(blobs, await here.scan())
        history.append((tree, snapshot(here.root)))
        assert await here.scan() == {}

        needed = MemoryBlobs()
        needed.stored = {name: blobs.stored[name] for name in tree.blobs}
        loaded = await load_tree(needed, tree.name)
        assert (loaded.entries, loaded.blobs) == (tree.entries, tree.blobs)
        change(rng, there.root)
        if rng.random() < 0.3:
            there = Directory(there.root, [], LIMITS)
        await there.restore(needed, loaded)
        assert snapshot(there.root) == history[-1][1]
        assert await there.scan() == {}

        earlier, expected = rng.choice(history[-8:])
        derived = await derive_tree(blobs, tree, diff(tree, earlier))
        assert diff(await load_tree(blobs, derived.name), earlier) == {}
        if rng.random() < 0.2:
            change(rng, here.root)
            await here.restore(blobs, earlier)
            assert snapshot(here.root) == expected
    assert snapshot(tmp_path / "outside") == {}
