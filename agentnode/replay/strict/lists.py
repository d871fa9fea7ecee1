"""Encodes only the new items of a list that grows from call to call, such as a conversation.

Items can change in place, so their identities prove nothing. Each call takes an *image* of the
whole list: an exact copy in MessagePack, which is many times cheaper than the text for a digest.
An earlier text is reused only if the new image begins with the earlier one.

A digest hashes a list's length before its text, so it cannot be continued either. A call with a
large list therefore also records a *shortcut*: a hash of the same data that can be continued. A
replay that computes a recorded shortcut takes the digest from that record."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from typing import Any, Final, NamedTuple

MIN_ITEMS: Final = 16
MIN_SHORTCUT_BYTES: Final = 16_384
TRACEBACK: Final = "Traceback (most recent call last):"
_REMEMBERED_SIZES: Final = range(4_096, 16 << 20)
_REMEMBERED: Final = 4
_ARRAY_16: Final = 0xDC  # two bytes of length follow this tag, and four follow that of longer lists


class Encoded(NamedTuple):
    """The first `length` items of a list. `image` and `texts` lack the header and the brackets.
    `marks` has the items' part of `Data.images`, which built-in data does not need. `hashed` has
    been given the `texts`."""

    is_built_in: bool  # such lists have another text for the same items
    length: int = 0
    image: memoryview = memoryview(b"")
    texts: tuple[str, ...] = ()
    marks: tuple[object, ...] = ()
    hashed: hashlib.blake2b = hashlib.blake2b()
    has_traceback: bool = False

    @property
    def needs_shortcut(self) -> bool:
        """True for a large list, unless a traceback may have to be removed from its whole text."""
        return len(self.image) >= MIN_SHORTCUT_BYTES and not self.has_traceback

    @property
    def text(self) -> str:
        """The list as JSON."""
        return "".join(("[", *self.texts, "]"))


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
        (hashed := old.hashed.copy()).update(texts[-1].encode(errors="surrogatepass"))
        parts = memoryview(image)[start:], texts, (*old.marks, *marks), hashed
        new = Encoded(is_built_in, len(items), *parts, old.has_traceback or TRACEBACK in added)
        if len(image) in _REMEMBERED_SIZES:
            self._recent = (new, *(one for one in recent if one is not old))[:_REMEMBERED]
        return new
