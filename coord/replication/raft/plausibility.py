"""The plausibility check of numbers in peers' messages.

A single wrong number could end the cluster once it is stored. A term near the maximum leaves no
later term for an election. A run counted from such a number mutes the node that it is attributed
to. A wrong index misleads everything that waits for it.

Each number is compared with this node's own number of the same kind, and may be 2^32 ahead of it.
That is more elections, entries or messages than are possible while a node is away. A node that is
still joining has no term to compare with, and its log has yet to be copied. It takes the term of
the leader that admits it, unless another answer is far from that (`join_rules`), and its log is
checked as it grows.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import Enum
from operator import itemgetter
from typing import Final

from coord.replication.engine.log import EngineLog
from coord.replication.membership import Electorate
from coord.replication.messages import MAX_INDEX, InvalidMessageError, Message, StampGuard
from coord.replication.raft.membership.own_join import OwnJoin
from coord.replication.raft.outbox import Outbox

MAX_AHEAD: Final = 2**32
COUNT_FLOOR: Final = 2**40  # messages of a run that was not heard from its beginning
LARGEST_SIZE: Final = 2**44
LATEST_CLOCK_MS: Final = 2**45
# The runs of a new directory count from the wall clock. A clock that shows less than this is wrong,
# as on a machine without a battery, while the clocks of the others may be right.
EARLIEST_WALL_MS: Final = 1_795_000_000_000


class Kind(Enum):
    """The kind of a number."""

    TERM = "term"
    INDEX = "index"
    RUN = "run"
    COUNT = "count"
    CLOCK = "clock"
    SIZE = "size"
    RANDOM = "random"  # compared with nothing but itself


_T, _I, _R, _C = Kind.TERM, Kind.INDEX, Kind.RUN, Kind.COUNT
STAMP: Final[Mapping[str, Kind]] = {"term": _T, "boot": _R, "number": _C}
NUMBERS: Final[Mapping[str, Mapping[str, Kind]]] = {
    "append": {"prev_index": _I, "prev_term": _T, "commit": _I, "append": _C, "read": _C},
    "ack": {"append": _C, "next": _I, "read": _C, "mark": Kind.CLOCK, "promise_ms": Kind.CLOCK},
    "seen": {"append": _C, "read": _C, "mark": Kind.CLOCK, "promise_ms": Kind.CLOCK},
    "vote_request": {"last_index": _I, "last_term": _T},
    "vote": {},
    "pre_vote": {"last_index": _I, "last_term": _T, "wanted": _T},
    "pre_vote_reply": {"wanted": _T},
    "stale": {},
    "timeout_now": {},
    "check": {"index": _I},
    "digest": {"index": _I},
    "snapshot": {
        "index": _I,
        "snapshot_term": _T,
        "prev_index": _I,
        "prev_term": _T,
        "created_wall_ms": Kind.CLOCK,
        "format": Kind.SIZE,
        "size": Kind.SIZE,
        "offset": Kind.SIZE,
    },
    "snapshot_ack": {"index": _I, "snapshot_term": _T, "offset": Kind.SIZE},
    "history": {"request": Kind.RANDOM},
    "values_wanted": {"request": _C},
    "values": {"request": _C},
    "members": {"index": _I},
    "vitals": {"wall_ms": Kind.RANDOM, "sync_us": Kind.SIZE},  # a wrong clock can show any time
    "behind": {"known": _R},
    "introduce": {"nonce": Kind.RANDOM},
    "introduction": {"nonce": Kind.RANDOM, "incarnation": Kind.RANDOM, "members_index": _I},
}
"""The kind of each number, by message type.

Other numbers are checked elsewhere. The terms of entries are at most the term of the message, which
is checked before. A run and a mark that a leader returns have to be the follower's own."""

_LISTS: Final = {kind: (*STAMP.items(), *fields.items()) for kind, fields in NUMBERS.items()}


def _values(kind: str, *counted: Kind) -> Callable[[Message], tuple[int, ...]]:
    """Return a getter for the fields of these kinds. Every message has at least one of them."""
    names = [name for name, what in _LISTS[kind] if what in counted and name != "mark"]
    return itemgetter(*names, names[0])


_VALUES: Final = {kind: _values(kind, _T, _I, _C, Kind.SIZE) for kind in NUMBERS}
# The usual maximum of the fields that are measured differently, or that may be missing.
_LATEST: Final = {
    "promise_ms": LATEST_CLOCK_MS,
    "mark": LATEST_CLOCK_MS,
    "created_wall_ms": LATEST_CLOCK_MS,
    "known": MAX_AHEAD,
}
_OTHERS: Final = {
    kind: [(name, _LATEST[name]) for name in fields if name in _LATEST]
    for kind, fields in NUMBERS.items()
}


class ImplausibleNumberError(InvalidMessageError):
    """A number is too far ahead to be right. The message has no effect."""


def latest_run(wall_ms: int, *known: int) -> int:
    """Return the highest run that a node can be in. `known`: runs of that node or this one."""
    return max(EARLIEST_WALL_MS, wall_ms, *known) + MAX_AHEAD


class PlausibilityCheck:
    """The limits for the numbers of the peers of one replica."""

    def __init__(
        self,
        log: EngineLog,
        outbox: Outbox,
        stamps: StampGuard,
        electorate: Electorate,
        own_join: OwnJoin,
        wall_ms: Callable[[], int],
    ) -> None:
        self._log = log
        self._outbox = outbox
        self._stamp_of = stamps.last_of
        self._electorate = electorate
        self._own_join = own_join
        self._wall_ms = wall_ms

    def check(self, peer_id: str, message: Message) -> None:
        """Raise ImplausibleNumberError if a number of a well-formed message is beyond its limit."""
        if not self._is_ordinary(peer_id, message):
            self._measure(peer_id, message)

    def _is_ordinary(self, peer_id: str, message: Message) -> bool:
        """Return whether all numbers are below the lowest limits. This check is fast, and nearly
        all messages pass it."""
        kind = message["type"]
        if max(_VALUES[kind](message)) > MAX_AHEAD or message["boot"] > self._stamp_of(peer_id)[0]:
            return False
        for name, latest in _OTHERS[kind]:
            if message.get(name, 0) > latest:
                return False
        mark = message.get("fresh")
        return not (mark and mark[2] > MAX_AHEAD)

    def _measure(self, peer_id: str, message: Message) -> None:
        term_limit, index_limit = self._term_limit(), self.index_limit()
        for name, kind in _LISTS[message["type"]]:
            value = message.get(name, 0)
            if kind is Kind.TERM:
                limit = term_limit
            elif kind is Kind.INDEX:
                limit = index_limit
            elif value <= MAX_AHEAD or kind is Kind.RANDOM:
                continue
            else:
                limit = self._limit(peer_id, kind)
            if value > limit:
                raise ImplausibleNumberError(_told(message["type"], name, value, limit))
        if (mark := message.get("fresh")) and mark[2] > index_limit:
            raise ImplausibleNumberError(_told("append", "fresh", mark[2], index_limit))

    def index_limit(self) -> int:
        """Return the highest plausible index.

        Only the log of a node that votes gives a limit. Any other log may still have to be copied
        from the beginning."""
        has_log = self._own_join.votes and self._electorate.votes
        return self._log.last_index + MAX_AHEAD if has_log else MAX_INDEX

    def _term_limit(self) -> int:
        follows = self._own_join.follows
        return self._log.getCurrentTerm() + MAX_AHEAD if follows else MAX_INDEX

    def _limit(self, peer_id: str, kind: Kind) -> int:
        """Return the limit for a number above MAX_AHEAD."""
        if kind is Kind.RUN:
            return latest_run(self._wall_ms(), self._outbox.boot_id, self._stamp_of(peer_id)[0])
        if kind is Kind.COUNT:
            return max(COUNT_FLOOR, self._stamp_of(peer_id)[1]) + MAX_AHEAD
        return LATEST_CLOCK_MS if kind is Kind.CLOCK else LARGEST_SIZE


def _told(message_type: str, name: str, value: int, limit: int) -> str:
    return (
        f"{message_type}: {name} {value} is implausible (expected at most {limit}), so the message "
        "was dropped; if the value is correct (this node was offline for years, or a clock is far "
        "off), stop this node, move its data directory away and restart it"
    )
