"""What `scripts/fuzz` and tests/security feed with bytes from outside. A target takes any bytes. An
exception that leaves it is a fault."""

from __future__ import annotations

import contextlib
import struct
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final, NamedTuple
from zlib import crc32

from coord.core.base.table import SnapshotFormatError
from coord.core.machine import Machine
from coord.core.workflows.definitions.validation import check_definition
from coord.node.codec.commands import decode_request
from coord.node.codec.envelope import (
    EnvelopeItem,
    NamespacedItem,
    decode_envelope,
    encode_envelope,
    to_batch,
)
from coord.node.codec.errors import CodecError, SnapshotDamagedError
from coord.node.codec.kinds import ROWS
from coord.node.codec.principal import principal_in
from coord.node.codec.snapshot import decode_snapshot
from coord.node.codec.validate import validate
from coord.node.codec.workflows.definitions import definition_in
from coord.node.rpc.credentials import credentials_in, secret_hash_in
from coord.node.runtime.errors import CallError
from coord.replication.peers.frames import FrameError, FrameReader, frame_header, pack, unpack
from coord.replication.peers.handshake import (
    Hello,
    RefusedError,
    check_answer,
    decode_hello,
    encode_hello,
    encode_welcome,
)
from coord.security.identity import identity_in
from coord.security.jwts import JwtChecker, JwtError, JwtRules
from coord.security.passwords import check_hash
from coord.security.tokens import TokenKind, new_token, token_in
from coord.storage.wal.format import (
    SEGMENT_HEADER_BYTES,
    UnknownFormatError,
    decode_record,
    decode_segment_header,
)
from coord.storage.wal.snapshot_format import SnapshotDecoder
from coord.storage.wal.snapshot_format import SnapshotFormatError as ContainerError
from coord.workflow.files import read_text
from coord.workflow.problems import DefinitionError
from scripts.lib import fuzz_backups, fuzz_options, fuzz_runs, fuzz_web
from tests.support.codec_samples import all_samples, bytes_of

_GOLDEN: Final = Path(__file__).resolve().parents[2] / "tests" / "golden"
_WORKFLOWS: Final = _GOLDEN.parents[1] / "examples" / "workflows"
_MAX_FRAME_BYTES: Final = 1 << 20
_KINDS: Final = tuple(ROWS)


class Target(NamedTuple):
    """A function that takes any bytes, and bytes that it accepts, from which others are made."""

    run: Callable[[bytes], object]
    seeds: Callable[[], Iterable[bytes]]


def _frames(data: bytes) -> None:
    """Read frames from a peer, in two pieces."""
    reader, middle = FrameReader(_MAX_FRAME_BYTES), len(data) // 2
    with contextlib.suppress(FrameError):
        for payload in [*reader.feed(data[:middle]), *reader.feed(data[middle:])]:
            if payload:
                unpack(payload)


def _handshakes(data: bytes) -> None:
    """Read the first frame of a peer, and the answer to it."""
    for read in (decode_hello, check_answer):
        with contextlib.suppress(RefusedError):
            read(memoryview(data))


def _requests(data: bytes) -> None:
    """Decode and check the body of a call; the first byte selects the method."""
    if data:
        with contextlib.suppress(CodecError):
            command, _ = decode_request(_KINDS[data[0] % len(_KINDS)], data[1:])
            validate(command)


def _entries(data: bytes) -> None:
    """Decode a log entry."""
    with contextlib.suppress(CodecError):
        decode_envelope(data)
        to_batch(data)


def _wal(data: bytes) -> None:
    """Read a segment of the WAL."""
    with contextlib.suppress(UnknownFormatError):
        header = decode_segment_header(data)
        seed = 0 if header is None else header.crc
        record, view = decode_record(memoryview(data), SEGMENT_HEADER_BYTES, seed), memoryview(data)
        while record is not None:
            record = decode_record(view, record.end, seed)


def _snapshots(data: bytes) -> None:
    """Read a snapshot as it is on disk, and its chunks as a state machine gets them."""
    with contextlib.suppress(ContainerError):
        SnapshotDecoder().feed(data)
    with contextlib.suppress(SnapshotDamagedError, SnapshotFormatError):
        Machine.from_rows(decode_snapshot([data]))
    with contextlib.suppress(SnapshotDamagedError):
        list(decode_snapshot([_sealed(data)]))


def _sealed(chunk: bytes) -> bytes:
    """Return a chunk with the length and the checksum that it needs. Without them, changed bytes
    never reach what reads the rows."""
    head, body = chunk[:14] + struct.pack(">I", len(chunk[22:])), chunk[22:]
    return head + struct.pack(">I", crc32(body, crc32(head))) + body


def _tokens(data: bytes) -> None:
    """Read credentials, identities and hashes."""
    text = data.decode("latin-1")
    principal_in(text)
    identity_in(text)
    for check in (token_in, check_hash):
        with contextlib.suppress(ValueError):
            check(text)
    for metadata in ({"authorization": text}, {"authorization": f"Bearer {text}"}, {"token": text}):
        with contextlib.suppress(CallError):
            secret_hash_in(credentials_in(metadata))
    jwts = JwtChecker(JwtRules("issuer", "audience"), lambda: 0.0)
    with contextlib.suppress(JwtError):
        jwts.is_due(text)
        jwts.check(text)


def _frame_seeds() -> Iterable[bytes]:
    for message in ({"type": "ping"}, [1, b"x" * 100, None], {"a": [{"b": "c"}]}):
        payload = pack(message)
        yield frame_header(payload) + payload


def _request_seeds() -> Iterable[bytes]:
    for kind, message, _ in all_samples():
        yield bytes([_KINDS.index(kind)]) + bytes_of(message)


def _entry_seeds() -> Iterable[bytes]:
    yield encode_envelope(1, 2, [])
    yield encode_envelope(1, 2, [EnvelopeItem(1, "user:ann", 3, 4, 0, b"")])
    for kind, message, _ in all_samples():
        item = NamespacedItem(int(kind), "user:ann", 3, 4, 0, bytes_of(message), "team")
        yield encode_envelope(1, 2, [item])


def _wal_seeds() -> Iterable[bytes]:
    return [path.read_bytes() for path in sorted(_GOLDEN.glob("journal_v1/*.wal"))]


def _snapshot_seeds() -> Iterable[bytes]:
    yield from (path.read_bytes() for path in sorted(_GOLDEN.glob("journal_v1/*.snapshot")))
    chunks = (_GOLDEN / "snapshot_v1.hex").read_text("ascii").split("\n\n")
    yield from map(bytes.fromhex, chunks)


def _token_seeds() -> Iterable[bytes]:
    yield new_token(TokenKind.ACCESS, "x" * 22).text.encode()
    yield new_token(TokenKind.JOIN, "x" * 22, ("127.0.0.1:7400",)).text.encode()
    yield b"eyJhbGciOiJFUzI1NiJ9.eyJzdWIiOiJhbm4ifQ.c2lnbmF0dXJl"
    yield b"$argon2id$v=19$m=19456,t=2,p=1$xUxi20Skh7VbabvxtPctfw$SGMRr1BZQY2f3zJQsZyww0vyrBmp"
    yield b"coord://c/user/ann"


def _workflows(data: bytes) -> None:
    """Read a file with a definition. Nodes take what has no mistakes."""
    with contextlib.suppress(DefinitionError):
        refused = check_definition(definition_in(read_text(data).definition))
        assert refused is None, refused


def _workflow_seeds() -> Iterable[bytes]:
    return [
        path.read_bytes() for path in sorted(_WORKFLOWS.iterdir()) if "campaign" not in path.name
    ]


TARGETS: Final[dict[str, Target]] = {
    "frames": Target(_frames, _frame_seeds),
    "handshakes": Target(
        _handshakes, lambda: (encode_hello(Hello("c", "n1", "n2", 1)), encode_welcome())
    ),
    "requests": Target(_requests, _request_seeds),
    "entries": Target(_entries, _entry_seeds),
    "journal": Target(_wal, _wal_seeds),
    "snapshots": Target(_snapshots, _snapshot_seeds),
    "tokens": Target(_tokens, _token_seeds),
    "workflows": Target(_workflows, _workflow_seeds),
    "backups": Target(fuzz_backups.run, fuzz_backups.seeds),
    "runs": Target(fuzz_runs.run, fuzz_runs.seeds),
    "json": Target(fuzz_web.run_json, fuzz_web.json_seeds),
    "forms": Target(fuzz_web.run_form, fuzz_web.form_seeds),
    "cron": Target(fuzz_options.run_cron, fuzz_options.cron_seeds),
    "payloads": Target(fuzz_options.run_payload, fuzz_options.payload_seeds),
}
