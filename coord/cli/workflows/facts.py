"""Facts and attributes of workflows, as they are written on command lines."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from typing import Final

from coord.cli.exits import USAGE, CommandError
from coord.cli.output import pairs
lazy from coord.client import Between
lazy from coord.client.workflow_types import FactValue

_LARGEST: Final = (1 << 63) - 1
_CONDITION: Final = re.compile(r"(.+?)(>=|<=|=|>|<)(.*)", re.DOTALL)


def facts_argument(arguments: Iterable[str], what: str) -> Mapping[str, FactValue]:
    """Return NAME=VALUE arguments as facts: whole numbers, true, false, and texts. A text in double
    quotes stays one."""
    return {name: _fact(text, f"{what} {name}") for name, text in pairs(arguments, what).items()}


def facts_with_floats(arguments: Iterable[str], what: str) -> Mapping[str, FactValue]:
    """Do the same as `facts_argument`, and read NAME:=VALUE as a float."""
    found: dict[str, FactValue] = {}
    for name, text in pairs(arguments, what).items():
        if not name.endswith(":"):
            found[name] = _fact(text, f"{what} {name}")
            continue
        try:
            found[name.removesuffix(":")] = float(text)
        except ValueError:
            raise CommandError(f"{what} {name}= requires a number, not {text!r}", USAGE) from None
    return found


def search_argument(arguments: Iterable[str], what: str) -> Mapping[str, FactValue | Between]:
    """Return conditions on attributes: NAME=VALUE, or one or two ends of a range, such as
    cost>=100."""
    found: dict[str, FactValue | Between] = {}
    for argument in arguments:
        parts = _CONDITION.fullmatch(argument)
        if parts is None:
            raise CommandError(
                f"{what} must look like user=7 or cost>=100, not {argument!r}", USAGE
            )
        name, sign, text = parts.groups()
        value, known = _fact(text, f"{what} {name}"), found.get(name, Between())
        if not isinstance(known, Between) or (sign == "=" and name in found):
            raise CommandError(f"{what} specifies {name!r} twice", USAGE)
        found[name] = value if sign == "=" else _narrowed(known, sign, value, f"{what} {argument}")
    return found


def _narrowed(known: Between, sign: str, value: FactValue, what: str) -> Between:
    """Return a range with one more end. It begins with its low end, and ends before its high
    one."""
    if isinstance(value, bool | float):
        raise CommandError(f"{what}: range bounds must be integers or strings", USAGE)
    if sign in {">", "<="}:
        value = f"{value}\0" if isinstance(value, str) else _within_bounds(value + 1, what)
    is_low = sign.startswith(">")
    if (known.low if is_low else known.high) is not None:
        raise CommandError(f"{what}: this bound of the range is given twice", USAGE)
    return known._replace(low=value) if is_low else known._replace(high=value)


def _fact(text: str, what: str) -> FactValue:
    try:
        value = json.loads(text)
    except ValueError:
        return text
    if isinstance(value, int):
        return _within_bounds(value, what)
    if isinstance(value, str):
        return value
    if isinstance(value, float) or value is None:
        return text
    raise CommandError(f"{what} must be a string, an integer, true or false, not {text!r}", USAGE)


def _within_bounds(number: int, what: str) -> int:
    if -_LARGEST <= number <= _LARGEST:
        return number
    raise CommandError(
        f"{what}: integers can have at most 18 digits; quote the value to pass a string", USAGE
    )
