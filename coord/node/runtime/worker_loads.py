"""The load that workers report with their session renewals. Only the leader's memory has it."""

from __future__ import annotations

from collections import Counter, OrderedDict
from collections.abc import Iterable
from typing import Final

from coord.pb.session_pb2 import WorkerLoad

_CAUSES: Final = {"cpu": "CPU", "memory": "memory", "loop_lag": "event-loop lag"}
_MAX_REPORTS: Final = 20_000


class WorkerLoads:
    """The latest report of each session. Times are cluster time."""

    def __init__(self) -> None:
        # With their expiry times, oldest first. They are bytes because a parsed message would keep
        # its whole request alive.
        self._reports: OrderedDict[int, tuple[bytes, int]] = OrderedDict()

    def store(self, session_id: int, load: WorkerLoad, now_ms: int, ttl_ms: int) -> None:
        """Keep a report for `ttl_ms`, and evict the oldest one if it has expired."""
        load.DiscardUnknownFields()
        if load.limited_by not in _CAUSES:
            load.limited_by = ""
        reports = self._reports
        reports[session_id] = load.SerializeToString(), now_ms + ttl_ms
        reports.move_to_end(session_id)
        if len(reports) > _MAX_REPORTS or next(iter(reports.values()))[1] < now_ms:
            reports.popitem(last=False)

    def get(self, session_id: int, now_ms: int) -> WorkerLoad | None:
        """Return a worker's report, unless it has none or it has expired."""
        found = self._reports.get(session_id)
        return None if found is None or found[1] < now_ms else WorkerLoad.FromString(found[0])

    def automatic_slots(self, session_ids: Iterable[int], now_ms: int) -> int:
        """Return the slots that these workers have chosen for themselves."""
        return sum(load.slots for one in session_ids if (load := self.get(one, now_ms)))

    def causes(self, session_ids: Iterable[int], now_ms: int) -> Counter[str]:
        """Count those of these workers that are at capacity, by the cause in words."""
        loads = (self.get(one, now_ms) for one in session_ids)
        return Counter(_CAUSES[load.limited_by] for load in loads if load and load.limited_by)
