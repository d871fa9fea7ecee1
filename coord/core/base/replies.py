"""The storage form of replies that are kept for repeated requests: plain tuples for snapshots and
digests, and their sizes.

A reply is stored as (number of its class, field, ...), and a plain tuple as (0, item, ...). The
numbers occur in snapshots on disk. They are never reused, and a new class gets a number that no
domain has used."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.request import Done
from coord.core.base.sizes import ITEM_BYTES
from coord.core.base.table import GivenRow, Row

_REPLY_BYTES: Final = 350

Share = Callable[[Any], Any]
"""A function that returns the same object for equal values."""


class ReplyKind(NamedTuple):
    """A class of replies, or of parts of replies; always a named tuple.

    `size` returns the bytes that an instance takes beyond the fixed part of every reply; if it is
    None, the fields are counted. `worth_keeping` returns whether a repeated request must receive
    this very reply; None means always. With `shared`, equal instances become one object when a
    state is restored."""

    made: type
    size: Callable[[Any], int] | None = None
    worth_keeping: Callable[[Any], bool] | None = None
    shared: bool = False


OUTDATED: Final = Rejected(
    Reason.INVALID_ARGUMENT, "the state changed while the leader was preparing the request"
)
"""What the leader added to a request no longer fits the state. This reply is not kept, so the
leader can log the request again under the same identity."""


def _is_final(reply: Rejected) -> bool:
    return reply != OUTDATED


COMMON: Final[Mapping[int, ReplyKind]] = {
    1: ReplyKind(Rejected, worth_keeping=_is_final),
    2: ReplyKind(Done),
}
"""The replies that every domain can give."""


class ReplyKinds:
    """The reply classes of all domains."""

    __slots__ = ("_classes", "_numbers", "_shared", "_sizes", "_worth_keeping")

    def __init__(self) -> None:
        self._classes: dict[int, Any] = {}
        self._numbers: dict[type, int] = {}
        self._sizes: dict[type, Callable[[Any], int] | None] = {}
        self._worth_keeping: dict[type, Callable[[Any], bool]] = {}
        self._shared: set[type] = set()
        self.add(COMMON)

    def add(self, kinds: Mapping[int, ReplyKind]) -> None:
        """Add the replies of one domain, by their numbers."""
        for number, kind in kinds.items():
            self._classes[number] = kind.made
            self._numbers[kind.made] = number
            self._sizes[kind.made] = kind.size
            if kind.worth_keeping is not None:
                self._worth_keeping[kind.made] = kind.worth_keeping
            if kind.shared:
                self._shared.add(kind.made)

    def worth_keeping(self, reply: Any) -> bool:
        """Return whether a repeated request must receive this very reply."""
        is_worth = self._worth_keeping.get(type(reply))
        return is_worth is None or is_worth(reply)

    def size_of(self, reply: Any) -> int:
        """Return the size of a kept reply in bytes. A reply whose class has no number fails here,
        and not only when a snapshot is read."""
        size = self._sizes[type(reply)]
        return _REPLY_BYTES + (self._size_of_fields(reply) if size is None else size(reply))

    def _size_of_fields(self, value: Any) -> int:
        size = 0
        for item in value:
            if isinstance(item, tuple):
                own = self._sizes.get(type(item))
                size += ITEM_BYTES + (self._size_of_fields(item) if own is None else own(item))
            elif isinstance(item, str | bytes):
                size += len(item)
        return size

    def encode(self, reply: Any) -> Row:
        """Return the reply as nested plain tuples."""
        row: Row = self._encode(reply)
        return row

    def decode(self, row: GivenRow, share: Share | None = None) -> Any:
        """Return the reply that `encode` stored; lists are accepted in place of tuples. `share` is
        applied to the parts that are to be shared."""
        return self._decode(row, share)

    def _encode(self, value: Any) -> Any:
        if type(value) is tuple:
            return (0, *[self._encode(item) for item in value])
        if isinstance(value, tuple):
            return (self._numbers[type(value)], *[self._encode(item) for item in value])
        if isinstance(value, Reason):
            return value.value
        return value

    def _decode(self, value: Any, share: Share | None) -> Any:
        if not isinstance(value, tuple | list):
            return value
        items = tuple([self._decode(item, share) for item in value[1:]])
        if value[0] == 0:
            return items
        made = self._classes[value[0]]
        if made is Rejected:
            return Rejected(Reason(items[0]), *items[1:])
        reply = made(*items)
        return share(reply) if share is not None and made in self._shared else reply

    def encode_kept(self, key: tuple[int, int], kept: tuple[Any, int, int]) -> Row:
        """Return the row of a kept reply: see `coord.core.sessions.state.KeptReply`."""
        reply, digest, _ = kept
        row = (*key, self.encode(reply))
        return (*row, digest) if digest else row

    def decode_kept(
        self, row: GivenRow, share: Share | None = None
    ) -> tuple[tuple[int, int], tuple[Any, int, int]]:
        """Return the key and the record of a kept reply."""
        reply = self.decode(row[2], share)
        digest = row[3] if len(row) > 3 else 0
        return (row[0], row[1]), (reply, digest, self.size_of(reply))
