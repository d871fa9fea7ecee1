"""The cluster's quotas on memory and on disk, and the commands that they refuse.

All nodes compute the same usage: `state_size` for memory, and the size of its references for disk.
A limit is a setting of the cluster, or is derived from this machine. Only the leader compares the
two, before it proposes a command: what is in the log is applied, whatever its size.

At a limit the alarm is raised, and new work is refused until a tenth of the limit is free again.
Work that is already under way continues in a reserve above the limit. Commands that end work or
free space are never refused. The alarm waits for the eviction of extended runs
(`coord.node.runtime.evictor`), as long as the reserve lasts.

During an alarm, a cluster with several users still admits each user's share of further data, so
that the user who filled it does not stop the others.

The inputs of steps do not count. They have an allowance beside each limit, and are dropped when
that is used up or an alarm is raised."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable, Collection
from enum import StrEnum
from pathlib import Path
from typing import Final

from coord.common.records import NamedTuple
from coord.core.auth.state import auth_tables
from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.base.refusal import Reason, Rejected
from coord.core.batch import Command
from coord.core.cluster.state import disk_quota_bytes, quota_bytes
from coord.core.domains import REGISTRY, state_size
from coord.core.growth import Growth
from coord.core.state import State
from coord.core.tasks.extensions import DISK, MEMORY
from coord.replication.port import Member

MIN_RESERVE_BYTES: Final = 64 * 1024 * 1024
# A node that receives a snapshot holds two states for a while, and the log needs room too.
_SHARE_OF_MEMORY: Final = 3
# Of the disk space that values use or could use. The rest is for the log and for snapshots.
_DISK_LIMIT_PERCENT: Final = 75
_DISK_CEILING_PERCENT: Final = 90
_DISK_CLAIMS_PERCENT: Final = 95
_DISK_SHARES_PERCENT: Final = 97
# Of each limit, and in addition to it.
_INPUTS_MEMORY_PERCENT: Final = 10
_INPUTS_DISK_PERCENT: Final = 25
_MEASURE_EVERY_S: Final = 0.05
# No request makes the state grow by more than this, and at most _MAX_UNSEEN requests are accepted
# between two checks of the size.
_LARGEST_STEP_BYTES: Final = 32 * 1024 * 1024
_MAX_UNSEEN: Final = 16
_UNLIMITED: Final = 1 << 62


class Resource(StrEnum):
    """What a quota limits."""

    MEMORY = "memory"
    DISK = "disk"


SCOPES: Final = {Resource.MEMORY: MEMORY, Resource.DISK: DISK}


class Usage(NamedTuple):
    """The use of one resource. New work is refused while `alarm` is set, and work that is under way
    waits from `ceiling_bytes` on. The limit is `automatic` if it is derived from this machine."""

    resource: Resource
    used_bytes: int
    limit_bytes: int
    ceiling_bytes: int
    automatic: bool
    alarm: bool = False

    @property
    def exhausted(self) -> bool:
        """True if the reserve above the limit is used up too."""
        return self.used_bytes >= self.ceiling_bytes


class DiskSpace:
    """The free space of a data directory. The file system answers from counters in memory, so
    measuring does not wait for the disk."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._free_bytes = _UNLIMITED
        self._stale_at = 0.0

    def free_bytes(self) -> int:
        """Return a recent measurement, or the last one if the directory cannot be examined."""
        now = time.monotonic()
        if now >= self._stale_at:
            self._stale_at = now + _MEASURE_EVERY_S
            try:
                self._free_bytes = shutil.disk_usage(self._folder).free
            except OSError:
                return self._free_bytes
        return self._free_bytes


class StateQuota:
    """The quotas as this node enforces them. `memory_bytes` and `free_disk_bytes` are what the
    machine has for all nodes on it; a node without a disk has no `free_disk_bytes`."""

    def __init__(
        self, node_id: str, memory_bytes: int, free_disk_bytes: Callable[[], int] | None = None
    ) -> None:
        self._node_id = node_id
        self._memory_bytes = memory_bytes
        self._free_disk_bytes = free_disk_bytes
        self._alarms: set[Resource] = set()
        self._members: tuple[Member, ...] = ()
        self._nodes_here = 1  # of these members
        self._unseen_left = 0  # requests that cannot reach a limit, whatever they contain
        self._set_bytes = (0, 0)  # the cluster's own limits at the last check
        self._growth: Growth | None = None  # since the alarm was raised
        self._input_allowance = (0, 0)  # in memory and on disk, at the last check

    def usage(self, state: State, members: Collection[Member]) -> tuple[Usage, Usage]:
        """Return the use of memory and of disk, and raise or clear their alarms."""
        now = tuple(members)
        if now != self._members:
            self._members, self._nodes_here = now, _nodes_beside(self._node_id, now)
        memory = self._with_alarm(state, self._memory(state))
        disk = self._with_alarm(state, self._disk(state))
        spare = min(memory.limit_bytes - memory.used_bytes, disk.limit_bytes - disk.used_bytes)
        self._unseen_left = (
            0 if self._alarms else min(max(0, spare) // _LARGEST_STEP_BYTES, _MAX_UNSEEN)
        )
        self._set_bytes = _settings(state)
        self._input_allowance = (
            memory.limit_bytes * _INPUTS_MEMORY_PERCENT // 100,
            disk.limit_bytes * _INPUTS_DISK_PERCENT // 100,
        )
        if self._alarms or self._growth is not None:
            self._track_growth(state, memory)
        return memory, disk

    def on_applied(self, state: State) -> None:
        """Keep the users' shares up to date during an alarm."""
        if self._growth is not None:
            self._growth.update()
            self.usage(state, self._members)

    def check(
        self,
        state: State,
        members: Collection[Member],
        command: Command,
        namespace: str = DEFAULT_NAMESPACE,
        *,
        memory_only: bool = False,
        user: str = "",
    ) -> Rejected | None:
        """Return the refusal of a command for which there is no room, or None. With `memory_only`,
        the command stores no values on disk."""
        spec = REGISTRY.commands[type(command)]
        if spec.grows is None and spec.continues is None:
            return None
        if self._unseen_left and _settings(state) == self._set_bytes:
            self._unseen_left -= 1
            return None
        memory, disk = self.usage(state, members)
        limited = (memory,) if memory_only or spec.grows is None else (memory, disk)
        full = [one for one in limited if one.alarm]
        if not full or (spec.grows is not None and not spec.grows(command)):
            return None
        if spec.exists is not None and spec.exists(state, namespace, command):
            return None
        if spec.continues is not None and spec.continues(state, namespace, command):
            full = [one for one in full if one.exhausted]
        full = [one for one in full if not self._has_share(user, one)]
        return _exceeded(full[0], user if self._growth else "") if full else None

    def admits_inputs(self, state: State, members: Collection[Member]) -> bool:
        """Return whether there is space for more inputs of steps."""
        if not self._unseen_left or _settings(state) != self._set_bytes:
            self.usage(state, members)
        used, (memory, disk) = state.task_tables.input_sizes, self._input_allowance
        return not self._alarms and used.in_memory < memory and used.on_disk < disk

    def holds_claims(self, state: State, user: str = "") -> bool:
        """Return whether no task may start because the disk is about to be full. Results are never
        refused, so a backlog could otherwise fill it, and then no delete could be logged."""
        used = state.ctx.refs.size
        if not used or self._free_disk_bytes is None:
            return False
        usable = used + self._free_disk_bytes() // self._nodes_here
        if used * 100 < usable * _DISK_CLAIMS_PERCENT:
            return False
        return not self._has_share(user, self.usage(state, self._members)[1])

    def spare_disk_bytes(self, state: State, reusable_bytes: int) -> int:
        """Return the space that derived data may still take, or if negative must give up, so that
        it never causes the disk alarm. `reusable_bytes` are free within the value store."""
        if self._free_disk_bytes is None:
            return _UNLIMITED
        free = self._free_disk_bytes() // self._nodes_here + reusable_bytes
        return free - state.ctx.refs.size // 2 - MIN_RESERVE_BYTES

    def _track_growth(self, state: State, memory: Usage) -> None:
        auth = auth_tables(state)
        is_needed = bool(self._alarms) and auth.guarded and len(auth.users) > 1
        if self._growth is not None and not (is_needed and self._growth.state is state):
            self._growth.close()
            self._growth = None
        if is_needed:
            self._growth = self._growth or Growth(state, 0)
            self._growth.max_memory_bytes = memory.limit_bytes // 10

    def _has_share(self, user: str, usage: Usage) -> bool:
        """Return whether a user may add to a full resource. The users divide a tenth of the limit,
        and each may hold a quarter of what is free there. Running work can take a user beyond the
        largest share, a fifth, but that excess does not reduce the shares of others."""
        growth, pool = self._growth, usage.limit_bytes // 10
        if growth is None or not user or usage.used_bytes >= self._end_of_shares(usage):
            return False
        if growth.memory[user] >= growth.max_memory_bytes:  # new records would not be charged
            return False
        held = growth.memory if usage.resource is Resource.MEMORY else growth.disk
        return 4 * held[user] < pool - sum([min(one, pool // 5) for one in held.values()])

    def _end_of_shares(self, usage: Usage) -> int:
        """Return the usage at which the machine itself is in danger."""
        if usage.resource is Resource.MEMORY:
            half = self._memory_bytes // 2 // self._nodes_here
            return max(half, usage.ceiling_bytes + usage.limit_bytes // 10)
        if self._free_disk_bytes is None:
            return _UNLIMITED
        usable = usage.used_bytes + self._free_disk_bytes() // self._nodes_here
        return usable * _DISK_SHARES_PERCENT // 100

    def _memory(self, state: State) -> Usage:
        given = quota_bytes(state.settings)
        limit = given or self._memory_bytes // _SHARE_OF_MEMORY // self._nodes_here
        used = state_size(state) - state.task_tables.input_sizes.in_memory
        return Usage(Resource.MEMORY, used, limit, _with_reserve(limit), not given)

    def _disk(self, state: State) -> Usage:
        """A limit that was set holds only as far as the disk has room for it."""
        used = state.ctx.refs.size - state.task_tables.input_sizes.on_disk
        given = disk_quota_bytes(state.settings)
        limit = ceiling = _UNLIMITED
        if self._free_disk_bytes is not None:
            usable = used + self._free_disk_bytes() // self._nodes_here
            limit = max(1, usable * _DISK_LIMIT_PERCENT // 100)
            ceiling = max(1, usable * _DISK_CEILING_PERCENT // 100)
        if not given or given > limit:
            return Usage(Resource.DISK, used, limit, ceiling, automatic=True)
        return Usage(Resource.DISK, used, given, min(ceiling, _with_reserve(given)), False)

    def _with_alarm(self, state: State, usage: Usage) -> Usage:
        limit, scope = usage.limit_bytes, SCOPES[usage.resource]
        extensions = state.task_tables.extensions
        if usage.resource in self._alarms:
            limit -= limit // 10
        elif scope in extensions.pools or scope in extensions.pressure:
            limit = usage.ceiling_bytes
        if usage.used_bytes < limit:
            self._alarms.discard(usage.resource)
            return usage
        self._alarms.add(usage.resource)
        return usage._replace(alarm=True)


def is_limited(usage: Usage) -> bool:
    """Return whether a resource has a limit. The disk of a node without one has none by default."""
    return usage.limit_bytes < _UNLIMITED


def remedy(usage: Usage) -> str:
    """Return what an operator can do about a resource that is full."""
    if usage.resource is Resource.MEMORY:
        return (
            "delete keys or queues, compact the key history, wait for finished tasks to expire, or "
            "raise the limit with `coord quota set`"
        )
    more = "add disk space" if usage.automatic else "raise the limit with `coord quota set --disk`"
    return f"delete queues or blobs, wait for finished tasks and workflows to expire, or {more}"


def _settings(state: State) -> tuple[int, int]:
    return quota_bytes(state.settings), disk_quota_bytes(state.settings)


def _with_reserve(limit: int) -> int:
    return limit + max(limit // 10, MIN_RESERVE_BYTES)


def _nodes_beside(node_id: str, members: Collection[Member]) -> int:
    """Return the number of members on the host of a node, according to their addresses."""
    own = next((one for one in members if one.node_id == node_id), None)
    if own is None:
        return 1
    return sum(1 for one in members if _host(one) == _host(own))


def _host(member: Member) -> str:
    return (member.peer_address or member.client_address).rpartition(":")[0]


def _exceeded(usage: Usage, user: str) -> Rejected:
    used, limit = usage.used_bytes, usage.limit_bytes
    share = f" and user {user!r} has no share of the reserve left" if user else ""
    return Rejected(
        Reason.QUOTA_EXCEEDED,
        f"the cluster's state uses {used:,} of {limit:,} bytes of {usage.resource}{share}, so "
        f"new data is rejected: {remedy(usage)}",
        (
            ("limit", str(limit)),
            ("resource", usage.resource.value),
            ("scope", "cluster"),
            ("used", str(used)),
        ),
    )
