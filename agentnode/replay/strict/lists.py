"""Encodes only the new items of a list that grows from call to call, such as a conversation.

Items can change in place, so their identities prove nothing. Each call needs an *image* of the
whole list: an exact copy in MessagePack, which is many times cheaper than the text for a digest.
An earlier text is reused only if the new image begins with the earlier one.

An image is made in blocks of items. A block that returns with the same items also notes everything
that they refer to, and keeps its image while those references hold. So an old message costs a few
comparisons of pointers, however long it is.

A digest hashes a list's length before its text, so it cannot be continued either. A call with a
large list therefore also records a *shortcut*: a hash of the same data that can be continued. A
replay that computes a recorded shortcut takes the digest from that record."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple, Protocol

from agentnode.replay.strict.references import References, are_same

MIN_ITEMS: Final = 16
MIN_SHORTCUT_BYTES: Final = 16_384
TRACEBACK: Final = "Traceback (most recent call last):"
_REMEMBERED_SIZES: Final = range(4_096, 16 << 20)
_REMEMBERED: Final = 4
_BLOCK_ITEMS: Final = 64
_CHEAP_IMAGE_BYTES: Final = 16_384


class Block(NamedTuple):
    """Consecutive items of a list. `image` lacks the header. `to_check` has the objects among them
    that may have generated fields."""

    items: list[Any]
    image: bytes
    is_built_in: bool
    to_check: Sequence[object]
    references: References | None = None

    @property
    def needs_references(self) -> bool:
        """True if it has none, and they would be cheaper to compare than a new image is to make."""
        is_cheap = self.is_built_in and len(self.image) < _CHEAP_IMAGE_BYTES
        return self.references is None and not is_cheap


class NewBlock(Protocol):
    """Returns a block, or raises TypeError, ValueError or OverflowError if it has no image."""

    def __call__(self, items: list[Any], *, with_references: bool) -> Block: ...


class Encoded(NamedTuple):
    """The first `length` items of a list. `texts` lack the brackets. `marks` has the items' part
    of `Data.images`, which built-in data does not need. `hashed` has been given the `texts`."""

    is_built_in: bool  # such lists have another text for the same items
    length: int = 0
    blocks: Sequence[Block] = ()
    image: tuple[bytes, ...] = ()  # that of each block
    texts: tuple[str, ...] = ()
    marks: tuple[object, ...] = ()
    hashed: hashlib.blake2b = hashlib.blake2b()
    has_traceback: bool = False

    @property
    def needs_shortcut(self) -> bool:
        """True for a large list, unless a traceback may have to be removed from its whole text."""
        return sum(map(len, self.image)) >= MIN_SHORTCUT_BYTES and not self.has_traceback

    @property
    def text(self) -> str:
        """The list as JSON."""
        return "".join(("[", *self.texts, "]"))


class RecentLists:
    """The long lists that a run has passed to its latest calls. Any thread may use it."""

    def __init__(self) -> None:
        self._recent: tuple[Encoded, ...] = ()

    def blocks_of(self, items: list[Any], new_block: NewBlock) -> list[Block]:
        """Return the blocks of a list as it is now."""
        blocks, recent = list[Block](), [one.blocks for one in self._recent]
        for at, start in enumerate(range(0, len(items), _BLOCK_ITEMS)):
            part, old = items[start : start + _BLOCK_ITEMS], None
            for known in recent if len(part) == _BLOCK_ITEMS else ():
                if at < len(known) and are_same(part, known[at].items):
                    old = known[at]
                    break
            if old is None or old.references is None or not old.references.are_unchanged():
                old = new_block(part, with_references=old is not None and old.needs_references)
            blocks.append(old)
        return blocks

    def encode(
        self,
        items: list[Any],
        blocks: list[Block],
        encode: Callable[[list[Any], bool], tuple[str, list[object]]],
    ) -> Encoded:
        """Return the encoding of a list with these blocks. `encode` gets the items that are new,
        and whether the whole list is built-in data."""
        image, recent = tuple([one.image for one in blocks]), self._recent
        is_built_in = all(one.is_built_in for one in blocks)
        prefixes = (one for one in recent if _begins_with(image, one.image))
        old = next((one for one in prefixes if one.is_built_in is is_built_in), Encoded(False))
        new = old._replace(is_built_in=is_built_in, length=len(items), blocks=blocks, image=image)
        if old.length < len(items):
            added, marks = encode(items[old.length :], is_built_in)
            text = ("," if old.length else "") + added[1:-1]
            (hashed := old.hashed.copy()).update(text.encode(errors="surrogatepass"))
            new = new._replace(texts=(*old.texts, text), marks=(*old.marks, *marks), hashed=hashed)
            new = new._replace(has_traceback=True) if TRACEBACK in added else new
        if sum(map(len, image)) in _REMEMBERED_SIZES:
            self._recent = (new, *(one for one in recent if one is not old))[:_REMEMBERED]
        return new


def _begins_with(image: tuple[bytes, ...], start: tuple[bytes, ...]) -> bool:
    last = len(start) - 1
    return (
        last < len(image) and image[:last] == start[:last] and image[last].startswith(start[last])
    )
