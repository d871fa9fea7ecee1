"""The proposal of matches: see `coord.core.tasks.commands.match`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from coord.common.records import NamedTuple
from coord.core.base.access import ANONYMOUS, Principal
from coord.core.base.names import Name
from coord.core.base.request import RequestId
from coord.core.domains import cost_us
from coord.core.state import State
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.match import MatchTasks, WaitingClaim
from coord.node.codec.tasks.commands import TaskKind, match_request
from coord.node.runtime.claim_queue import Claimant
from coord.node.runtime.errors import CallError
from coord.node.runtime.proposer import Proposer
from coord.node.runtime.scheduler import Outcome
from coord.replication.port import ReplicationError


class ClaimRequest(NamedTuple):
    """The `Claimant.request` of a claim: its identity, its request as it came, and the caller."""

    request_id: RequestId
    command: ClaimTasks
    raw: bytes
    principal: Principal = ANONYMOUS


class Matches:
    """Proposes matches. A call is a `coord.node.runtime.claim_queue.Match`."""

    def __init__(self, proposer: Proposer[Any], state: Callable[[], State]) -> None:
        self._proposer = proposer
        self._state = state

    def __call__(self, queue: Name, claims: Sequence[Claimant]) -> Outcome[Any] | None:
        requests: list[ClaimRequest] = [one.request for one in claims]
        waiting = [WaitingClaim(one.request_id, one.command, one.principal) for one in requests]
        command = MatchTasks(queue[1], tuple(waiting))
        callers = [(one.request_id, one.raw, one.principal) for one in requests]
        raw = match_request(queue[1], callers)
        cost = cost_us(self._state(), command, len(raw), namespace=queue[0])
        try:
            outcome: Outcome[Any] = self._proposer.submit(
                TaskKind.MATCH_TASKS, raw, command, namespace=queue[0], cost_us=cost
            )
        except CallError, ReplicationError:
            return None
        return outcome
