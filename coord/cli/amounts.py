"""Amounts, periods and conditions on the command line: gpu=1, 10/s, 5 min, zone!=eu."""

from __future__ import annotations

import re
import time
from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Final

from coord.cli.exits import USAGE, CommandError
from coord.cli.output import pairs
from coord.common.durations import parse_ms
lazy from coord.client import Rate
lazy from coord.workflow.requirements import requirement_of

AMOUNT: Final = (1 << 53) - 1  # the largest one
_UNITS_BYTES: Final = {"": 1, "k": 1024, "m": 1024**2, "g": 1024**3, "t": 1024**4}
_UNIX_MS_DIGITS: Final = 13
_RATE: Final = re.compile(r"(\d{1,12})\s*/\s*(.+)")


def period_ms(text: str, what: str) -> int:
    """Return a period in milliseconds: 500ms, 10s, 5min, 1h, 7d; a unit alone is one of it."""
    if (length_ms := parse_ms(text)) is None:
        raise CommandError(
            f"{what} must be a duration such as 500ms, 10s, 5min, 1h or 7d, not {text!r}", USAGE
        )
    return length_ms


def size_bytes(text: str) -> int:
    """Return a size in bytes: 4GiB, 512MiB, 1000."""
    found = re.fullmatch(r"(\d{1,18})\s*([kmgt]?)(?:i?b)?", text.strip().lower())
    if found is None:
        raise CommandError(
            f"{text!r} is not a valid size: use 4GiB, 512MiB or a number of bytes", USAGE
        )
    return int(found[1]) * _UNITS_BYTES[found[2]]


def rate(text: str, burst: int) -> Rate:
    """Return a rate: 10/s, 500/min, 100/h, 5000/10s."""
    found = _RATE.fullmatch(text.strip())
    if found is None or not int(found[1]):
        raise CommandError(f"--rate must look like 10/s, 500/min or 100/10s, not {text!r}", USAGE)
    return Rate(int(found[1]), period_ms(found[2], "the period of --rate"), burst)


def unix_ms(text: str, what: str) -> int:
    """Return a time in milliseconds since 1970, given as that or as 2026-01-31T18:00Z."""
    if text.isascii() and text.isdecimal():
        return int(text)
    try:
        moment = datetime.fromisoformat(re.sub(r" ?UTC$", "Z", text.strip().upper()))
    except ValueError:
        moment = None
    if moment is None or moment.tzinfo is None:
        raise CommandError(
            f"{what} must be a time with a time zone, such as 2026-01-31T18:00Z or "
            f"2026-01-31T18:00+01:00, or Unix time in milliseconds, not {text!r}",
            USAGE,
        )
    return round(moment.timestamp() * 1_000_000) // 1_000


def bound_ms(text: str | None, flag: str) -> int:
    """Return the Unix time of a filter's bound, given as a date or an age. Only None gives 0."""
    if text is None:
        return 0
    if text.isdecimal() and len(text) != _UNIX_MS_DIGITS:  # it would match everything or nothing
        is_seconds = len(text) == _UNIX_MS_DIGITS - 3
        hint = f"; as a Unix time, write {text}000" if is_seconds else ""
        raise CommandError(f"{flag} {text} needs a unit, such as {text}min or {text}d{hint}", USAGE)
    if re.search(r"[-:]|\dT\d", text) or text.isdecimal():
        return max(1, unix_ms(text, flag))
    return max(1, time.time_ns() // 1_000_000 - period_ms(text, flag))


def amounts(arguments: Iterable[str], what: str) -> dict[str, int]:
    """Return NAME=N arguments as a mapping."""
    found: dict[str, int] = {}
    for name, text in pairs(arguments, what).items():
        number = int(text) if re.fullmatch(r"[0-9]{1,16}", text) else 0
        if not 1 <= number <= AMOUNT:
            raise CommandError(f"{what} {name} must be a positive integer, not {text!r}", USAGE)
        found[name] = number
    return found


def costs(arguments: Iterable[str]) -> dict[str, int]:
    """Return NAME[=COST] arguments as a mapping. The cost is 1 if it is not given."""
    return amounts([one if "=" in one else f"{one}=1" for one in arguments], "--limit")


def conditions(arguments: Sequence[str]) -> list[str]:
    """Return the conditions if all of them can be read."""
    for text in arguments:
        try:
            requirement_of(text)
        except ValueError as error:
            raise CommandError(str(error), USAGE) from None
    return list(arguments)
