"""The messages between replicas. Each is a dict whose fields are checked before it has any effect.

Every message has `type`, the `term` of the sender when it was made, and a stamp: `boot`, which
grows with each run of the sender, and `number`, which grows with each message of that run. It also
has `history`, the sender's history ID, once the sender has one. Types:

append          the entries or heartbeat of a leader: prev_index, prev_term, entries
                [[term, command]], commit, append (its own number, which `ack` and `seen` repeat),
                read (ReadIndex), fresh (a confirmed timestamp of the follower, which bounds the
                age of its state), turn (the node that may take a snapshot, if any asks)
ack             the answer of a follower once its promise is durable: append, next, success, reset,
                read, mark (a timestamp on the follower's clock), promise_ms (for a leader lease),
                condition (see `raft.health`; omitted by a node that is fit), wants_turn (see
                `raft.snapshots.turns`; omitted if false)
seen            the answer of a follower before that: it is alive and follows, and promises nothing:
                append, read, mark, promise_ms, condition, wants_turn, full (its disk is full)
vote_request    last_index, last_term, forced (by a leadership transfer)
vote            a vote, granted for `term`
pre_vote        the question whether the receiver would vote for the sender in term `wanted`:
                last_index, last_term, condition (if it would yield to a fitter node)
pre_vote_reply  wanted, granted
stale           the receiver's term is old; the sender's is `term`
timeout_now     the request to stand for election at once (leadership transfer)
check           the request to digest the state after `index`
digest          the digest of the sender's state after `index`, and the scheme that made it
snapshot        a piece of a snapshot file: its metadata, size, offset, data
members         the sender's membership, as of log entry index: members, committed
behind          the last known run (known), for a node without data that counts its runs from too
                low a number
introduce       the question who the receiver is and what it knows: nonce
introduction    nonce, incarnation, virgin, votes, founders, members_index, members, admits (the
                receiver may follow)
snapshot_ack    index, snapshot_term, offset (how much the receiver has), done
values_wanted   the request for the values of some keys: request (its number), keys
values          the sender's copies of the first of them: request, keys, values (nil: no copy)
history         a request for a page of the run history, or the page: request, reply, data
vitals          the sender's measurements (see `raft.vitals`): wall_ms, sync_us (0: unknown),
                reached and blocked (the nodes whose client ports it can and cannot connect to),
                callers (the members that are connected to it)
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from operator import itemgetter
from typing import Any, Final, NoReturn, TypeGuard

from coord.replication.entry_kinds import MEMBERS
from coord.replication.membership import decode_members
from coord.storage.values.search import MAX_KEYS

Message = dict[str, Any]

MAX_INDEX = 2**62
MAX_WORD = 64
MAX_FOUNDERS = 64
_MAX_CONDITION = 255
_HISTORY_ID: Final = re.compile("[0-9a-f]{1,64}")


class InvalidMessageError(ValueError):
    """A message of a peer is malformed. It must not have any effect."""


class OtherHistoryError(InvalidMessageError):
    """A message is from another cluster of the same name."""


def _is_number(value: object) -> bool:
    return type(value) is int and 0 <= value <= MAX_INDEX


def _are_numbers(values: Iterable[object]) -> bool:
    most = MAX_INDEX
    for value in values:  # noqa: SIM110 - a generator takes twice as long, for every message
        if type(value) is not int or not 0 <= value <= most:
            return False
    return True


def _is_flag(value: object) -> bool:
    return type(value) is bool


def _is_condition(value: object) -> bool:
    return type(value) is int and 0 <= value <= _MAX_CONDITION


def _is_bytes(value: object) -> bool:
    return type(value) is bytes


def _is_text(value: object) -> bool:
    return type(value) is str


def _is_word(value: object) -> bool:
    return type(value) is str and 0 < len(value) <= MAX_WORD and value.isascii()


def _is_confirmed_mark(value: object) -> bool:
    return type(value) is list and (not value or len(value) == 3) and _are_numbers(value)


def _is_entries(value: object) -> bool:
    if type(value) is not list:
        return False
    for item in value:
        if type(item) is not list or len(item) != 2:
            return False
        if not _is_number(item[0]) or not _is_command(item[1]):
            return False
    return True


def _is_keys(value: object) -> bool:
    return (
        type(value) is list
        and len(value) <= MAX_KEYS
        and all(type(key) is bytes and len(key) <= MAX_WORD for key in value)
    )


def _is_values(value: object) -> bool:
    return type(value) is list and all(item is None or type(item) is bytes for item in value)


def _is_node_ids(value: object) -> bool:
    return type(value) is list and len(value) <= MAX_FOUNDERS and all(map(_is_text, value))


def _is_founders(value: object) -> bool:
    return (
        type(value) is list
        and len(value) <= MAX_FOUNDERS
        and all(
            type(item) is list and len(item) == 2 and type(item[0]) is str and _is_number(item[1])
            for item in value
        )
    )


def _is_members(value: object) -> bool:
    if type(value) is not bytes:
        return False
    try:
        decode_members(value)
    except ValueError:
        return False
    return True


def _is_command(value: object) -> bool:
    if type(value) is not bytes or not value:
        return False
    return value[0] != _MEMBERS or _is_members(value[1:])


_MEMBERS = MEMBERS[0]
_Check = Callable[[object], bool]

_STAMP: Mapping[str, _Check] = {"term": _is_number, "boot": _is_number, "number": _is_number}
_SNAPSHOT: Mapping[str, _Check] = {
    "index": _is_number,
    "snapshot_term": _is_number,
    "prev_index": _is_number,
    "prev_term": _is_number,
    "members": _is_bytes,
    "created_wall_ms": _is_number,
    "format": _is_number,
    "size": _is_number,
    "offset": _is_number,
    "data": _is_bytes,
}
FIELDS: Mapping[str, Mapping[str, _Check]] = {
    "append": {
        "prev_index": _is_number,
        "prev_term": _is_number,
        "entries": _is_entries,
        "commit": _is_number,
        "append": _is_number,
        "read": _is_number,
    },
    "ack": {
        "append": _is_number,
        "next": _is_number,
        "success": _is_flag,
        "reset": _is_flag,
        "read": _is_number,
    },
    "seen": {"append": _is_number, "read": _is_number},
    "vote_request": {"last_index": _is_number, "last_term": _is_number, "forced": _is_flag},
    "vote": {},
    "pre_vote": {"last_index": _is_number, "last_term": _is_number, "wanted": _is_number},
    "pre_vote_reply": {"wanted": _is_number, "granted": _is_flag},
    "stale": {},
    "timeout_now": {},
    "check": {"index": _is_number},
    "digest": {"index": _is_number, "scheme": _is_word, "digest": _is_word},
    "snapshot": _SNAPSHOT,
    "snapshot_ack": {
        "index": _is_number,
        "snapshot_term": _is_number,
        "offset": _is_number,
        "done": _is_flag,
    },
    "values_wanted": {"request": _is_number, "keys": _is_keys},
    "values": {"request": _is_number, "keys": _is_keys, "values": _is_values},
    "history": {"request": _is_number, "reply": _is_flag, "data": _is_bytes},
    "members": {"index": _is_number, "members": _is_members, "committed": _is_flag},
    "vitals": {
        "wall_ms": _is_number,
        "sync_us": _is_number,
        "reached": _is_node_ids,
        "blocked": _is_node_ids,
        "callers": _is_node_ids,
    },
    "behind": {"known": _is_number},
    "introduce": {"nonce": _is_number},
    "introduction": {
        "nonce": _is_number,
        "incarnation": _is_number,
        "virgin": _is_flag,
        "votes": _is_flag,
        "founders": _is_founders,
        "members_index": _is_number,
        "members": _is_members,
        "admits": _is_flag,
    },
}


def is_members(fields: object) -> TypeGuard[Message]:
    """Return whether these are the fields of a `members` message, which may lack a stamp."""
    return type(fields) is dict and all(
        check(fields.get(name)) for name, check in FIELDS["members"].items()
    )


# These fields may be missing. Each has a default, or only enables an optimization.
_OF_REPLIES: Mapping[str, _Check] = {
    "mark": _is_number,
    "promise_ms": _is_number,
    "condition": _is_condition,
    "wants_turn": _is_flag,
}
_OPTIONAL: Mapping[str, Mapping[str, _Check]] = {
    "append": {"fresh": _is_confirmed_mark, "turn": _is_text},
    "ack": _OF_REPLIES,
    "seen": {**_OF_REPLIES, "full": _is_flag},
    "pre_vote": {"condition": _is_condition},
}


def _fields(kind: str, *, numbers: bool) -> dict[str, _Check]:
    """Return the required fields that are numbers, or those that are not."""
    every = {**_STAMP, **FIELDS[kind]}
    return {name: check for name, check in every.items() if (check is _is_number) is numbers}


# Most fields are numbers, so they are checked together.
_NUMBERS: Final = {kind: itemgetter(*_fields(kind, numbers=True)) for kind in FIELDS}
_OTHERS: Final = {
    kind: (tuple(_fields(kind, numbers=False).items()), tuple(_OPTIONAL.get(kind, {}).items()))
    for kind in FIELDS
}


def check_message(raw: object) -> Message:
    """Return the message if it is well formed. Raises InvalidMessageError.

    Unknown fields are ignored, so that a newer version may add some."""
    if type(raw) is not dict:
        raise InvalidMessageError(f"a message must be a map, not {type(raw).__name__}")
    kind = raw.get("type")
    if type(kind) is not str or kind not in FIELDS:
        raise InvalidMessageError(f"unknown message type {kind!r:.40}")
    if not _has_numbers(kind, raw):
        _refuse_number(kind, raw)
    required, optional = _OTHERS[kind]
    for name, check in required:
        if not check(raw.get(name)):
            _refuse(kind, name, raw)
    for name, check in optional:
        if name in raw and not check(raw[name]):
            _refuse(kind, name, raw)
    if kind == "append":
        _check_terms(raw)
    elif kind == "values" and len(raw["keys"]) != len(raw["values"]):
        _refuse(kind, "values", raw)
    return raw


def check_history(message: Message, own_id: str) -> None:
    """Check a message that names a history other than `own_id`, which is "" in a node that has no
    ID. Raises InvalidMessageError."""
    named = message["history"]
    if type(named) is not str or not _HISTORY_ID.fullmatch(named):
        _refuse(message["type"], "history", message)
    if own_id:
        raise OtherHistoryError("the peer belongs to another cluster of the same name")


def _has_numbers(kind: str, raw: Message) -> bool:
    try:
        numbers = _NUMBERS[kind](raw)
    except KeyError:
        return False
    return _are_numbers(numbers)


def _refuse_number(kind: str, raw: Message) -> NoReturn:
    names = _fields(kind, numbers=True)
    _refuse(kind, next(name for name in names if not _is_number(raw.get(name))), raw)


def _refuse(kind: str, name: str, raw: Message) -> NoReturn:
    raise InvalidMessageError(f"{kind}: bad {name} {raw.get(name)!r:.40}")


def _check_terms(raw: Message) -> None:
    """Check that the terms never fall along the log, and that no entry is newer than its leader."""
    floor = raw["prev_term"]
    for entry_term, _ in raw["entries"]:
        if entry_term < floor:
            raise InvalidMessageError("append: the terms of its entries decrease")
        floor = entry_term
    if floor > raw["term"]:
        raise InvalidMessageError("append: an entry has a later term than its leader")


class StampGuard:
    """A guard that lets each stamp of a peer pass only once, and only in rising order.

    Without it, a message that the network delayed or duplicated could act twice. There is one guard
    for each replica. `boots` has the last known run of each peer."""

    def __init__(self, boots: Mapping[str, int] | None = None) -> None:
        self._last: dict[str, tuple[int, int]] = {
            peer_id: (boot, -1) for peer_id, boot in (boots or {}).items()
        }

    def is_fresh(self, peer_id: str, message: Message) -> bool:
        """Return whether the message is the newest of that peer. If so, remember it as such."""
        stamp = (message["boot"], message["number"])
        if stamp <= self._last.get(peer_id, (-1, -1)):
            return False
        self._last[peer_id] = stamp
        return True

    def boot_of(self, peer_id: str) -> int:
        """Return the latest run of the peer, or -1 if it was never heard."""
        return self._last.get(peer_id, (-1, -1))[0]

    def last_of(self, peer_id: str) -> tuple[int, int]:
        """Return the run and the number of the newest message of the peer."""
        return self._last.get(peer_id, (-1, -1))
