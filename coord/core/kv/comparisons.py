"""The comparisons that choose the branch of a transaction."""

from __future__ import annotations

import operator
from collections.abc import Callable
from enum import IntEnum
from typing import Any, Final

from coord.common.records import dataclass
from coord.core.kv.budget import RequestBudget
from coord.core.kv.keys import Draft, KeyValue, interval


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


_RELATIONS: Final[dict[CompareResult, Callable[[Any, Any], bool]]] = {
    CompareResult.EQUAL: operator.eq,
    CompareResult.GREATER: operator.gt,
    CompareResult.LESS: operator.lt,
    CompareResult.NOT_EQUAL: operator.ne,
}
_FIELDS: Final[dict[CompareTarget, Callable[[KeyValue], Any]]] = {
    CompareTarget.VERSION: operator.attrgetter("version"),
    CompareTarget.CREATE: operator.attrgetter("create_revision"),
    CompareTarget.MOD: operator.attrgetter("mod_revision"),
    CompareTarget.VALUE: operator.attrgetter("value"),
    CompareTarget.LEASE: operator.attrgetter("lease"),
}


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
    actual, relation = _FIELDS[compare.target], _RELATIONS[compare.result]
    if compare.range_end:
        low, high = interval(compare.key, compare.range_end)
        budget.look_at(max(1, draft.count(low, high)))
        if found := list(draft.between(low, high)):
            return all(relation(actual(kv), compare.operand) for kv in found)
    else:
        budget.look_at(1)
        if (kv := draft.get(compare.key)) is not None:
            return relation(actual(kv), compare.operand)
    return compare.target is not CompareTarget.VALUE and relation(0, compare.operand)
