"""The comparisons that choose the branch of a transaction."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import Any, Final, assert_never

from coord.core.kv.budget import RequestBudget
from coord.core.kv.keys import Draft, KeyValue, interval

_NO_KEY: Final = KeyValue(b"", b"", 0, 0, 0, 0)


class CompareResult(IntEnum):
    EQUAL = 0
    GREATER = 1
    LESS = 2
    NOT_EQUAL = 3


class CompareTarget(IntEnum):
    VERSION = 0
    CREATE = 1
    MOD = 2
    VALUE = 3
    LEASE = 4


@dataclass(slots=True)
class KvCompare:
    """A comparison. `operand` is bytes for VALUE and an integer otherwise.

    With `range_end`, the comparison must hold for every key in the interval."""

    key: bytes
    target: CompareTarget
    result: CompareResult
    operand: int | bytes
    range_end: bytes = b""


def holds(draft: Draft, compare: KvCompare, budget: RequestBudget) -> bool:
    """Return whether one comparison holds, for every key of its interval if it has one.

    A key that does not exist has version 0 and revisions 0, but no value: every comparison of its
    value fails."""
    if compare.range_end:
        low, high = interval(compare.key, compare.range_end)
        budget.look_at(max(1, draft.count(low, high)))
        found = list(draft.between(low, high))
    else:
        budget.look_at(1)
        kv = draft.get(compare.key)
        found = [] if kv is None else [kv]
    if found:
        return all(_compare(kv, compare) for kv in found)
    return compare.target is not CompareTarget.VALUE and _compare(_NO_KEY, compare)


def _compare(kv: KeyValue, compare: KvCompare) -> bool:
    actual, operand = _actual(kv, compare.target), compare.operand
    match compare.result:
        case CompareResult.EQUAL:
            return bool(actual == operand)
        case CompareResult.NOT_EQUAL:
            return bool(actual != operand)
        case CompareResult.GREATER:
            return bool(actual > operand)
        case CompareResult.LESS:
            return bool(actual < operand)
        case _:
            assert_never(compare.result)


def _actual(kv: KeyValue, target: CompareTarget) -> Any:
    match target:
        case CompareTarget.VERSION:
            return kv.version
        case CompareTarget.CREATE:
            return kv.create_revision
        case CompareTarget.MOD:
            return kv.mod_revision
        case CompareTarget.VALUE:
            return kv.value
        case CompareTarget.LEASE:
            return kv.lease
        case _:
            assert_never(target)
