"""The due times of schedules, from a cron expression with a time zone or from an interval.

Times are Unix milliseconds. `cronsim` evaluates expressions, and follows Debian's cron around
daylight saving. Zone rules come from the `tzdata` package rather than the operating system, so
that nodes with the same packages compute the same times."""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterator
from datetime import UTC, datetime, tzinfo
from functools import cache
from importlib import resources
from os.path import commonprefix
from typing import Final, NamedTuple, Protocol
from zoneinfo import ZoneInfo

import tzdata  # type: ignore[import-untyped]
from cronsim import CronSim, CronSimError

_ALIASES: Final = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
_FIELDS: Final = (
    ("minute", "0-59"),
    ("hour", "0-23"),
    ("day of month", "1-31, L or LW"),
    ("month", "1-12 or JAN-DEC"),
    ("day of week", "0-7 or SUN-SAT"),
)
_PROBE: Final = datetime(2030, 1, 1, tzinfo=UTC)


class CronError(ValueError):
    """An invalid expression or zone. `field` is "cron" or "time_zone". `position` counts characters
    from 1, and is 0 if no single place is wrong."""

    def __init__(self, message: str, field: str, position: int = 0) -> None:
        super().__init__(message)
        self.field, self.position = field, position


class Counted(NamedTuple):
    """A number of due times, and the last of them. If `more` is set, counting stopped early."""

    times: int
    last_ms: int
    more: bool


class Calendar(Protocol):
    """An increasing sequence of due times."""

    def after(self, after_ms: int) -> Iterator[int]:
        """Yield the due times later than `after_ms`."""
        ...

    def count(self, after_ms: int, until_ms: int, effort: int) -> Counted:
        """Count the due times later than `after_ms` up to and including `until_ms`. At most
        `effort` of them are computed one by one. Without any, `last_ms` is `after_ms`."""
        ...


class _Interval:
    def __init__(self, every_ms: int) -> None:
        self._every_ms = every_ms

    def after(self, after_ms: int) -> Iterator[int]:
        due_ms = after_ms - after_ms % self._every_ms
        while True:
            due_ms += self._every_ms
            yield due_ms

    def count(self, after_ms: int, until_ms: int, effort: int) -> Counted:
        times = until_ms // self._every_ms - after_ms // self._every_ms
        if times <= 0:
            return Counted(0, after_ms, False)
        return Counted(times, until_ms - until_ms % self._every_ms, False)


class _Cron:
    def __init__(self, expression: str, zone: tzinfo) -> None:
        self._expression, self._zone = expression, zone

    def after(self, after_ms: int) -> Iterator[int]:
        start = datetime.fromtimestamp(after_ms // 1_000, self._zone)
        try:
            moments = CronSim(self._expression, start)
        except CronSimError as error:
            raise CronError(f"cron expression {self._expression!r}: {error}", "cron") from None
        for moment in moments:
            due_ms = int(moment.timestamp()) * 1_000
            # Started in the second pass of a repeated hour, cronsim returns times of the first.
            if due_ms > after_ms:
                after_ms = due_ms
                yield due_ms

    def count(self, after_ms: int, until_ms: int, effort: int) -> Counted:
        times, last_ms = 0, after_ms
        for due_ms in self.after(after_ms) if until_ms > after_ms else ():
            if due_ms > until_ms:
                break
            if times == effort:
                return Counted(times, last_ms, True)
            times, last_ms = times + 1, due_ms
        return Counted(times, last_ms, False)


def calendar_of(cron: str, time_zone: str, every_ms: int) -> Calendar:
    """Return the calendar of an interval, or of an expression that `check_cron` has accepted.
    This and its methods raise CronError if older packages do not know the zone or the syntax."""
    return _Interval(every_ms) if every_ms else _Cron(_expanded(cron), zone_of(time_zone))


def check_cron(cron: str, time_zone: str, now_ms: int) -> None:
    """Raise CronError if an expression or its zone is invalid, or if it never fires."""
    fields = list(re.finditer(r"\S+", _expanded(cron)))
    _check_fields(cron, fields)
    calendar = calendar_of(cron, time_zone, 0)
    try:
        fires = next(calendar.after(now_ms), None) is not None
    except CronError:
        _check_terms(cron, fields)
        fires = False  # each term is valid, so no month has such a day
    if not fires:
        raise CronError(
            f"cron expression {cron!r} never fires: no date in the next 50 years matches its day "
            "of month, month and day of week",
            "cron",
        )


def zone_of(name: str) -> tzinfo:
    """Return an IANA time zone; "" is UTC. Raises CronError for an unknown name."""
    if name in {"", "UTC"}:
        return UTC
    if name not in _zone_names():
        raise _unknown_zone(name)
    return _load_zone(name)


@cache
def _zone_names() -> frozenset[str]:
    return frozenset(resources.files(tzdata).joinpath("zones").read_bytes().decode().split())


@cache
def _load_zone(name: str) -> ZoneInfo:
    with resources.files(tzdata).joinpath("zoneinfo", *name.split("/")).open("rb") as file:
        return ZoneInfo.from_file(file, name)


def _unknown_zone(name: str) -> CronError:
    names = sorted(_zone_names())
    position = 1 + max(len(commonprefix([name, one])) for one in names)  # noqa: RUF071
    spellings = {one.lower().rpartition("/")[2]: one for one in names}
    city = name.lower().replace(" ", "_").rpartition("/")[2]
    near = difflib.get_close_matches(city, spellings, 1, 0.75)
    hint = f"did you mean {spellings[near[0]]!r}?" if near else "use a name like 'Europe/Berlin'"
    message = f"unknown time zone {name!r} at position {position}: {hint}"
    return CronError(message, "time_zone", position)


def _expanded(cron: str) -> str:
    return _ALIASES.get(cron.strip().lower(), cron)


def _invalid(cron: str, position: int, why: str) -> CronError:
    message = f"invalid cron expression {cron!r} at position {position}: {why}"
    return CronError(message, "cron", position)


def _check_fields(cron: str, fields: list[re.Match[str]]) -> None:
    if fields and fields[0][0].startswith("@"):
        raise _invalid(cron, fields[0].start() + 1, f"the aliases are {', '.join(_ALIASES)}")
    why = f"expected 5 fields ({', '.join(name for name, _ in _FIELDS)}), found {len(fields)}"
    if len(fields) < len(_FIELDS):
        raise _invalid(cron, len(cron) + 1, why)
    if len(fields) > len(_FIELDS):
        raise _invalid(cron, fields[5].start() + 1, f"{why}; for seconds, use an interval")


def _check_terms(cron: str, fields: list[re.Match[str]]) -> None:
    """cronsim names only the field that is wrong, so each term is tried by itself."""
    for index, (field, (name, allowed)) in enumerate(zip(fields, _FIELDS, strict=True)):
        position = field.start() + 1
        for term in field[0].split(","):
            try:
                CronSim(" ".join(term if at == index else "*" for at in range(5)), _PROBE)
            except CronSimError:
                why = f"{term!r} is not a valid {name}: use {allowed}, *, a range a-b or a step */n"
                raise _invalid(cron, position, why) from None
            position += len(term) + 1
