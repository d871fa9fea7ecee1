"""Values that a client has compressed (`RequestHeader.compressed`).

The client puts a zstd frame in place of the value, and states the size and the CRC of the plain
bytes. The leader decompresses the frame once, checks both and adds the key. So the log holds all
that a reference needs, and applying the entry neither decompresses nor hashes anything."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from coord.common.pointers import MARK
from coord.common.records import NamedTuple
from coord.core.base.limits import LIMITS
from coord.core.base.values import KEY_BYTES, ZSTD, Compressed, key_of
from coord.core.batch import Command
from coord.node.codec.errors import DecodeError, ValueDamagedError
from coord.node.codec.values import checked_plain

MIN_PLAIN_BYTES: Final = 1_024
"""A compressed value always becomes a reference, and smaller ones must stay inline."""

MAX_PLAIN_BYTES: Final = 4_194_304
"""The plain bytes of all compressed values in one request. Checking them takes about 15 ms."""


class Compressible(NamedTuple):
    """The field that may be compressed, in each item of the list `items` or, without one, in the
    request itself. The request and its command use the same names."""

    items: str
    field: str

    def holders(self, whole: Any) -> Any:
        """Return the parts of a request or a command that have the field."""
        return getattr(whole, self.items) if self.items else (whole,)


def with_compressed(
    decode: Callable[[Any], Command], where: Compressible
) -> Callable[[Any], Command]:
    """Return a decoder that also makes the `Compressed` values of a command.

    It skips what `add_keys` would refuse and never fails, because the leader of a build without
    compression logs any header."""

    def decode_all(message: Any) -> Command:
        command = decode(message)
        if listed := message.header.compressed:
            holders = where.holders(command)
            for one in listed[: LIMITS.max_batch_items]:
                frame = (
                    getattr(holders[one.index], where.field) if one.index < len(holders) else None
                )
                if type(frame) is bytes and len(one.key) == KEY_BYTES:
                    value = Compressed(one.key, one.size, one.crc32, ZSTD + frame)
                    setattr(holders[one.index], where.field, value)
        return command

    return decode_all


def plain_size(message: Any, where: Compressible | None) -> int:
    """Return the plain bytes that the compressed values of a request claim to have. Raises
    DecodeError if their list is invalid or they are too large."""
    listed = message.header.compressed
    if where is None:
        raise DecodeError(f"a {message.DESCRIPTOR.name} cannot be compressed; send plain bytes")
    count, previous, total = len(where.holders(message)), -1, 0
    for one in listed:
        if not previous < one.index < count:
            raise DecodeError(
                f"header.compressed has index {one.index}; indexes must ascend and be below {count}"
            )
        if not MIN_PLAIN_BYTES <= one.size <= LIMITS.max_payload_bytes:
            raise DecodeError(
                f"compressed {where.field} {one.index} has {one.size} bytes; "
                f"{MIN_PLAIN_BYTES} to {LIMITS.max_payload_bytes} are allowed"
            )
        previous, total = one.index, total + one.size
    if total > MAX_PLAIN_BYTES:
        raise DecodeError(
            f"the compressed values of the request have {total} bytes; at most {MAX_PLAIN_BYTES} "
            "are allowed: send the rest as plain bytes"
        )
    return total


def add_keys(message: Any, where: Compressible) -> None:
    """Check the compressed values of a request that has passed `plain_size`, and set their keys,
    whatever the client has put there. Raises DecodeError."""
    holders = where.holders(message)
    for one in message.header.compressed:
        frame, name = getattr(holders[one.index], where.field), f"{where.field} {one.index}"
        if len(frame) >= one.size:  # quotas count the plain size
            raise DecodeError(f"compressed {name} is not smaller than its size; send plain bytes")
        try:
            plain = checked_plain(ZSTD + frame, one.size, one.crc32)
        except ValueDamagedError as error:
            raise DecodeError(f"compressed {name} is invalid: {error}") from None
        if MARK in plain:  # the state machine has to see it
            raise DecodeError(f"compressed {name} has the marker of a pointer; send plain bytes")
        one.key = key_of(plain)
