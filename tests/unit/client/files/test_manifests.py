"""What trees cost to store, and what happens to stored trees that are not valid."""

from __future__ import annotations

import hashlib
import os
import random
import statistics
import struct

import pytest

from coord.client.files import encoding, manifests, merging
from coord.client.files.errors import FilesError, TooLargeError
from coord.client.files.manifests import derive_tree, load_tree, read_file
from coord.client.files.tree import EMPTY, Entry, Frame, Layer, Piece, diff, file_entry
from tests.support.memory_blobs import saved, snapshot

pytestmark = pytest.mark.usefixtures("without_threads")

FOLDER = Entry("directory", 0o755)
FILE = Entry("file", 0o644)


async def test_renames_copies_and_reverts_store_no_data(new, blobs) -> None:
    data = random.Random(1).randbytes(50_000)
    here = new({"a": data, "twin": data, **{f"other{n}": b"%d" % n for n in range(20)}})
    await saved(here, blobs)
    assert blobs.puts[0] < 55_000
    (here.root / "twin").unlink()
    for name, content in (("a", b"edited"), ("a", data), ("copy", data)):
        (here.root / name).write_bytes(content)
        await saved(here, blobs)
    (here.root / "a").rename(here.root / "b")
    await saved(here, blobs)
    assert len(blobs.puts) == 5
    assert max(blobs.puts[1:]) < 500


async def test_a_save_needs_only_the_blobs_of_the_current_tree(new, blobs) -> None:
    here, there = new({f"f{n}": b"%d" % n for n in range(40)}), new()
    rng = random.Random(1)
    for _ in range(60):
        (here.root / f"f{rng.randrange(8)}").write_bytes(b"version %d" % rng.randrange(12))
        blobs.keep_only((await saved(here, blobs)).blobs)
    await there.restore(blobs, await load_tree(blobs, here.tree.name))
    assert snapshot(there.root) == snapshot(here.root)


@pytest.mark.parametrize("steps", [100, pytest.param(1_000, marks=pytest.mark.long)])
async def test_small_edits_stay_cheap_to_store_and_to_restore(new, blobs, steps) -> None:
    rng = random.Random(1)
    here, there = new({f"f{n}": b"%d" % n for n in range(steps)}), new()
    await saved(here, blobs)
    for number in range(steps):
        (here.root / f"f{number}").write_bytes(rng.randbytes(5_000))
        assert len((await saved(here, blobs)).blobs) <= 70
    assert len(blobs.puts) == 1 + steps
    assert statistics.mean(blobs.puts) < 12_000
    assert statistics.median(blobs.puts) < 6_000
    blobs.requests = 0
    await there.restore(blobs, await load_tree(blobs, here.tree.name))
    assert blobs.requests <= 60
    assert snapshot(there.root) == snapshot(here.root)


async def test_a_pack_of_mostly_removed_files_is_dropped(new, blobs, monkeypatch) -> None:
    monkeypatch.setattr(merging, "_TOLERATED_GARBAGE_BYTES", 1_000)
    here = new({"large": bytes(10_000), "small": b"kept"})
    first = await saved(here, blobs)
    (here.root / "large").unlink()
    tree = await saved(here, blobs)
    assert first.name not in tree.blobs
    assert [part async for part in read_file(blobs, tree.entries["small"])] == [b"kept"]


async def test_a_derived_tree_combines_others_in_few_blobs(new, blobs) -> None:
    changes = {}
    for number in range(40):
        changes |= diff(EMPTY, await saved(new({f"f{number}": b"%d" % number}), blobs))
    tree, there = await derive_tree(blobs, EMPTY, changes), new()
    assert tree.blobs == (tree.name,)
    await there.restore(blobs, tree)
    assert [(there.root / f"f{n}").read_text() for n in range(40)] == list(map(str, range(40)))


async def test_a_tree_never_needs_more_blobs_than_allowed(new, blobs, monkeypatch) -> None:
    monkeypatch.setattr(manifests, "MAX_BLOBS", 2)
    here = new()
    for name in "ab":
        (here.root / name).write_text(name)
        tree = await saved(here, blobs)
    (here.root / "c").write_text("c")
    with pytest.raises(TooLargeError, match="do not fit in 2 blobs"):
        await saved(here, blobs)
    assert here.tree is tree


async def test_changes_that_make_no_tree_are_rejected(new, blobs) -> None:
    here = new({"d/a": b"1"})
    unsaved = await here.scan()
    base = await saved(here, blobs)
    for changes in ({"d": None}, {"d": FILE}, {"e/a": FILE}, {"a\0b": FILE}, unsaved):
        with pytest.raises(FilesError, match=r"do not fit the other files|has not been stored"):
            await derive_tree(blobs, base, changes)


def with_content(packed: bytes, *, digest_of=b"data", size=4, frame_size=4, offset=0) -> bytes:
    frame = Frame(encoding.HEAD, 0, len(packed), frame_size, frame_size)
    piece = Piece(hashlib.sha256(digest_of).digest(), size, frame, offset)
    return encoding.encode((), {"a": file_entry(0o644, 0, (piece,))}) + packed


def with_manifest(body: bytes, size: int | None = None) -> bytes:
    packed = encoding.compress(body)
    return struct.pack(">7sBIIB", b"coordfs", 1, len(packed), size or len(body), 0) + packed


DATA = encoding.compress(b"data")
INVALID = {
    "parent": {"..": FOLDER, "../a": FILE},
    "inner parent": {"d": FOLDER, "d/..": FOLDER},
    "current": {".": FOLDER},
    "absolute": {"/a": FILE},
    "root": {"": FOLDER},
    "two slashes": {"d": FOLDER, "d//a": FILE},
    "NUL": {"a\0b": FILE},
    "below a link": {"d": Entry("symlink", target=".."), "d/a": FILE},
    "below a file": {"d": FILE, "d/a": FILE},
    "no parent": {"d/a": FILE},
    "empty link": {"a": Entry("symlink")},
    "setuid": {"a": Entry("file", 0o4755)},
    "size without pieces": {"a": Entry("file", 0o644, 2**63)},
    "not a tree": b"text",
    "truncated": with_content(DATA)[:-1],
    "wrong content": with_content(DATA, digest_of=b"else"),
    "wrong size": with_content(DATA, size=5),
    "wrong offset": with_content(DATA, offset=9),
    "expanding frame": with_content(encoding.compress(bytes(1 << 22))),
    "large frame": with_content(encoding.compress(bytes(1 << 22)), frame_size=1 << 22),
    "expanding manifest": with_manifest(bytes(1 << 22), 16),
    "large manifest": with_manifest(bytes(16), 1 << 31),
    "many entries": with_manifest(struct.pack(">IIII", 0, 0, 0, 1 << 31)),
    "many parents": encoding.encode([Layer("1" * 64, {}, 0)] * 200, {}),
}


@pytest.mark.parametrize("case", INVALID)
async def test_an_invalid_tree_writes_nothing(new, blobs, tmp_path, case) -> None:
    stored, there = INVALID[case], new()
    name = blobs.add(stored if isinstance(stored, bytes) else encoding.encode((), stored))
    with pytest.raises(FilesError, match="the stored files are damaged"):
        await there.restore(blobs, await load_tree(blobs, name))
    assert list(snapshot(tmp_path)) == [there.root.name]


async def test_the_content_of_the_invalid_trees_is_otherwise_valid(blobs) -> None:
    tree = await load_tree(blobs, blobs.add(with_content(DATA)))
    assert [part async for part in read_file(blobs, tree.entries["a"])] == [b"data"]


async def test_a_tree_that_is_its_own_parent_loads_in_finite_time(blobs) -> None:
    name = "1" * 64
    blobs.stored[name] = encoding.encode([Layer(name, {}, 0)], {"a": FILE})
    assert list((await load_tree(blobs, name)).entries) == ["a"]


async def test_any_changed_byte_of_a_manifest_is_harmless(new, blobs, tmp_path) -> None:
    here, there = new({"d/a": b"data"}), new()
    (here.root / "link").symlink_to("..")
    head = blobs.stored[(await saved(here, blobs)).name]
    manifest = encoding.decode_header("", head).manifest
    end = manifest.start + manifest.length
    body, before = encoding.decompress(manifest, head[manifest.start : end]), snapshot(here.root)
    rejected = 0
    for at in range(len(body)):
        changed = with_manifest(body[:at] + bytes([body[at] ^ 0x81]) + body[at + 1 :])
        try:
            await there.restore(blobs, await load_tree(blobs, blobs.add(changed + head[end:])))
        except FilesError, LookupError:  # The latter is a missing blob or chunk.
            rejected += 1
    assert rejected > len(body) // 2
    assert (len(os.listdir(tmp_path)), snapshot(here.root)) == (2, before)


async def test_names_that_the_disk_treats_as_equal_are_an_error(new, blobs, monkeypatch) -> None:
    outside, there = new(), new()
    link = Entry("symlink", target=str(outside.root))
    tree = await derive_tree(blobs, EMPTY, {"D": link, "d": FOLDER, "d/a": FILE})
    symlink = os.symlink
    monkeypatch.setattr(os, "symlink", lambda to, name, **at: symlink(to, name.lower(), **at))
    with pytest.raises(FilesError, match=r"cannot restore 'd'.* equal to another"):
        await there.restore(blobs, tree)
    assert snapshot(outside.root) == {}
