"""Bytes written by an earlier version of the program still mean the same.

`--rewrite` writes the files anew. A diff in them is a change of format: what is on disks out there
would be read differently, so it needs a new format version, not a new golden file."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from coord.core.base.request import RequestId
from coord.core.batch import Batch, Request
from coord.node.codec.envelope import (
    EnvelopeItem,
    LogItem,
    NamespacedItem,
    encode_envelope,
    to_batch,
)
from coord.node.codec.kinds import KIND_LEVEL, CommandKind
from coord.node.codec.snapshot import SnapshotEncoder, decode_snapshot
from tests.support.codec_samples import LATER_FIELDS, LATER_FIELDS_5, SAMPLES, bytes_of
from tests.support.core_machine import new_machine
from tests.support.row_source import ListSource, NamedRow

HERE = Path(__file__).parent
ENTRY_FILE = HERE / "envelope_v1.hex"
SNAPSHOT_FILE = HERE / "snapshot_v1.hex"

# What came later stands behind all others, so that those keep their bytes.
KINDS = sorted(CommandKind, key=lambda kind: KIND_LEVEL.get(kind, 0))
BY_LEVEL = [(KIND_LEVEL.get(kind, 0), (kind, *SAMPLES[kind])) for kind in KINDS]
ENTRY = [sample for level, sample in BY_LEVEL if level < 4] + LATER_FIELDS
ENTRY += [sample for level, sample in BY_LEVEL if 4 <= level < 6] + LATER_FIELDS_5
AS_OF_6 = [sample for level, sample in BY_LEVEL if 6 <= level < 8]
ITEMS: list[LogItem] = [
    EnvelopeItem(int(kind), "someone", 5, 10 + at, 3, bytes_of(message))
    for at, (kind, message, _) in enumerate(ENTRY + AS_OF_6)
]
BATCH = Batch(
    1_000,
    1_700_000_000_000,
    [
        Request(command, RequestId(5, 10 + at, 3))
        for at, (_, _, command) in enumerate(ENTRY + AS_OF_6)
    ],
)
# A request in a namespace, as of feature level 5, stands before those.
ITEMS.insert(len(ENTRY), NamespacedItem(*ITEMS[0][:6], namespace="team"))
BATCH.requests.insert(len(ENTRY), replace(BATCH.requests[0], namespace="team"))
ROWS: list[NamedRow] = [
    ("meta", (1, 2, 3, 1_700_000_000_000)),
    ("kv", (b"k", b"\x00\xff", 2, 3, 4, 0)),
    ("kv", (b"l", b"", 3, 3, 1, 0)),
    ("kv_history", (3, b"k", (b"k", b"old", 2, 2, 1, 0))),
    ("kv_history", (3, b"l", None)),
    ("names", ("ü", True, False, -1, 2**64 - 1, (("a", "b"), ()))),
]


def chunks() -> list[bytes]:
    encoder = SnapshotEncoder(ListSource(ROWS))
    return list(iter(encoder.next_chunk, None))  # type: ignore[arg-type]


@pytest.fixture(autouse=True, scope="module")
def _rewrite(request: pytest.FixtureRequest) -> None:
    if request.config.getoption("--rewrite"):
        _write(ENTRY_FILE, [encode_envelope(BATCH.now_ms, BATCH.wall_ms, ITEMS)])
        _write(SNAPSHOT_FILE, chunks())


def _write(path: Path, parts: list[bytes]) -> None:
    """One part after the other, 40 bytes to the line, parts apart by an empty line."""
    path.write_text("\n\n".join(_lines(part.hex()) for part in parts) + "\n", "ascii")


def _lines(text: str) -> str:
    return "\n".join(text[at : at + 80] for at in range(0, len(text), 80))


def _read(path: Path) -> list[bytes]:
    return [bytes.fromhex(part) for part in path.read_text("ascii").split("\n\n")]


def test_the_entry_means_what_it_meant() -> None:
    (data,) = _read(ENTRY_FILE)
    assert to_batch(data) == BATCH


def test_the_entry_is_still_written_the_same() -> None:
    assert [encode_envelope(BATCH.now_ms, BATCH.wall_ms, ITEMS)] == _read(ENTRY_FILE)


def test_the_snapshot_means_what_it_meant() -> None:
    assert list(decode_snapshot(_read(SNAPSHOT_FILE))) == ROWS


def test_the_snapshot_is_still_written_the_same() -> None:
    assert chunks() == _read(SNAPSHOT_FILE)


def test_every_command_of_the_entry_can_be_applied() -> None:
    machine = new_machine()
    replies = machine.apply(to_batch(_read(ENTRY_FILE)[0])).replies
    assert len(replies) == len(ITEMS)
