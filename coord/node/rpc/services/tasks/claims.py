"""Claim, which waits: nothing is logged until there is something to hand out.

A claim goes to the log when the applied state has a ready task for it; otherwise it parks in the
claim queue. One that comes back empty (another was quicker) parks again, in front.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from coord.core.base.refusal import session_not_found, session_required
from coord.core.base.request import RequestId
from coord.core.base.values import size_of
from coord.core.batch import Reply
from coord.core.tasks.commands.claim import Claimed, ClaimTasks, HandedOut
from coord.core.tasks.records import serial_of
from coord.node.codec.errors import UnreadableValueError
from coord.node.codec.lookup import StateLookup
from coord.node.codec.tasks.commands import ClaimResponse, TaskKind
from coord.node.codec.workflows.inputs import lost_input_error
from coord.node.rpc.call import Call
from coord.node.rpc.services.context import Backend, accepted
from coord.node.rpc.services.tasks.withholding import Withholding
from coord.node.rpc.status import refusal
from coord.node.rpc.value_reads import ValueReader
from coord.node.runtime.claim_queue import Claimant
from coord.node.runtime.errors import CallError
from coord.node.runtime.matches import ClaimRequest
from coord.node.runtime.parking import park
from coord.node.runtime.slices import TurnBudget
from coord.pb import task_pb2 as pb
from coord.replication.port import ReplicationError

KIND = TaskKind.CLAIM_TASKS
# gRPC clients take 4 MiB by default; one task (payload and checkpoint) always fits.
MAX_RESPONSE_BYTES = 3 * 1024 * 1024
MAX_READ_A_TURN = 2_000  # results that tasks of workflows work on, some 4 ms
UNREADABLE_DELAY_MS = 5_000
_FULL_DISK_S = 1.0  # between two looks at the free space

_Unreadable = dict[HandedOut, UnreadableValueError]


class Claiming:
    """The Claim method."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._reading = TurnBudget(MAX_READ_A_TURN)
        self._withholding = Withholding()
        self._caught_up_term: int | None = None  # the last one in which a read barrier has passed

    async def claim(self, call: Call) -> bytes:
        """Tasks under a lease, or none when the time is over."""
        backend = self._backend
        command, request_id = backend.decode(KIND, call, keep=True)
        assert isinstance(command, ClaimTasks)
        if request_id is None or not request_id.session_id:
            raise refusal(session_required("claiming"))
        backend.authorize(call, command)
        asked = call.parse(pb.ClaimRequest)
        with backend.parked(call):
            async with backend.until_repeated(call, request_id) as is_repeat:
                reply = await self._claim(call, command, request_id, is_repeat)
            if not reply.tasks:
                return backend.respond(call, KIND, command, reply)
            reply = await self._readable(call, request_id, reply, asked)
            return await self._respond(call, request_id, reply)

    async def _claim(
        self, call: Call, command: ClaimTasks, request_id: RequestId, is_repeat: bool
    ) -> Claimed:
        backend, loop = self._backend, asyncio.get_running_loop()
        asked = call.parse(pb.ClaimRequest)
        until = backend.wait_until(call, asked.wait_ms)
        quota, user = backend.quota, call.caller.user
        while quota.holds_claims(backend.state, user) and not backend.is_repeat(request_id):
            if loop.time() >= until or not backend.leadership.is_leader:
                return Claimed(())
            await asyncio.sleep(min(_FULL_DISK_S, until - loop.time()))
        namespace = call.namespace
        queues = tuple(dict.fromkeys([(namespace, name) for name in command.queues]))
        request = ClaimRequest(request_id, command, call.raw, call.principal)
        claimant = Claimant(request_id.session_id, queues, command.max_tasks, request)
        if is_repeat:
            backend.claim_queue.enter(claimant)
        turn: bool | Reply = is_repeat or backend.claim_queue.try_enter(claimant)
        if not turn and not (asked.wait_ms and self._may_park_directly(call, request_id)):
            turn = await self._look_closer(call, claimant, request_id.sequence)
        in_front = False
        while True:
            turn = turn or await park(
                backend.claim_queue, claimant, until - loop.time(), first=in_front
            )
            if not turn:
                more_ms = 0 if call.prolong is None else call.prolong(loop.time())
                if more_ms <= 0 or not backend.leadership.is_leader:
                    return Claimed(())
                backend.authorize(call, command)
                until, in_front = backend.wait_until(call, more_ms), False
                continue
            if isinstance(turn, bool):
                turn = await self._propose(call, command, request_id, claimant)
            reply = accepted(turn)
            assert isinstance(reply, Claimed)
            if reply.tasks:
                return reply
            turn, in_front = False, True

    async def _propose(
        self, call: Call, command: ClaimTasks, request_id: RequestId, claimant: Claimant
    ) -> Reply:
        """Log a claim that was let through."""
        try:
            return await self._backend.submit(KIND, call, command, request_id)
        finally:
            self._backend.claim_queue.leave(claimant)

    def _may_park_directly(self, call: Call, request_id: RequestId) -> bool:
        """Return whether a waiting claim needs no read barrier.

        A work stream on this node repeats an empty claim instead of reporting it, so a stale state
        cannot mislead its worker. Replies from earlier terms must have been applied, though."""
        backend, leadership = self._backend, self._backend.leadership
        session = backend.state.sessions.get(request_id.session_id)
        return (
            call.prolong is not None
            and leadership.is_leader
            and leadership.term == self._caught_up_term
            and session is not None
            and session.belongs_to(backend.rules.caller(call))
            and request_id.sequence >= session.acked_below
            and not backend.is_repeat(request_id)
        )

    async def _look_closer(self, call: Call, claimant: Claimant, sequence: int) -> bool:
        """Before a claim parks or comes back empty: look behind a barrier. True: let through."""
        backend = self._backend
        term = backend.leadership.term
        state = await backend.newest()
        self._caught_up_term = term
        session_id = claimant.session_id
        session = state.sessions.get(session_id)
        caller = backend.rules.caller(call)
        if session is None or not session.belongs_to(caller):
            raise refusal(session_not_found(session_id))
        # A repeated claim may be answered already, though nothing is ready any more.
        answered = (session_id, sequence) in state.replies
        if answered or 0 < sequence < session.acked_below:
            backend.claim_queue.enter(claimant)
            return True
        return backend.claim_queue.try_enter(claimant)

    async def _readable(
        self, call: Call, request_id: RequestId, reply: Claimed, asked: pb.ClaimRequest
    ) -> Claimed:
        """Release the tasks whose journals the worker cannot read, and return the others."""
        withheld = self._withholding.withheld(self._backend.state, asked, reply.tasks)
        if not withheld:
            return reply
        await self._give_back(call, request_id, list(withheld.values()))
        return Claimed(tuple([one for one in reply.tasks if one[0] not in withheld]))

    async def _respond(self, call: Call, request_id: RequestId, reply: Claimed) -> bytes:
        """The response; what does not fit in one message is given back at once."""
        kept, size = self._fitting(reply)
        if kept < len(reply.tasks):
            rest = reply.tasks[kept:]
            items = [pb.ReleaseItem(task_id=one[0], fencing_token=one[1]) for one in rest]
            await self._give_back(call, request_id, items)
        await call.room(size, applied=True)
        return await self._show(call, request_id, reply.tasks[:kept])

    async def _show(self, call: Call, request_id: RequestId, tasks: Sequence[HandedOut]) -> bytes:
        """Return the response with those of the tasks whose values can be read.

        A held task's values do not change unless its holder changes them, so this ends."""
        reader = ValueReader(self._backend.values, call, applied=True)
        while True:
            message, unreadable = await self._message(call, tasks, reader)
            if not unreadable and not reader.has_missed:
                call.response = message
                return self._backend.show(message)
            del message
            if unreadable:
                await self._withdraw(call, request_id, unreadable)
                tasks = [one for one in tasks if one not in unreadable]
            if reader.has_missed:
                await reader.load()

    async def _message(
        self, call: Call, tasks: Sequence[HandedOut], reader: ValueReader
    ) -> tuple[pb.ClaimResponse, _Unreadable]:
        """Build the response. Tasks of workflows may work on thousands of results, so they are read
        in several turns of the event loop."""
        backend = self._backend
        lookup = StateLookup(backend.state, backend.clock.now_ms(), call.namespace, reader.read)
        response = ClaimResponse(lookup)
        unreadable: _Unreadable = {}
        for handed_out in tasks:
            if self._reading.is_spent:
                await self._reading.room()
            if why := lost_input_error(lookup.state, lookup.claimed_task(*handed_out[:2])):
                unreadable[handed_out] = UnreadableValueError(why, lost=True)
                continue
            try:
                if work := response.add(handed_out):
                    self._reading.spend(work)
            except UnreadableValueError as error:
                unreadable[handed_out] = error
            except Exception:
                if not reader.has_missed:  # otherwise a placeholder may be the cause
                    raise
        return response.message, unreadable

    async def _withdraw(self, call: Call, request_id: RequestId, tasks: _Unreadable) -> None:
        """Take tasks out of the way of the others. One whose value is lost is dead. One whose value
        may come back is tried again later, which does not count as an attempt."""
        failed, released = [], []
        for (task_id, token, _, _), error in tasks.items():
            why = f"cannot read the task's data: {error}"
            if error.lost:
                failed.append(pb.FailItem(task_id=task_id, fencing_token=token, error=why))
            else:
                released.append(
                    pb.ReleaseItem(
                        task_id=task_id,
                        fencing_token=token,
                        delay_ms=UNREADABLE_DELAY_MS,
                        reason=why,
                    )
                )
        if failed:
            request = pb.FailRequest(header={"session_id": request_id.session_id}, items=failed)
            await self._end_leases(call, TaskKind.FAIL_TASKS, request)
        if released:
            await self._give_back(call, request_id, released)

    def _fitting(self, reply: Claimed) -> tuple[int, int]:
        """Return how many of the tasks fit, and the bytes that they take."""
        state, size = self._backend.state, 0
        for number, handed_out in enumerate(reply.tasks):
            task = state.tasks.get(serial_of(handed_out[0]))
            added = 0 if task is None else size_of(task.payload) + size_of(task.checkpoint) + 256
            if task is not None and task.flow is not None:
                added += state.task_tables.flows.input_size(state.level, task)
            if size + added > MAX_RESPONSE_BYTES and number:
                return number, size
            size += added
        return len(reply.tasks), size

    async def _give_back(
        self, call: Call, request_id: RequestId, items: Sequence[pb.ReleaseItem]
    ) -> None:
        request = pb.ReleaseRequest(header={"session_id": request_id.session_id}, items=items)
        await self._end_leases(call, TaskKind.RELEASE_TASKS, request)

    async def _end_leases(
        self, call: Call, kind: TaskKind, request: pb.ReleaseRequest | pb.FailRequest
    ) -> None:
        ending = call.with_request(request)
        command, identity = self._backend.decode(kind, ending)
        try:
            await self._backend.submit(kind, ending, command, identity)
        except CallError, ReplicationError:
            # Then their leases run out: the claimer does not know of them either way.
            return
