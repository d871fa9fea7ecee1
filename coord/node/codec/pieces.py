"""The conversion of a value that is too large for one buffer to msgpack in pieces, and back.

The concatenated pieces are equal to the result of `msgpack.packb`. Neither side ever holds the
whole value as bytes: packed data is passed on at once, and data is unpacked piece by piece."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Any, Final

import msgpack

from coord.core.base.sizes import weight_of
from coord.node.codec.values import OnRefs, ref_packer, ref_unpacker

_BYTES_HEAD: Final = struct.Struct(">BI")
_TEXT_32: Final = 0xDB
_BYTES_32: Final = 0xC6
_FEWEST_BYTES: Final = 65_536  # from this size on, msgpack uses a four-byte length


def pack_pieces(value: Any, piece_bytes: int, on_refs: OnRefs | None = None) -> Iterator[bytes]:
    """Yield pieces of `piece_bytes` or slightly more; the last one may be smaller. `value` has the
    form that rows have."""
    packer = msgpack.Packer(autoreset=False, default=ref_packer(on_refs))
    yield from _pack(packer, value, max(piece_bytes, _FEWEST_BYTES))
    if packer.getbuffer().nbytes:
        yield packer.bytes()


def _pack(packer: Any, value: Any, piece_bytes: int) -> Iterator[bytes]:
    kind = type(value)
    if (kind is tuple or kind is list) and weight_of(value) > piece_bytes:
        packer.pack_array_header(len(value))
        for item in value:
            yield from _pack(packer, item, piece_bytes)
        return
    if kind is str and len(value) > piece_bytes:
        yield from _pack_slices(packer, _TEXT_32, value.encode(), piece_bytes)
    elif kind is bytes and len(value) > piece_bytes:
        yield from _pack_slices(packer, _BYTES_32, value, piece_bytes)
    else:
        packer.pack(value)
        if packer.getbuffer().nbytes >= piece_bytes:
            yield _flushed(packer)


def _pack_slices(packer: Any, head: int, data: bytes, piece_bytes: int) -> Iterator[bytes]:
    yield _flushed(packer) + _BYTES_HEAD.pack(head, len(data))
    view = memoryview(data)
    for at in range(0, len(view), piece_bytes):
        yield bytes(view[at : at + piece_bytes])


def _flushed(packer: Any) -> bytes:
    data: bytes = packer.bytes()
    packer.reset()
    return data


class PieceUnpacker:
    """An unpacker for the pieces of one value. It raises the errors of msgpack for invalid
    bytes."""

    def __init__(self, on_refs: OnRefs | None = None) -> None:
        self._unpacker = msgpack.Unpacker(
            use_list=False, strict_map_key=False, max_buffer_size=0, ext_hook=ref_unpacker(on_refs)
        )
        self._fed = 0
        self._values: list[Any] = []

    def feed(self, piece: bytes | memoryview) -> None:
        """Add the next piece. The parts of the value that are complete are unpacked at once."""
        self._unpacker.feed(piece)
        self._fed += len(piece)
        while self._unpacker.tell() < self._fed and len(self._values) < 2:
            try:
                self._values.append(self._unpacker.unpack())
            except msgpack.OutOfData:
                return

    def value(self) -> Any:
        """Return the value after the last piece. Raises ValueError unless the pieces held exactly
        one."""
        if len(self._values) != 1 or self._unpacker.tell() != self._fed:
            raise ValueError("its pieces do not belong to one row")
        return self._values[0]
