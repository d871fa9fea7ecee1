"""Encodes only the new items of a list that grows from call to call, such as a conversation.

Items can change in place, so their identities prove nothing. Each call takes an *image* of the
whole list: an exact copy in MessagePack, which is many times cheaper than the text for a digest.
An earlier text is reused only if the new image begins with the earlier one."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NamedTuple

MIN_ITEMS: Final = 16
_REMEMBERED_SIZES: Final = range(4_096, 16 << 20)
_REMEMBERED: Final = 4
_ARRAY_16: Final = 0xDC  # two bytes of length follow this tag, and four follow that of longer lists


class Encoded(NamedTuple):
    """The first `length` items of a list. `image` and `texts` lack the header and the brackets.
    `marks` has the items' part of `Data.images`, which built-in data does not need."""

    is_built_in: bool  # such lists have another text for the same items
    length: int = 0
    image: memoryview = memoryview(b"")
    texts: tuple[str, ...] = ()
    marks: tuple[object, ...] = ()


class RecentLists:
    """The long lists that a run has passed to its latest calls. Any thread may use it."""

    def __init__(self) -> None:
        self._recent: tuple[Encoded, ...] = ()

    def encode(
        self,
        items: list[Any],
        image: bytes,
        is_built_in: bool,
        encode: Callable[[list[Any]], tuple[str, list[object]]],
    ) -> Encoded:
        """Return the encoding of a list with this image. `encode` gets the items that are new."""
        start, recent = 3 if image[0] == _ARRAY_16 else 5, self._recent
        prefixes = (one for one in recent if image.startswith(one.image, start))
        old = next((one for one in prefixes if one.is_built_in is is_built_in), Encoded(False))
        if old.length == len(items):
            return old
        added, marks = encode(items[old.length :])
        texts = *old.texts, ("," if old.length else "") + added[1:-1]
        new = Encoded(
            is_built_in, len(items), memoryview(image)[start:], texts, (*old.marks, *marks)
        )
        if len(image) in _REMEMBERED_SIZES:
            self._recent = (new, *(one for one in recent if one is not old))[:_REMEMBERED]
        return new
