"""Due times from cron expressions, around daylight saving and for bad input."""

from __future__ import annotations

from datetime import datetime
from itertools import islice

import pytest

from coord.common.cron import CronError, calendar_of, check_cron, zone_of

BERLIN = "Europe/Berlin"


def ms(text: str) -> int:
    return int(datetime.fromisoformat(text).timestamp() * 1_000)


def local_times(cron: str, zone: str, after: str, count: int) -> list[str]:
    times = islice(calendar_of(cron, zone, 0).after(ms(after)), count)
    return [f"{datetime.fromtimestamp(one / 1_000, zone_of(zone)):%d %H:%M%z}" for one in times]


@pytest.mark.parametrize(
    ("cron", "after", "expected"),
    [
        # 02:00 to 03:00 is skipped on 31 March 2030.
        ("30 2 * * *", "2030-03-30T12:00Z", ["31 03:00+0200", "01 02:30+0200"]),
        ("0,30 2,3 * * *", "2030-03-30T12:00Z", ["31 03:00+0200", "31 03:30+0200"]),
        ("30 * * * *", "2030-03-31T00:00Z", ["31 01:30+0100", "31 03:30+0200"]),
        # 02:00 to 03:00 is repeated on 27 October 2030.
        ("30 2 * * *", "2030-10-26T12:00Z", ["27 02:30+0200", "28 02:30+0100"]),
        ("30 2 * * *", "2030-10-27T02:10+01:00", ["28 02:30+0100"]),
        ("30 * * * *", "2030-10-27T00:00Z", ["27 02:30+0200", "27 02:30+0100", "27 03:30+0100"]),
        ("* 2 27 10 *", "2030-10-27T02:58+02:00", ["27 02:59+0200", "27 02:00+0100"]),
        ("0 9 * * sat-Sun", "2030-01-01T12:00Z", ["05 09:00+0100", "06 09:00+0100"]),
        ("0 9 * * SUN-SUN", "2030-01-01T12:00Z", ["06 09:00+0100", "13 09:00+0100"]),
        ("@DAILY", "2030-01-01T12:00Z", ["02 00:00+0100"]),
    ],
)
def test_skipped_and_repeated_hours(cron, after, expected):
    assert local_times(cron, BERLIN, after, len(expected)) == expected


@pytest.mark.parametrize(
    ("zone", "start"),
    [
        (BERLIN, "2030-03-30T12:00Z"),
        (BERLIN, "2030-10-26T12:00Z"),
        ("America/Havana", "2030-03-09T17:00Z"),  # midnight is skipped
        ("America/Havana", "2030-11-02T17:00Z"),  # and repeated
        ("Australia/Lord_Howe", "2030-04-06T03:00Z"),  # half an hour is repeated
    ],
)
@pytest.mark.parametrize("cron", ["0,45 0-3 * * *", "15 * * * *"])
def test_a_leader_that_takes_over_at_any_moment_finds_the_same_times(zone, start, cron):
    calendar = calendar_of(cron, zone, 0)
    times = list(islice(calendar.after(ms(start)), 30))
    assert times == sorted(set(times))
    for now_ms in range(ms(start) + 9 * 3_600_000, ms(start) + 16 * 3_600_000, 900_000):
        assert next(calendar.after(now_ms)) == next(one for one in times if one > now_ms)


@pytest.mark.parametrize(
    ("zone", "start"),
    [
        ("Australia/Lord_Howe", "2030-10-05T12:00Z"),  # half an hour is skipped
        ("Australia/Lord_Howe", "2030-04-06T12:00Z"),  # and repeated
        ("Pacific/Chatham", "2030-09-28T10:00Z"),  # the clocks change at 02:45
        ("Antarctica/Troll", "2030-10-26T20:00Z"),  # two hours are repeated
        ("America/Havana", "2030-03-10T00:00Z"),  # midnight is skipped
    ],
)
@pytest.mark.parametrize("hours", [(0, 3, 6), (1, 2)], ids=str)
def test_a_wildcard_fires_whenever_the_local_clock_matches(zone, start, hours):
    quarters = range(ms(start) + 900_000, ms(start) + 12 * 3_600_000, 900_000)
    tz = zone_of(zone)
    expected = [one for one in quarters if datetime.fromtimestamp(one / 1_000, tz).hour in hours]
    calendar = calendar_of(f"*/15 {','.join(map(str, hours))} * * *", zone, 0)
    assert list(islice(calendar.after(ms(start)), len(expected))) == expected
    assert [next(calendar.after(one)) for one in expected[:-1]] == expected[1:]


@pytest.mark.parametrize(
    ("cron", "zone", "field", "position", "words"),
    [
        ("0 25 * * *", "", "cron", 3, "'25' is not a valid hour: use 0-23"),
        ("0  1,2,x * * *", "", "cron", 8, "'x' is not a valid hour"),
        ("*/0 * * * *", "", "cron", 1, "not a valid minute"),
        ("0 0 * * FRI-MON", "", "cron", 9, "not a valid day of week"),
        ("0 0 * * FRI-SUN,8", "", "cron", 17, "not a valid day of week"),
        ("*/90 * * * *", "", "cron", 1, "cannot exceed 60: use an interval"),
        ("0 1,*/36 * * *", "", "cron", 5, "a step of the hour cannot exceed 24"),
        ("CRON_TZ=UTC 0 3 * * *", "", "cron", 1, "give the time zone separately"),
        ("0 0 ? * ²L", "", "cron", 5, "not a valid day of month"),
        ("0 3 * *", "", "cron", 8, "expected 5 fields"),
        ("0 0 3 * * *", "", "cron", 11, "for seconds, use an interval"),
        ("@reboot", "", "cron", 1, "the aliases are @hourly"),
        ("0 0 30 2 *", "", "cron", 0, "never fires"),
        ("0 0 */31 2 MON#5", "", "cron", 0, "never fires"),
        ("*/30 2 * 3 0L", BERLIN, "cron", 0, "never fires"),  # only in the skipped hour
        ("@daily", "Europe/Berlim", "time_zone", 13, "did you mean 'Europe/Berlin'?"),
        ("@daily", "new york", "time_zone", 1, "did you mean 'America/New_York'?"),
        ("@daily", "../zones", "time_zone", 1, "use a name like"),
        ("@daily", "localtime", "time_zone", 1, "unknown time zone"),
    ],
)
def test_a_mistake_is_reported_with_its_position(cron, zone, field, position, words):
    with pytest.raises(CronError) as caught:
        check_cron(cron, zone, ms("2030-01-01T00:00Z"))
    assert (caught.value.field, caught.value.position) == (field, position)
    assert words in str(caught.value)
