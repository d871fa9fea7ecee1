"""The body of a task whose values are in chunks (see `coord.node.history.chunks`). Pure.

Such a body is a map with one item: the digest of a root, and the `TaskBody` with a length in the
place of each value that has moved. The root's leaves are those values, in order.

Workers compress recorded inputs (`coord.client.runs.inputs`), which hides what they have in common.
So an input that is one zstd frame is stored as its text, and compressed again when it is read."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from hashlib import blake2b
from io import BytesIO
from typing import Any, Final

import msgpack
import zstandard

from coord.core.base.values import Read
from coord.node.history.chunks import DIGEST_BYTES, Splitter
from coord.node.history.records import sealed

MAX_SHARED_BYTES: Final = 6 * 1024 * 1024
"""The most that the values of one record may add up to, because a read expands them all."""

_MIN_MOVED_BYTES: Final = 256
_START: Final = msgpack.packb({bytes(DIGEST_BYTES): None})[:3]
_STEPS, _OUTCOME, _INPUT = 3, 2, 9  # positions in a `TaskBody` and in its steps
_FRAME: Final = b"z"
_DIFFERENCE: Final = b"d"  # then the ID of the input that it builds on
_ID_BYTES: Final = 16


class TooLargeError(Exception):
    """The values of a record exceed `MAX_SHARED_BYTES`."""


def root_of(stored: bytes | None) -> bytes:
    """Return the root of a sealed body, or b"" if it has none."""
    is_shared = stored is not None and stored.startswith(_START)
    return stored[len(_START) : len(_START) + DIGEST_BYTES] if stored and is_shared else b""


def shared(body: Sequence[Any], read: Read, splitter: Splitter) -> bytes:
    """Return the sealed form of a body whose values go to `splitter`. Raises TooLargeError."""
    moved: list[bytes] = []
    room = MAX_SHARED_BYTES

    def move(value: Any, is_input: bool) -> Any:
        nonlocal room
        if isinstance(value, bytes) and len(value) < _MIN_MOVED_BYTES:
            return value
        data = read(value)
        text = _text_of(data, room) if is_input else None
        moved.append(data if text is None else text)
        room -= len(moved[-1])
        if room < 0:
            raise TooLargeError
        return len(data) if text is None else (len(text), _id_of(data))

    rest = _with_values(body, move)
    return sealed(msgpack.packb({splitter.split(moved): rest}))


def restored(rest: Sequence[Any], leaves: bytes) -> tuple[Any, ...]:
    """Undo `shared`, given the value of its map and the leaves of its root."""
    source, renamed = BytesIO(leaves), dict[bytes, bytes]()

    def restore(value: Any, is_input: bool) -> Any:
        if isinstance(value, tuple):
            stored = _FRAME + zstandard.ZstdCompressor(level=1).compress(source.read(value[0]))
            if (new_id := _id_of(stored)) != value[1]:
                renamed[value[1]] = new_id
            return stored
        return source.read(value) if isinstance(value, int) else value

    body = _with_values(rest, restore)
    return _relinked(body, renamed) if renamed else body


def _relinked(body: tuple[Any, ...], renamed: dict[bytes, bytes]) -> tuple[Any, ...]:
    """An input's ID is a hash of its stored form, so it changes if the worker's version of zstd
    compressed the text differently. Update the inputs that build on it, whose IDs change too."""
    dependents: dict[bytes, list[bytes]] = {}
    for stored in _inputs_of(body):
        if stored[:1] == _DIFFERENCE:
            dependents.setdefault(stored[1 : 1 + _ID_BYTES], []).append(stored)
    updated: dict[bytes, bytes] = {}
    while renamed:
        old_id, new_id = renamed.popitem()
        for stored in dependents.pop(old_id, ()):
            updated[stored] = _DIFFERENCE + new_id + stored[1 + _ID_BYTES :]
            renamed[_id_of(stored)] = _id_of(updated[stored])
    return _with_values(body, lambda one, is_input: updated.get(one, one) if is_input else one)


def _inputs_of(body: tuple[Any, ...]) -> Iterator[bytes]:
    return (step[_INPUT] for step in body[_STEPS] if len(step) > _INPUT)


def _with_values(body: Sequence[Any], change: Callable[[Any, bool], Any]) -> tuple[Any, ...]:
    """Return a body with each value changed. `change` also learns whether it is an input."""
    payload, result, steps = change(body[0], False), change(body[1], False), []
    for fields in map(list, body[_STEPS]):
        fields[_OUTCOME] = change(fields[_OUTCOME], False)
        if len(fields) > _INPUT:
            fields[_INPUT] = change(fields[_INPUT], True)
        steps.append(tuple(fields))
    return (payload, result, *body[2:_STEPS], tuple(steps), *body[_STEPS + 1 :])


def _text_of(stored: bytes, most: int) -> bytes | None:
    """Return the text of an input that is one frame of at most this size."""
    try:
        if stored[:1] == _FRAME and 0 < zstandard.frame_content_size(stored[1:]) <= most:
            return zstandard.ZstdDecompressor().decompress(stored[1:], allow_extra_data=False)
    except zstandard.ZstdError:  # any client can write any bytes
        pass
    return None


def _id_of(stored: bytes) -> bytes:
    return blake2b(stored, digest_size=_ID_BYTES).digest()
