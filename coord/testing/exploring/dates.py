"""The date that the user's code sees. It is always that of the cluster."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import datetime, timedelta
from typing import Any, Final
from zoneinfo import ZoneInfo

from coord.testing.cluster import START
from coord.testing.exploring.faults import Kind, Schedule

DAY_MS: Final = 86_400_000


def time_machine_module() -> Any:
    """Return the library. Raises ImportError with the remedy if it is not installed."""
    try:
        import time_machine
    except ImportError as error:
        raise ImportError(
            "explore needs the package time-machine to move the date: run `pip install"
            " 'time-machine>=3'`, or pass without=[\"date\"]"
        ) from error
    return time_machine


def start_of(schedule: Schedule) -> datetime:
    """Return when a run starts. Its `date` fault chooses the time of day instead of moving a clock,
    so dates, timers and cluster time stay consistent."""
    midnight_ms = next((one.form.size for one in schedule if one.form.kind is Kind.DATE), 0)
    return START + timedelta(milliseconds=-midnight_ms % DAY_MS)


@contextmanager
def following(now: Callable[[], datetime]) -> Iterator[Callable[[], None]]:
    """Replace the wall clock of this process, in UTC. Yield the function that updates it."""
    shown = now()
    with time_machine_module().travel(shown.astimezone(ZoneInfo("UTC")), tick=False) as traveller:

        def update() -> None:
            nonlocal shown
            before, shown = shown, now()
            traveller.shift(shown - before)

        yield update
