"""Arguments that travel as numbers: durations, shares and choices."""

from __future__ import annotations

from enum import IntEnum
from typing import Any, Final, TypeAlias

from coord.common.durations import Duration, to_ms
from coord.common.task_options.table import OPTIONS

__all__ = ["Duration", "Share", "enum_number", "option_value", "to_ms", "to_permille"]

Share: TypeAlias = int | float

_WORDS: Final = {one.name: one.words for one in OPTIONS if one.words and not one.annotation}
_SHARES: Final = frozenset(one.name for one in OPTIONS if one.type == "share")
_DURATIONS: Final = frozenset(one.name for one in OPTIONS if one.type == "duration")
_CLIENT: Final = "coord.client."
_PERMILLE: Final = 1_000


def to_permille(share: Share) -> int:
    """Return a share in thousandths. An int is in thousandths already, and a float is a fraction.
    Raises ValueError for a float that is not 0, or from 0.001 to below 1."""
    if not isinstance(share, float):
        return share
    if share and not 1 / _PERMILLE <= share < 1:
        raise ValueError(
            f"invalid share {share!r}: use a fraction from 0.001 to 0.999, or thousandths as an int"
        )
    return round(share * _PERMILLE)


def option_value(name: str, value: Any) -> Any:
    """Return the value of a task option as the message holds it: a duration in milliseconds, a
    share in thousandths, and the word of a choice as its number."""
    if name in _WORDS and isinstance(value, str):
        words = _WORDS[name]
        if value not in words:
            allowed = f"{', '.join(map(repr, words[:-1]))} or {words[-1]!r}"
            raise TypeError(f"{name} must be {allowed}, not {value!r}")
        return words.index(value)
    if name in _SHARES:
        return to_permille(value)
    return to_ms(value) if name in _DURATIONS else value


def enum_number(name: str, value: int | None, kind: type[IntEnum], hint: str = "") -> Any:
    """Return the number of an argument, or 0 for None. Raises TypeError for a member of another of
    the client's enumerations, whose number would silently mean something else."""
    given = type(value)
    if isinstance(value, IntEnum) and given is not kind and given.__module__.startswith(_CLIENT):
        raise TypeError(f"{name} takes {kind.__name__}, not {given.__name__}.{value.name}{hint}")
    return int(value or 0)
