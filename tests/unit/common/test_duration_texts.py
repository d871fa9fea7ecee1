"""The duration parser that commands and the dashboard share, and the backoff."""

import pytest

from coord.common.durations import backoff, parse_ms, period_text


@pytest.mark.parametrize(
    ("text", "ms"),
    [("500ms", 500), ("5min", 300_000), (" 5 M ", 300_000), ("1.001s", 1_001), ("h", 3_600_000)],
)
def test_a_duration_is_read_and_written_exactly(text, ms):
    assert parse_ms(text) == parse_ms(period_text(ms)) == ms


@pytest.mark.parametrize("text", ["", "5", "0s", "-1s", "0.5ms", ".5s", "1y", "9" * 12 + "d"])
def test_other_text_is_no_duration(text):
    assert parse_ms(text) is None


def test_a_pause_doubles_up_to_its_limit():
    assert [backoff(0.5, 3, times) for times in (0, 1, 2, 3, 10**9)] == [0.5, 1, 2, 3, 3]
