"""The wait for another complete copy of the run history before a member is removed.

The history is not in the Raft log, so a member may vote long before it has copied all of it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Final, Protocol

from coord.client.cluster_types import ClusterStatus, MemberStatus, NodeDiagnosis
from coord.client.transport.errors import FailedPreconditionError, PermissionDeniedError
from coord.common import clock

_POLL_S: Final = 0.5
_HOPELESS_POLLS: Final = 3  # in a row without a source or a target for the copy
_FORCE: Final = "force the removal (`coord member remove --force`, or `force=True`)"


class _Cluster(Protocol):
    async def status(self) -> ClusterStatus: ...

    async def diagnose(self) -> list[NodeDiagnosis]: ...


async def wait_for_history_copy(
    cluster: _Cluster, leaving: str, wait_ms: int, on_wait: Callable[[str], None] | None = None
) -> None:
    """Return once a member that stays has the whole run history. `on_wait` is given the reason for
    waiting, once. Raises FailedPreconditionError or PermissionDeniedError."""
    deadline, goal, hopeless = clock.now_s() + wait_ms / 1000, 0, 0
    while True:
        try:
            nodes = (await cluster.status()).members
            if len(nodes) == 1 or all(node.id != leaving for node in nodes):
                return  # the cluster refuses the removal, or has begun it
            copying = {one.id: one.history_copy for one in await cluster.diagnose()}
        except PermissionDeniedError as error:
            raise PermissionDeniedError(
                f"{leaving} was not removed, because the run history cannot be checked: "
                f"{error.message}. Use credentials that may read the cluster's status, or {_FORCE}",
                error.reason,
                error.metadata,
            ) from error
        # A node knows what its history lacks only once it has caught up with the log.
        goal = goal or max(one.commit_index for one in nodes)
        lacks = {one.id: _lack(one, goal, copying) for one in nodes if one.id != leaving}
        if not all(lacks.values()):
            return
        why = "; ".join(f"{node_id}: {lack}" for node_id, lack in lacks.items())
        problem = f"no other member has a complete run history ({why})"
        can_copy = leaving in copying and len(copying) > 1
        hopeless = 0 if can_copy else hopeless + 1
        if hopeless >= _HOPELESS_POLLS or clock.now_s() >= deadline:
            down = "the other members" if leaving in copying else leaving
            remedy = "Try again to keep waiting" if can_copy else f"Start {down} again"
            raise FailedPreconditionError(
                f"{leaving} was not removed: {problem}. {remedy}, or {_FORCE} to lose the runs "
                f"that only {leaving} has",
                "HISTORY_NOT_COPIED",
            )
        if on_wait is not None:
            on_wait(f"waiting to remove {leaving}: {problem}")
            on_wait = None
        await asyncio.sleep(_POLL_S)


def _lack(node: MemberStatus, goal: int, copying: Mapping[str, str]) -> str:
    """Return why the run history of a node may be incomplete, or ""."""
    if not node.reachable or node.id not in copying:
        return "not reachable"
    return "catching up with the log" if node.applied_index < goal else copying[node.id]
