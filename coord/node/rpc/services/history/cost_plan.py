"""How the pages of one cost report are divided between the hourly totals and the history.

The totals answer for whole hours after the revision at which they started. The history answers for
the revisions up to that one, and for partial hours at both ends of the period. These parts do not
overlap. The first page fixes them, and the cursor carries them from node to node."""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.request import labels_of
from coord.core.costs.cells import HOUR_MS
from coord.core.costs.queries import epoch_of, kept_since_ms, resolution_ms, start_of
from coord.core.costs.state import RowKey, cost_tables
from coord.core.erasure.state import key_parts, key_text
from coord.core.state import State
from coord.node.runtime import errors
from coord.pb import history_pb2 as pb

_NEVER_MS: Final = 10**17
_SHAPE: Final = (*[int] * 9, str, bytes)


class Part(IntEnum):
    """The parts in the order of their pages."""

    TOTALS = 0
    LAST_HOUR = 1
    BEFORE_TOTALS = 2
    FIRST_HOUR = 3


class Plan(NamedTuple):
    """The report covers `since_ms` to `until_ms`, and the totals `low_ms` to `high_ms` of that. The
    last three fields are the key of the last row of the totals that was read."""

    part: int
    since_ms: int
    low_ms: int
    high_ms: int
    until_ms: int
    start_revision: int
    start_ms: int
    epoch: int
    period: int = 0
    queue: str = ""
    digest: bytes = b""

    def span(self) -> tuple[int, int]:
        """Return the period of the present part."""
        if self.part == Part.LAST_HOUR:
            return self.high_ms, self.until_ms
        if self.part == Part.FIRST_HOUR:
            return self.since_ms, self.low_ms
        return self.low_ms, self.high_ms

    def last_row(self, namespace: str) -> RowKey | None:
        """Return the key after which the totals continue."""
        return (namespace, self.period, self.queue, self.digest) if self.digest else None

    def next_part(self) -> Plan | None:
        """Return the plan at its next part that is not empty."""
        # The clock may have been set back since the last call before the totals.
        has_earlier = self.start_revision and self.low_ms <= self.start_ms + HOUR_MS
        for part in list(Part)[self.part + 1 :]:
            plan = self._replace(part=int(part), period=0, queue="", digest=b"")
            since_ms, until_ms = plan.span()
            if since_ms < until_ms and (has_earlier or part != Part.BEFORE_TOTALS):
                return plan
        return None

    def cursor(self) -> str:
        """Return the plan as text."""
        return key_text(self)


def plan_of(
    state: State, namespace: str, request: pb.GetCostRequest, is_whole: Callable[[int, int], bool]
) -> Plan | None:
    """Return the plan of a request, or None if only the history can answer it. `is_whole` says
    whether the history has all calls of a period."""
    if request.cursor:
        parts = key_parts(request.cursor, _SHAPE)
        if parts is None or parts[0] >= len(Part):
            raise errors.invalid("cursor must be that of the previous page", "cursor")
        return Plan(*parts)
    tables = cost_tables(state)
    is_of_runs = request.task_id or request.workflow_id or request.list_calls
    if not (request.use_totals and tables.active) or is_of_runs or request.before_revision:
        return None
    start = start_of(tables, namespace, request.by, labels_of(dict(request.labels)))
    if start is None or request.interval_ms % HOUR_MS:
        return None
    until_ms = min(request.until_unix_ms or _NEVER_MS, _NEVER_MS)
    since_ms = min(max(request.since_unix_ms, kept_since_ms(state.wall_ms)), until_ms)
    low_ms = min(since_ms + -since_ms % resolution_ms(tables, namespace, since_ms), until_ms)
    if not is_whole(since_ms, low_ms):
        low_ms = since_ms
    high_ms = max(until_ms - until_ms % resolution_ms(tables, namespace, until_ms), low_ms)
    if until_ms == _NEVER_MS or not is_whole(high_ms, until_ms):
        high_ms = until_ms
    bounds = since_ms, low_ms, high_ms, until_ms
    return Plan(int(Part.TOTALS), *bounds, *start, epoch_of(tables, start))
