"""Whether a limit's rate or budget comes from the code or from an operator.

A limit remembers the last few settings that code has declared. A setting is *held* while a
connected worker has it in its code. The one in effect stays as long as it is held, and gives way
only to a worker with a setting that is new. So a deploy takes effect with its first worker, a
rollback when the last newer worker has left, and an old process that restarts changes nothing."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.limits import MAX_DECLARER_QUEUES
from coord.core.base.table import GivenRow, Row
from coord.core.scheduling.limits.rates import default_burst

RATE: Final = "rate"
BUDGET: Final = "budget"
_MAX_SETTINGS: Final = 4

QueuesOf = Callable[[Row], Collection[str]]
"""A function that returns the queues whose workers declare the limit with these numbers."""


class LimitDeclarer(NamedTuple):
    """See coord.v1.LimitDeclarer."""

    queue: str = ""
    is_restart: bool = False


class Setting(NamedTuple):
    """A declared rate or budget. Its `numbers` identify it."""

    numbers: Row
    by: str = ""  # of a budget
    month_offsets: tuple[int, ...] = ()
    is_versioned: bool = False  # it applies while its version is current

    def unchecked(self) -> Setting:
        """Return a budget as it was stored before budgets could be checked."""
        return self._replace(numbers=(*self.numbers[:-1], False))


class Origin(NamedTuple):
    """The last of the `settings` is in effect, unless an operator has overridden it. Only workers
    of the `queues` can hold one, because one of them has had the right to set the limit."""

    settings: tuple[Setting, ...] = ()
    queues: tuple[str, ...] = ()
    is_overridden: bool = False

    def with_queue(self, queue: str) -> Origin:
        """Add the queue of a worker that declares the limit."""
        if not queue or queue in self.queues:
            return self
        return self._replace(queues=(*self.queues, queue)[-MAX_DECLARER_QUEUES:])

    def with_setting(self, setting: Setting) -> Origin:
        """Put a setting into effect."""
        others = [one for one in self.settings if one.numbers != setting.numbers]
        return self._replace(settings=(*others, setting)[-_MAX_SETTINGS:])

    def accepts(self, setting: Setting, queues_of: QueuesOf, *, is_worker: bool) -> bool:
        """Return whether a declaration replaces the setting that is in effect."""
        if not self.settings or not self._is_held(self.settings[-1], queues_of):
            return True
        return is_worker and setting.numbers not in [one.numbers for one in self.settings]

    def fallback(self, queues_of: QueuesOf) -> Setting | None:
        """Return the newest setting that is held, if the one in effect is not."""
        for one in reversed(self.settings):
            if one is self.settings[-1] and self._is_held(one, queues_of):
                return None
            if not one.is_versioned and self._is_held(one, queues_of):
                return one
        return None

    def _is_held(self, setting: Setting, queues_of: QueuesOf) -> bool:
        held = queues_of(setting.numbers)
        return True in [queue in held for queue in self.queues]


def rate_numbers(count: int, period_ms: int, burst: int) -> Row:
    """Return the `Setting.numbers` of a rate."""
    return (RATE, count, period_ms, burst or default_burst(count, max(period_ms, 1)))


def budget_numbers(
    amount: int, period_ms: int, monthly: bool, time_zone: str, hard: bool, checked: bool
) -> Row:
    """Return the `Setting.numbers` of a budget."""
    return (BUDGET, amount, period_ms, monthly, time_zone, hard, checked and not hard)


def origin_row(origin: Origin) -> Row:
    """Return an origin as a part of a row."""
    return (tuple([tuple(one) for one in origin.settings]), *origin[1:])


def origin_in(row: GivenRow) -> Origin:
    """Decode `origin_row`."""
    return Origin(tuple([setting_in(one) for one in row[0]]), tuple(row[1]), row[2])


def setting_in(row: GivenRow) -> Setting:
    """Return a setting that was converted to a plain tuple or list."""
    return Setting(tuple(row[0]), row[1], tuple(row[2]), row[3])
