"""Range reads: the selection of keys, the revision and the order (RangeRequest of etcd v3)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from enum import IntEnum
from heapq import merge
from itertools import islice
from typing import Any, Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.levels import ETCD_RULES_LEVEL, LAST_KEYS_LEVEL
from coord.core.base.refusal import Rejected
from coord.core.kv import legacy
from coord.core.kv.budget import RequestBudget
from coord.core.kv.history import KvHistory
from coord.core.kv.keys import Draft, KeyValue, Live, interval, validate_keys


class SortOrder(IntEnum):
    NONE = 0
    ASCEND = 1
    DESCEND = 2


class SortTarget(IntEnum):
    KEY = 0
    VERSION = 1
    CREATE = 2
    MOD = 3
    VALUE = 4


@dataclass(slots=True)
class KvRange:
    """A range read. An empty `range_end` means one key, and b"\\0" all keys from `key` on. Any
    other value is the end of the half-open interval."""

    key: bytes
    range_end: bytes = b""
    limit: int = 0
    revision: int = 0
    sort_order: SortOrder = SortOrder.NONE
    sort_target: SortTarget = SortTarget.KEY
    keys_only: bool = False
    count_only: bool = False
    min_mod_revision: int = 0
    max_mod_revision: int = 0
    min_create_revision: int = 0
    max_create_revision: int = 0


class KvRangeReply(NamedTuple):
    kvs: tuple[KeyValue, ...]
    more: bool
    total: int
    revision: int


def validate_range(command: KvRange, level: int) -> Rejected | None:
    """Return why the form of a range read is refused, or None. The store checks its revision. A
    negative limit means no limit, as in etcd."""
    refused = validate_keys(command.key, command.range_end)
    if refused is None and level < ETCD_RULES_LEVEL and command.limit < 0:
        return legacy.negative("limit", command.limit)
    return refused


_SORT_KEY: Final[dict[SortTarget, Callable[[KeyValue], Any]]] = {
    SortTarget.KEY: lambda kv: kv.key,
    SortTarget.VERSION: lambda kv: kv.version,
    SortTarget.CREATE: lambda kv: kv.create_revision,
    SortTarget.MOD: lambda kv: kv.mod_revision,
    SortTarget.VALUE: lambda kv: kv.value,
}


class _KeysNow:
    """The keys as they are in a draft."""

    def __init__(self, draft: Draft, command: KvRange) -> None:
        self._draft = draft
        self._low, self._high = interval(command.key, command.range_end)
        self.total = draft.count(self._low, self._high)

    def walk(self, reverse: bool = False) -> Iterator[KeyValue]:
        """Yield the pairs in key order."""
        return self._draft.between(self._low, self._high, reverse)


class _KeysThen:
    """The live keys as they were at a past revision. Those that have changed since are looked up in
    the history, and these lookups are its cost."""

    def __init__(
        self, live: Live, history: KvHistory, command: KvRange, budget: RequestBudget
    ) -> None:
        at = command.revision
        self._live = live
        self._low, self._high = low, high = interval(command.key, command.range_end)
        budget.look_at(history.rows_to_walk(low, high, at))
        self._before = before = history.changed_between(low, high, at)
        known = sum([kv is not None for kv in before.values()])
        self._restored = sorted([key for key, kv in before.items() if kv and key not in live])
        now = sum([key in live for key in before])
        self.total = Draft(live).count(low, high) - now + known

    def walk(self, reverse: bool = False) -> Iterator[KeyValue]:
        """Yield the pairs in key order."""
        if self._high is not None and self._high <= self._low:
            return
        before = self._before
        keys = self._live.keys_between(self._low, self._high, reverse=reverse)
        restored = self._restored[::-1] if reverse else self._restored
        for key in merge(keys, restored, reverse=reverse) if restored else keys:
            kv = before[key] if key in before else self._live[key]
            if kv is not None:
                yield kv


def read_range(
    draft: Draft,
    history: KvHistory,
    command: KvRange,
    current_revision: int,
    budget: RequestBudget,
) -> KvRangeReply:
    """Answer a read whose revision is known to be readable. `total` counts all keys of the
    interval, regardless of the limit and the revision filters. Raises OverBudgetError."""
    if not command.range_end:
        budget.look_at(1)
        key = command.key
        now = draft.live.get(key) if command.revision > 0 else draft.get(key)
        one = read_one(now, history, command, current_revision)
        budget.answer(one.kvs)
        return one
    found: _KeysNow | _KeysThen
    if command.revision <= 0:
        found = _KeysNow(draft, command)
    elif command.revision < history.last_revision:
        found = _KeysThen(draft.live, history, command, budget)
    else:
        found = _KeysNow(Draft(draft.live), command)
    if command.count_only:
        budget.look_at(1)
        return KvRangeReply((), False, found.total, current_revision)
    if budget.level >= ETCD_RULES_LEVEL and _first_then_sorted(command):
        kvs = _first_sorted(found, command, budget)
        more = len(kvs) > command.limit
        del kvs[command.limit :]
    elif _plain(command, budget.level):
        kvs = _first_keys(found, command, budget)
        more = len(kvs) < found.total
    else:
        kvs = _sorted(found, command, budget)
        more = 0 < command.limit < len(kvs)
        if more:
            del kvs[command.limit :]
    shown = _shown(kvs, command)
    budget.answer(shown)
    return KvRangeReply(shown, more, found.total, current_revision)


def read_one(
    now: KeyValue | None, history: KvHistory, command: KvRange, current_revision: int
) -> KvRangeReply:
    """Answer a read of one key, whose current pair is `now`. A single pair always fits."""
    kv = now
    if command.revision > 0:
        then = history.before(command.key, command.revision)
        if then is not None:
            kv = then[0]
    if kv is None:
        return KvRangeReply((), False, 0, current_revision)
    if command.count_only or (_filtered(command) and not _passes(kv, command)):
        return KvRangeReply((), False, 1, current_revision)
    shown = kv._replace(value=b"") if command.keys_only else kv
    return KvRangeReply((shown,), False, 1, current_revision)


def _plain(command: KvRange, level: int) -> bool:
    """Return whether a read is in key order and unfiltered, so that its limit bounds the work."""
    return (
        command.sort_target is SortTarget.KEY
        and (command.sort_order is not SortOrder.DESCEND or level >= LAST_KEYS_LEVEL)
        and not _filtered(command)
    )


def _first_then_sorted(command: KvRange) -> bool:
    """Return whether a read has a limit and a sort target but no order. In that case etcd takes the
    first keys and sorts only those."""
    return (
        command.limit > 0
        and command.sort_order is SortOrder.NONE
        and command.sort_target is not SortTarget.KEY
        and not _filtered(command)
    )


def _filtered(command: KvRange) -> bool:
    return bool(
        command.min_mod_revision
        or command.max_mod_revision
        or command.min_create_revision
        or command.max_create_revision
    )


def _passes(kv: KeyValue, command: KvRange) -> bool:
    """Return whether a pair passes the revision filters; 0 means no bound."""
    most, least = command.max_mod_revision, command.min_mod_revision
    if (most and kv.mod_revision > most) or (least and kv.mod_revision < least):
        return False
    most, least = command.max_create_revision, command.min_create_revision
    return not ((most and kv.create_revision > most) or (least and kv.create_revision < least))


def _first_keys(
    found: _KeysNow | _KeysThen, command: KvRange, budget: RequestBudget
) -> list[KeyValue]:
    limit = min(command.limit, found.total) if command.limit > 0 else found.total
    budget.look_at(max(1, limit))
    return list(islice(found.walk(command.sort_order is SortOrder.DESCEND), limit))


def _first_sorted(
    found: _KeysNow | _KeysThen, command: KvRange, budget: RequestBudget
) -> list[KeyValue]:
    """Return the first pairs in key order, one more than the limit, sorted."""
    many = min(command.limit + 1, found.total)
    budget.look_at(max(1, many))
    kvs = list(islice(found.walk(), many))
    if command.sort_target is SortTarget.VALUE:
        budget.examine(sum([len(kv.value) for kv in kvs]))
    kvs.sort(key=_SORT_KEY[command.sort_target])
    return kvs


def _sorted(found: _KeysNow | _KeysThen, command: KvRange, budget: RequestBudget) -> list[KeyValue]:
    """Return all pairs that pass the revision filters, sorted. Ties are in key order."""
    budget.look_at(max(1, found.total))
    kvs = list(found.walk())
    if _filtered(command):
        kvs = [kv for kv in kvs if _passes(kv, command)]
    descending = command.sort_order is SortOrder.DESCEND
    if command.sort_target is SortTarget.KEY:
        if descending:
            kvs.reverse()
        return kvs
    if command.sort_target is SortTarget.VALUE:
        budget.examine(sum([len(kv.value) for kv in kvs]))
    kvs.sort(key=_SORT_KEY[command.sort_target], reverse=descending)
    return kvs


def _shown(kvs: list[KeyValue], command: KvRange) -> tuple[KeyValue, ...]:
    if command.keys_only:
        return tuple([KeyValue(key, b"", *rest) for key, _, *rest in kvs])
    return tuple(kvs)
