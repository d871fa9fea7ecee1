"""The counts of what waits for a person, as one caller may see them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Final

from coord.core.base.access import ALL_NAMES, SOME_NAME, Span, Thing, Verb, beginning_with
from coord.core.base.context import Caller
from coord.core.base.names import Name, end_of
from coord.core.state import State
from coord.core.tasks.parking import parked_in
from coord.core.tasks.questions import Questions
from coord.core.topics.records import TOPIC_PREFIX
from coord.core.topics.state import topic_tables
from coord.core.workflows.state.records import WorkflowState
from coord.core.workflows.state.tables import flow_tables
from coord.node.rpc.call import Call, Method, read_method
from coord.node.rpc.needs import ANYBODY, reads
from coord.node.rpc.services.context import Backend
from coord.pb import activity_pb2 as pb

_OWNERS_AT_ONCE: Final = 200  # between two turns of the event loop
_QUESTIONS: Final[dict[Thing, Callable[[State], Questions]]] = {
    Thing.QUEUE: lambda state: state.task_tables.questions,
    Thing.WORKFLOW: lambda state: flow_tables(state).questions,
}


class AttentionService:
    """coord.v1.Activity/CountAttention."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        yield read_method("/coord.v1.Activity/CountAttention", self.count, ANYBODY)

    async def count(self, call: Call) -> bytes:
        """Return each count whose list the caller may read. A caller without any is denied."""
        call.parse(pb.CountAttentionRequest)
        state, namespace = await self._backend.read(call), call.namespace
        caller, counts = self._backend.rules.caller(call), pb.CountAttentionResponse()

        def may_read(thing: Thing, span: Span) -> bool:
            return caller is None or caller.covers(Verb.READ, thing, namespace, span)

        if may_read(Thing.QUEUE, ALL_NAMES):
            counts.parked_tasks = parked_in(state.task_tables, namespace)
        if may_read(Thing.WORKFLOW, ALL_NAMES):
            in_state = flow_tables(state).attributes.count_in_state
            counts.failed_workflows = in_state((namespace, ""), WorkflowState.FAILED)
            counts.timed_out_workflows = in_state((namespace, ""), WorkflowState.TIMED_OUT)
        if may_read(Thing.TOPIC, beginning_with(TOPIC_PREFIX)):
            held = topic_tables(state).held
            counts.held_mailboxes = held.rank(end_of(namespace)) - held.rank((namespace, ""))
        for thing, questions in _QUESTIONS.items():
            if caller is None or may_read(thing, ALL_NAMES):
                state = self._backend.state
                counts.pending_decisions += questions(state).count((namespace, ""), state.now_ms)
            elif may_read(thing, SOME_NAME):
                counts.pending_decisions += await self._readable(caller, thing, namespace)
        if not counts.ListFields():
            self._backend.rules.check(call, reads(Thing.QUEUE), call)  # this raises the denial
        return self._backend.show(counts)

    async def _readable(self, caller: Caller, thing: Thing, namespace: str) -> int:
        """Add up the pending questions of the queues or definitions that a caller may read."""
        owner: Name = (namespace, "")
        total = 0
        while True:
            state = self._backend.state
            questions = _QUESTIONS[thing](state)
            for _ in range(_OWNERS_AT_ONCE):
                if (following := questions.owner_after(owner)) is None:
                    return total
                owner = following
                if caller.may(Verb.READ, thing, owner):
                    total += questions.count(owner, state.now_ms)
            await asyncio.sleep(0)
