"""The conversion of request messages to core commands. It enforces only the shape of a request;
bounds are checked by `coord.core.domains.validate`.

Each attribute of an item is read only once and no list is copied twice, because every task passes
through this code. The bytes in a log entry were already decoded by the leader that accepted them,
so a DecodeError there means damage.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from google.protobuf.message import DecodeError as ProtobufDecodeError
from google.protobuf.message import Message

from coord.common.records import NamedTuple
from coord.core.base.request import RequestId
from coord.core.batch import Command
from coord.node.codec.errors import DecodeError, UnknownCommandError
from coord.node.codec.kinds import ROWS
from coord.node.codec.row import KindRow
from coord.node.codec.shape import check_bytes, check_counts

Decode = Callable[[int, bytes], Command]


class DecoderRow(NamedTuple):
    """The decoding of one kind. `parse` parses the bytes and may raise protobuf's DecodeError,
    `build` makes the command from the message, and `name` is the name of the message."""

    parse: Callable[[bytes], Message]
    build: Callable[[Any], Command]
    name: str


def decode(kind: int, raw: bytes) -> Command:
    """Return the command in `raw`, the bytes of the request message of this kind.

    Raises DecodeError (with a one-sentence message) or UnknownCommandError."""
    row = _row(DECODERS, kind)
    return row.build(_message(row, raw))


def decoder(rows: Mapping[int, DecoderRow]) -> Decode:
    """Return a `decode` function for these kinds, which may differ from the product's
    `DECODERS`."""

    def decode_row(kind: int, raw: bytes) -> Command:
        row = _row(rows, kind)
        return row.build(_message(row, raw))

    return decode_row


def decode_request(kind: int, raw: bytes) -> tuple[Command, RequestId | None]:
    """Return the command and the request id in the bytes of an incoming request: see `request_in`.

    Raises DecodeError (with a one-sentence message), TooManyPartsError or UnknownCommandError."""
    return request_in(kind, message_in(kind, raw))


def message_in(kind: int, raw: bytes) -> Message:
    """Return the message in the bytes of an incoming request. A request with far too many parts is
    not decoded. Raises DecodeError (with a one-sentence message), TooManyPartsError or
    UnknownCommandError."""
    row = _row(DECODERS, kind)
    check_bytes(kind, raw)
    return _message(row, raw)


def request_in(kind: int, message: Any) -> tuple[Command, RequestId | None]:
    """Return the command, and the request id in the message's own header (None if the header is
    missing or empty). For etcd kinds the request id is always None here: see `request_id`. Raises
    DecodeError or TooManyPartsError."""
    check_counts(kind, message)
    command = _row(DECODERS, kind).build(message)
    if kind in _WITH_HEADER:
        header = message.header
        return command, request_id(header.session_id, header.sequence, header.acked_below)
    return command, None


def has_compressed(kind: int, message: Any) -> bool:
    """Return whether the header of a request lists compressed values."""
    return kind in _WITH_HEADER and bool(message.header.compressed)


def request_id(session_id: int, sequence: int, acked_below: int) -> RequestId | None:
    """Return the request id, or None if all three numbers are 0, which means a call without a
    session."""
    if session_id or sequence or acked_below:
        return RequestId(session_id, sequence, acked_below)
    return None


def _row(rows: Mapping[int, DecoderRow], kind: int) -> DecoderRow:
    row = rows.get(kind)
    if row is None:
        raise UnknownCommandError(
            f"unknown command kind {kind}, written by a newer version: upgrade this node"
        )
    return row


def _message(row: DecoderRow, raw: bytes) -> Message:
    try:
        return row.parse(raw)
    except ProtobufDecodeError as error:
        raise DecodeError(f"not a valid {row.name}: {error}") from None


def decoder_rows(rows: Mapping[int, KindRow]) -> Mapping[int, DecoderRow]:
    """Return the part of each kind that decoding needs."""
    return {
        number: DecoderRow(row.request.FromString, row.decode, row.request.DESCRIPTOR.name)
        for number, row in rows.items()
    }


DECODERS: Final = decoder_rows(ROWS)

_WITH_HEADER: Final = frozenset(
    number for number, row in ROWS.items() if "header" in row.request.DESCRIPTOR.fields_by_name
)
