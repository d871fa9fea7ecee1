"""The quota on the size of the state, and the commands that are refused when it is reached.

All nodes compute the same size (`state_size`). The limit is a setting of the cluster or, if
it is not set, a share of this machine's memory. Only the leader compares the two, before it
proposes a command: what is in the log is applied, whatever its size. If the nodes differ in memory,
the operator must set the limit to what the smallest node can hold.

At the limit, new tasks and keys are refused. Reads, deletes, results, heartbeats, releases and
compactions continue, because they free room or end something. At a tenth above the limit, new
sessions, locks, steps and effects are refused too. The alarm ends when a tenth of the limit is free
again."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from coord.core.base.refusal import Reason, Rejected
from coord.core.batch import Command
from coord.core.cluster.state import quota_bytes
from coord.core.domains import REGISTRY, state_size
from coord.core.state import State
from coord.replication.port import Member

# A node that receives a snapshot holds two states for a while, and the log needs room too.
_SHARE_OF_MEMORY: Final = 3
# No request makes the state grow by more than this, and at most _MAX_UNSEEN requests are accepted
# between two checks of the size.
_LARGEST_STEP_BYTES: Final = 32 * 1024 * 1024
_MAX_UNSEEN: Final = 16


class StateQuota:
    """The quota as this node enforces it. `memory_bytes` is the machine's memory for all nodes on
    it."""

    def __init__(self, node_id: str, memory_bytes: int) -> None:
        self._node_id = node_id
        self._memory_bytes = memory_bytes
        self._alarm = False
        self._members: tuple[Member, ...] = ()
        self._own_share = 0  # bytes, with these members
        self._unseen_left = 0  # requests that cannot reach the limit, whatever they contain
        self._set_bytes = 0  # the cluster's own limit at the last check

    def limit_bytes(self, state: State, members: Collection[Member]) -> tuple[int, bool]:
        """Return the largest allowed size of the state, and whether it is derived from this
        machine's memory."""
        limit = quota_bytes(state.settings)
        if limit:
            return limit, False
        # This is called for every write, and the members hardly ever change.
        now = tuple(members)
        if now != self._members or not self._own_share:
            self._members = now
            self._own_share = self._memory_bytes // _SHARE_OF_MEMORY // self._nodes_here(now)
        return self._own_share, True

    def alarm(self, state: State, members: Collection[Member]) -> bool:
        """Return whether commands that grow the state are refused now."""
        size, limit = state_size(state), self.limit_bytes(state, members)[0]
        self._alarm = size >= (limit - limit // 10 if self._alarm else limit)
        spare = 0 if self._alarm else (limit - size) // _LARGEST_STEP_BYTES
        self._unseen_left = min(spare, _MAX_UNSEEN)
        self._set_bytes = quota_bytes(state.settings)
        return self._alarm

    def check(self, state: State, members: Collection[Member], command: Command) -> Rejected | None:
        """Return the refusal of a command if the state has no room for it, or None."""
        spec = REGISTRY.commands[type(command)]
        if spec.grows is None and not spec.refused_last:
            return None
        if self._unseen_left and quota_bytes(state.settings) == self._set_bytes:
            self._unseen_left -= 1
            return None
        if not self.alarm(state, members) or (spec.grows is not None and not spec.grows(command)):
            return None
        size, limit = state_size(state), self.limit_bytes(state, members)[0]
        if spec.refused_last and size < limit + limit // 10:
            return None
        return _exceeded(size, limit)

    def _nodes_here(self, members: Collection[Member]) -> int:
        """Return the number of members on this host, according to their addresses."""
        own = next((one for one in members if one.node_id == self._node_id), None)
        if own is None:
            return 1
        return sum(1 for one in members if _host(one) == _host(own))


def _host(member: Member) -> str:
    return (member.peer_address or member.client_address).rpartition(":")[0]


def _exceeded(size: int, limit: int) -> Rejected:
    return Rejected(
        Reason.QUOTA_EXCEEDED,
        f"the cluster's state uses {size} of {limit} bytes, so new data is rejected: delete keys "
        "or queues, compact the key history, wait for finished tasks to expire, or raise the "
        "limit with `coord quota set`",
        (("limit", str(limit)), ("scope", "cluster"), ("used", str(size))),
    )
