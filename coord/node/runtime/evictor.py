"""Has extended keys and runs evicted before the cluster's memory or disk quota is reached."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final

from coord.core.base.request import Event
from coord.core.extensions.domain import EvictRuns
from coord.core.state import State
from coord.core.tasks.extensions import Extensions
from coord.node.codec.cluster import ClusterKind
from coord.node.runtime.errors import CallError
from coord.node.runtime.parts import Leadership, Part
from coord.node.runtime.proposer import Proposer
from coord.node.runtime.scheduler import Outcome
from coord.node.runtime.state_quota import SCOPES, StateQuota, Usage
from coord.pb.cluster_pb2 import EvictRunsRequest
from coord.replication.port import ReplicationError

# Both are below the 80% at which `coord doctor` and the alerts warn. The gap makes commands rare.
_START_PERCENT: Final = 78
_TARGET_PERCENT: Final = 75


class Evictor(Part):
    """On the leader, compares the usage with the quotas after each log entry."""

    def __init__(
        self,
        state: Callable[[], State],
        quota: StateQuota,
        leadership: Leadership,
        proposer: Proposer[Any],
    ) -> None:
        self._state = state
        self._quota = quota
        self._leadership = leadership
        self._proposer = proposer
        self._is_proposing = False

    def on_applied(self, events: Iterable[Event]) -> None:
        state = self._state()
        extensions = state.task_tables.extensions
        if not extensions.pools or self._is_proposing or not self._leadership.is_leader:
            return
        memory, disk = self._quota.usage(state, self._leadership.members.values())
        command = EvictRuns(_excess(extensions, memory), _excess(extensions, disk))
        if command.memory_bytes or command.disk_bytes:
            self._propose(command)

    def _propose(self, command: EvictRuns) -> None:
        request = EvictRunsRequest(memory_bytes=command.memory_bytes, disk_bytes=command.disk_bytes)
        try:
            outcome = self._proposer.submit(
                ClusterKind.EVICT_RUNS, request.SerializeToString(), command
            )
        except CallError, ReplicationError:
            return  # the next entry tries again
        self._is_proposing = True
        outcome.add_done_callback(self._ended)

    def _ended(self, outcome: Outcome[Any]) -> None:
        self._is_proposing = False
        if not outcome.cancelled():
            outcome.exception()  # marks a failure as handled; the next entry tries again


def _excess(extensions: Extensions, usage: Usage) -> int:
    """Return the bytes to free, or 0 if there is no need, no way, or an eviction in progress."""
    scope = SCOPES[usage.resource]
    is_tight = usage.used_bytes * 100 > usage.limit_bytes * _START_PERCENT
    if not is_tight or scope not in extensions.pools or scope in extensions.pressure:
        return 0
    return usage.used_bytes - usage.limit_bytes * _TARGET_PERCENT // 100
