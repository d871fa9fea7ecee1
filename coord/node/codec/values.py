"""The encodings of values: a reference in a snapshot, and the stored form of its bytes."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

import msgpack
import zstandard

from coord.common.checksum import crc32
from coord.core.base.values import PACKED_REF, PLAIN, ZSTD, Ref, Refs
from coord.node.codec.errors import ValueDamagedError

_REF_TYPE: Final = 1  # of the msgpack extension
_REFS_TYPE: Final = 2
# The class's own constructor checks its arguments, which takes longer than packing a reference.
_extension: Final = partial(tuple.__new__, msgpack.ExtType)

OnRefs = Callable[[bytes], None]
"""A function that gets all references in a snapshot, as often as they occur. It gets one or more at
a time, joined in their `PACKED_REF` form. Making a `Ref` would cost more than most uses of it."""


def each_ref(on_ref: Callable[[Ref], None]) -> OnRefs:
    """Return an `OnRefs` that calls `on_ref` with each reference."""

    def on_refs(data: bytes) -> None:
        for ref in Refs(data).unpack():
            on_ref(ref)

    return on_refs


def ref_packer(on_refs: OnRefs | None = None) -> Callable[[Any], msgpack.ExtType]:
    """Return the `default` function with which msgpack packs references."""

    def pack(value: Any) -> msgpack.ExtType:
        if type(value) is Ref:
            code, data = _REF_TYPE, PACKED_REF.pack(value.key, value.size, value.crc)
        elif type(value) is Refs:
            code, data = _REFS_TYPE, value.data
        else:
            raise TypeError(f"a row cannot contain a {type(value).__name__}")
        if on_refs is not None:
            on_refs(data)
        return _extension((code, data))

    return pack


def ref_unpacker(on_refs: OnRefs | None = None) -> Callable[[int, bytes], Ref | Refs]:
    """Return the `ext_hook` with which msgpack unpacks references. It raises ValueError."""

    def unpack(code: int, data: bytes) -> Ref | Refs:
        is_list = code == _REFS_TYPE and not len(data) % PACKED_REF.size
        if not is_list and (code != _REF_TYPE or len(data) != PACKED_REF.size):
            raise ValueError(f"extension type {code} with {len(data)} bytes is not a reference")
        if on_refs is not None:
            on_refs(data)
        return Refs(data) if is_list else Ref(*PACKED_REF.unpack(data))

    return unpack


def plain_of(ref: Ref, stored: bytes) -> bytes:
    """Return the plain bytes in the stored form of a value, after checking their size and CRC.
    Raises ValueDamagedError."""
    try:
        return checked_plain(stored, ref.size, ref.crc)
    except ValueDamagedError as error:
        raise ValueDamagedError(f"value {ref.key[:8].hex()} is damaged: {error}") from None


def checked_plain(stored: bytes, size: int, crc: int) -> bytes:
    """Return the plain bytes in a stored form if they have this size and CRC. No more than `size`
    bytes are decompressed. Raises ValueDamagedError."""
    encoding, plain = stored[:1], stored[1:]
    if encoding == ZSTD:
        plain = _decompressed(plain, size)
    elif encoding != PLAIN:
        raise ValueDamagedError("its encoding is unknown")
    if len(plain) != size or crc32(plain) != crc:
        raise ValueDamagedError("its bytes do not match its size and CRC-32")
    return plain


def _decompressed(frame: bytes, size: int) -> bytes:
    try:
        # The library allocates what the frame states, whatever maximum it is given.
        if zstandard.frame_content_size(frame) != size:
            raise ValueDamagedError(f"its zstd frame does not state a content size of {size}")
        return zstandard.ZstdDecompressor().decompress(frame, allow_extra_data=False)
    except zstandard.ZstdError as error:
        raise ValueDamagedError(f"it is not one valid zstd frame ({error})") from None
