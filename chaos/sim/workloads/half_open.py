"""Workers whose connections break without their node noticing, in the profile `half-open`.

Such a worker repeats its waiting claim without a wait, to learn whether it has brought tasks. If
the answer is no, the first call must not take a task later: its lease would expire unused."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from chaos.sim.invariants import Violation
from chaos.sim.nodes.service import Done, Outcome, Service
from chaos.sim.workloads.clients import SimClient, _Call
from coord.core.tasks.commands.claim import Claimed
from coord.node.codec.envelope import EnvelopeItem

_CLAIMS: Final = 0.7  # share of the operations of a client that has no task
_RECONNECT_S: Final = 0.005  # longer than a request travels


class HalfOpenClient(SimClient):
    """See the module."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._call: _Call | None = None
        self._has_reconnected = False  # during this call
        self._answers: dict[tuple[int, int], set[bool]] = {}  # whether a claim has brought tasks

    def break_connection(self) -> None:
        """Ignore the response to a claim that is under way, and repeat the claim."""
        call = self._call
        if call is None or call.over or call.f != "claim" or self._has_reconnected:
            return
        call.attempt += 1
        call.uncertain = self._has_reconnected = True
        self._clock.after(_RECONNECT_S, lambda: None if call.over else self._attempt(call))

    def _next(self) -> None:
        self._has_reconnected = False
        if self.stopped or not self._session or self._rng.random() >= _CLAIMS:
            super()._next()
        else:
            (self._complete if self._tasks else self._claim)()

    def _attempt(self, call: _Call) -> None:
        self._call = call
        super()._attempt(call)

    def _finish(self, call: _Call, reply: Any) -> None:
        if isinstance(reply, Claimed) and not reply.tasks:
            self._note((self._session, self._sequence), has_tasks=False)
        super()._finish(call, reply)

    def _claiming(self, item: EnvelopeItem, wait_s: float) -> Callable[[Service, Done], None]:
        request, owner = (item.session_id, item.sequence), str(self.number)

        def claim(service: Service, done: Done) -> None:
            def answered(outcome: Outcome) -> None:
                if isinstance(outcome.reply, Claimed) and outcome.reply.tasks:
                    self._note(request, has_tasks=True)
                done(outcome)

            def looked(outcome: Outcome) -> None:
                if outcome.kind != "ok":
                    done(outcome)
                elif outcome.reply:
                    service.write(item, answered, owner=owner)
                else:
                    service.claim(item, left_s, answered, owner=owner)

            # As a real node does, look for the reply to an earlier call first.
            left_s = 0.0 if self._has_reconnected or self._sequence != item.sequence else wait_s
            service.read(lambda state: request in state.replies, looked)

        return claim

    def _note(self, request: tuple[int, int], *, has_tasks: bool) -> None:
        answers = self._answers.setdefault(request, set())
        answers.add(has_tasks)
        if len(answers) > 1:
            raise Violation(
                f"claim {request} took a task on a dead connection, although client {self.number} "
                "was told that it had brought none"
            )
