"""A claim at a simulated node.

The claim goes to the log if there is something to claim, and waits in the claim queue otherwise. If
it returns empty, it waits again, at the front.
"""

from __future__ import annotations

from collections.abc import Callable

from chaos.sim.nodes.scheduler import NodeScheduler, SimOutcome
from coord.core.base.names import in_default
from coord.core.batch import Reply
from coord.core.tasks.commands.claim import Claimed
from coord.node.runtime.claim_queue import Claimant, ClaimQueue, ParkedClaim
from coord.node.runtime.matches import ClaimRequest
from coord.node.runtime.repeats import Repeats, replaced

NOTHING = Claimed(())


class Claiming:
    """One claim. `submit` logs it; `answer` receives the reply or the error."""

    def __init__(
        self,
        claims: ClaimQueue[SimOutcome],
        repeats: Repeats,
        scheduler: NodeScheduler,
        request: ClaimRequest,
        wait_s: float,
        submit: Callable[[Callable[[SimOutcome], None]], None],
        answer: Callable[[Reply | BaseException], None],
    ) -> None:
        self._claims = claims
        self._scheduler = scheduler
        command, session_id = request.command, request.request_id.session_id
        queues = tuple(dict.fromkeys(map(in_default, command.queues)))
        self._claimant = Claimant(session_id, queues, command.max_tasks, request)
        self._until = scheduler.time() + wait_s
        self._submit = submit
        self._respond = answer
        self._repeats, self._request_id = repeats, request.request_id
        self._parked: ParkedClaim[SimOutcome] | None = None
        self._is_over = False

    def begin(self) -> None:
        """Submit the claim if there is something to claim, else let it wait."""
        if self._repeats.enter("", self._request_id, self._replace):
            self._claims.enter(self._claimant)
            self._submit(self._ended)
        elif self._claims.try_enter(self._claimant):
            self._submit(self._ended)
        else:
            self._park(first=False)

    def _replace(self) -> None:
        if self._parked is not None:
            self._claims.give_up(self._parked)
        self._answer(replaced())

    def _answer(self, reply: Reply | BaseException) -> None:
        if not self._is_over:
            self._is_over = True
            self._repeats.leave("", self._request_id, self._replace)
            self._respond(reply)

    def _park(self, *, first: bool) -> None:
        left_s = self._until - self._scheduler.time()
        self._parked = parked = self._claims.park(self._claimant, left_s, first=first)
        parked.turn.add_done_callback(self._turned)

    def _turned(self, turn: SimOutcome) -> None:
        self._parked = None
        if self._is_over:
            return
        error = turn.exception()
        if error is not None:
            self._answer(error)
        elif turn.result() is True:
            self._submit(self._ended)
        else:
            self._answer(turn.result() or NOTHING)

    def _ended(self, outcome: SimOutcome) -> None:
        self._claims.leave(self._claimant)
        if outcome.cancelled() or self._is_over:
            self._repeats.leave("", self._request_id, self._replace)
            return
        error = outcome.exception()
        if error is not None:
            self._answer(error)
        elif outcome.result() == NOTHING:
            self._park(first=True)
        else:
            self._answer(outcome.result())
