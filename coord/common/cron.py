"""The due times of schedules, from a cron expression with a time zone or from an interval.

Times are Unix milliseconds. `cronsim` evaluates expressions. Around daylight saving, they behave as
in Debian's cron. Zone rules come from the `tzdata` package rather than the operating system, so
that nodes with the same packages compute the same times."""

from __future__ import annotations

import difflib
import re
import zoneinfo
from collections import deque
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta, tzinfo
from functools import cache
from importlib import resources
from itertools import takewhile
from operator import eq
from typing import Final, NamedTuple, Protocol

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
_DAY_MINUTES: Final = 1_440
_SEARCH_YEARS: Final = 50  # as in cronsim
_MAX_STEPS: Final = (60, 24, 31, 12, 7)  # by field
_RANGE_TO_SUNDAY: Final = re.compile(r"\b(MON|TUE|WED|THU|FRI|SAT|[1-6])-SUN\b", re.IGNORECASE)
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
        self._expression, self._zone = _with_sunday_last(expression), zone
        has_wildcard = any(field.startswith("*") for field in expression.split()[:2])
        self._follows_real_time = has_wildcard and zone is not UTC

    def after(self, after_ms: int) -> Iterator[int]:
        start = datetime.fromtimestamp(after_ms // 1_000, self._zone)
        seconds: Iterator[float]
        if self._follows_real_time:
            seconds = self._real_times(start)
        else:
            seconds = map(datetime.timestamp, self._matches(start))
        for second in seconds:
            due_ms = int(second) * 1_000
            # A search that starts in a repeated hour also finds earlier times.
            if due_ms > after_ms:
                after_ms = due_ms
                yield due_ms

    def _matches(self, start: datetime) -> Iterator[datetime]:
        try:
            return CronSim(self._expression, start)
        except CronSimError as error:
            raise CronError(f"cron expression {self._expression!r}: {error}", "cron") from None

    def _real_times(self, start: datetime) -> Iterator[float]:
        """Yield each moment at which the local clock shows a matching time. cronsim gets no zone
        here, because it loses times if a clock change is not one whole hour on the hour."""
        repeat_s = start.replace(fold=1).timestamp() - start.timestamp()
        second_pass: deque[float] = deque()
        year = start.year  # of the latest real match
        for local in self._matches(start.replace(tzinfo=None) - timedelta(seconds=repeat_s)):
            first = local.replace(tzinfo=self._zone, fold=0).timestamp()
            second = local.replace(tzinfo=self._zone, fold=1).timestamp()
            if first > second:  # the clock skips this time
                if local.year > year + _SEARCH_YEARS:
                    break
                continue
            year = local.year
            while second_pass and second_pass[0] < first:
                yield second_pass.popleft()
            yield first
            if second > first:
                second_pass.append(second)
        yield from second_pass

    def count(self, after_ms: int, until_ms: int, effort: int) -> Counted:
        times, last_ms = 0, after_ms
        for due_ms in self.after(after_ms) if until_ms > after_ms else ():
            if due_ms > until_ms:
                break
            if times == effort:
                return Counted(times, last_ms, True)
            times, last_ms = times + 1, due_ms
        return Counted(times, last_ms, False)


class Spliced:
    """The due times of one calendar up to and including `end_ms`, and then those of another."""

    def __init__(self, first: Calendar, end_ms: int, second: Calendar) -> None:
        self._first, self._end_ms, self._second = first, end_ms, second

    def after(self, after_ms: int) -> Iterator[int]:
        """See `Calendar`."""
        yield from takewhile(lambda due_ms: due_ms <= self._end_ms, self._first.after(after_ms))
        yield from self._second.after(max(after_ms, self._end_ms))

    def count(self, after_ms: int, until_ms: int, effort: int) -> Counted:
        """See `Calendar`."""
        first = self._first.count(after_ms, min(until_ms, self._end_ms), effort)
        if first.more:
            return first
        left = max(0, effort - first.times)
        second = self._second.count(max(after_ms, self._end_ms), until_ms, left)
        last_ms = second.last_ms if second.times else first.last_ms
        return Counted(first.times + second.times, last_ms, second.more)


def normal_form(cron: str, time_zone: str, every_ms: int) -> object:
    """Return a value that is equal for different spellings of a valid timing."""
    if every_ms:
        return every_ms
    expression = _with_sunday_last(_expanded(cron))
    parsed, zone = CronSim(expression, _PROBE), zone_of(time_zone)
    minutes = sorted(60 * hour + minute for hour in parsed.hours for minute in parsed.minutes)
    weekdays = {0 if day == 7 else day for day in parsed.weekdays}
    is_full = (parsed.days >= set(range(1, 32)), weekdays >= set(range(7)))
    is_daily = all(is_full) if parsed.day_and else any(is_full)
    days = None if is_daily else (parsed.days, weekdays, parsed.day_and)
    offset = zone.utcoffset(None)  # None unless it is constant
    if offset is None:
        rules = resources.files(tzdata).joinpath("zoneinfo", *time_zone.split("/")).read_bytes()
        has_wildcard = any(field.startswith("*") for field in expression.split()[:2])
        return minutes, days, parsed.months, rules, has_wildcard
    step = _DAY_MINUTES // len(minutes)
    is_even = minutes == list(range(0, _DAY_MINUTES, step))
    if is_even and is_daily and len(parsed.months) == 12 and not offset:
        return step * 60_000
    return minutes, days, parsed.months, offset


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
    _check_steps(cron, fields)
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
def _load_zone(name: str) -> zoneinfo.ZoneInfo:
    with resources.files(tzdata).joinpath("zoneinfo", *name.split("/")).open("rb") as file:
        return zoneinfo.ZoneInfo.from_file(file, name)


def _unknown_zone(name: str) -> CronError:
    names = sorted(_zone_names())
    position = 1 + max(sum(takewhile(bool, map(eq, name, one, strict=False))) for one in names)
    spellings = {one.lower().rpartition("/")[2]: one for one in names}
    city = name.lower().replace(" ", "_").rpartition("/")[2]
    near = difflib.get_close_matches(city, spellings, 1, 0.75)
    hint = f"did you mean {spellings[near[0]]!r}?" if near else "use a name like 'Europe/Berlin'"
    message = f"unknown time zone {name!r} at position {position}: {hint}"
    return CronError(message, "time_zone", position)


def _expanded(cron: str) -> str:
    return _ALIASES.get(cron.strip().lower(), cron)


def _with_sunday_last(text: str) -> str:
    """cronsim reads SUN as 0, which would make SAT-SUN a descending range."""
    return _RANGE_TO_SUNDAY.sub(r"\1-7", text)


def _invalid(cron: str, position: int, why: str) -> CronError:
    message = f"invalid cron expression {cron!r} at position {position}: {why}"
    return CronError(message, "cron", position)


def _check_fields(cron: str, fields: list[re.Match[str]]) -> None:
    if fields and fields[0][0].startswith("@"):
        raise _invalid(cron, fields[0].start() + 1, f"the aliases are {', '.join(_ALIASES)}")
    if fields and fields[0][0].upper().startswith(("TZ=", "CRON_TZ=")):
        raise _invalid(cron, fields[0].start() + 1, "give the time zone separately, in tz or --tz")
    why = f"expected 5 fields ({', '.join(name for name, _ in _FIELDS)}), found {len(fields)}"
    if len(fields) < len(_FIELDS):
        raise _invalid(cron, len(cron) + 1, why)
    if len(fields) > len(_FIELDS):
        raise _invalid(cron, fields[5].start() + 1, f"{why}; for seconds, use an interval")


def _terms(fields: list[re.Match[str]]) -> Iterator[tuple[int, int, str]]:
    """Yield each item of each field's list, after the index of the field and its position."""
    for index, field in enumerate(fields):
        position = field.start() + 1
        for term in field[0].split(","):
            yield index, position, term
            position += len(term) + 1


def _check_terms(cron: str, fields: list[re.Match[str]]) -> None:
    """cronsim names only the field that is wrong, so each term is tried by itself."""
    for index, position, term in _terms(fields):
        alone = " ".join(term if at == index else "*" for at in range(len(_FIELDS)))
        try:
            CronSim(_with_sunday_last(alone), _PROBE)
        except CronSimError:
            name, allowed = _FIELDS[index]
            forms = f"{allowed}, *, an ascending range a-b or a step */n"
            raise _invalid(cron, position, f"{term!r} is not a valid {name}: use {forms}") from None


def _check_steps(cron: str, fields: list[re.Match[str]]) -> None:
    """Refuse a step such as */90 for minutes, which would fire every 60. The terms are valid."""
    for index, position, term in _terms(fields):
        step, most = int(term.partition("/")[2] or 1), _MAX_STEPS[index]
        if step > most:
            why = f"a step of the {_FIELDS[index][0]} cannot exceed {most}: use an interval"
            raise _invalid(cron, position, why)
