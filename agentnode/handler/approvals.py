"""`ctx.approve`: a command that records the request, and a wait for its decision.

The content identifies the command, as the arguments identify a step. Everything after it follows
from the recorded entry: the signal to wait for, the deadline, and the content to return."""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
from collections.abc import Iterable
from functools import partial
from typing import Any, Final

from agentnode.base.durations import Duration
from agentnode.base.ports import CoordError, JournalEntry, JournalState
from agentnode.errors import (
    ApprovalRejectedError,
    InsideStepError,
    PermanentError,
    TaskCancelledError,
    WaitTimeoutError,
)
from agentnode.handler.approval_content import Content
from agentnode.replay.calls import chat
from agentnode.replay.calls.commands import command_of, perform, perform_blocking
from agentnode.replay.calls.coroutines import DurableCall
from agentnode.replay.calls.events import WaitOptions, duration_of
from agentnode.replay.calls.threads import OnLoop
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.unreadable import read_or_park
from agentnode.replay.journal.call import Call, wait_of
from agentnode.replay.journal.store import insist
from coord.client import InvalidArgumentError
from coord.client.journal_types import JournalCall
from coord.client.tasks.approvals import ApprovalCalls

_REASON_CHARS: Final = 2_000  # that a chat shows


class Approval:
    """One call of `ctx.approve`. `on_loop` is given in threads, where `approve` blocks and never
    yields."""

    def __init__(self, run: Run, on_loop: OnLoop | None = None) -> None:
        if run.held.claim.task_id == "local":
            raise RuntimeError(
                "ctx.approve needs a worker, but this function was called directly: submit it as a"
                " task (coord.testing.LocalCluster runs tasks in tests)"
            )
        self._run, self._on_loop = run, on_loop
        self._origin = run.origin()
        self._key = ""  # of the request's entry, once that may exist
        self._is_withdrawn = False
        self.reason = ""  # of the decision

    async def approve(
        self, name: str, value: Any, roles: Iterable[str], timeout_ms: Duration | None
    ) -> Any:
        """See `TaskContext.approve`."""
        scope = self._origin.scope
        if scope is not None and scope.running:
            raise InsideStepError(
                f"{scope.call} is still running, and a step cannot suspend: use ctx.approve in the"
                " handler, outside the step"
            )
        roles = [roles] if isinstance(roles, str) else list(roles)
        if not all(isinstance(one, str) for one in (name, *roles)):
            raise PermanentError("the name and the roles of ctx.approve must be strings")
        content = Content(name, value)
        within_ms = duration_of((name,), {"timeout_ms": timeout_ms})
        try:
            request = await self._request(name, content, roles, within_ms)
            chat.mark(self._run, "approval", signal=request.signal, entry=request.number)
            waiting = self._wait(request)
            ended = await waiting if self._on_loop is None else self._on_loop(waiting)
        except asyncio.CancelledError:
            if self._run.is_recording and not self._is_withdrawn:
                # Awaiting it would change the order in which the handler's branches continue.
                self._run.journal.keep(self._withdraw())
            raise
        decided = partial(chat.mark, self._run, "decision", signal=request.signal)
        if ended.state is JournalState.TIMED_OUT:
            decided(approved=False, reason="The request timed out.")
            raise WaitTimeoutError(f"approval {name!r} timed out before it was decided")
        decision = json.loads(ended.outcome)
        self.reason = decision["reason"]
        decided(approved=decision["approved"], reason=self.reason[:_REASON_CHARS])
        if not decision["approved"]:
            raise ApprovalRejectedError(name, decision["by"], decision["reason"])
        read = partial(content.as_recorded, request.outcome)
        return await read_or_park(self._run, self._on_loop, read)

    def _call(self, name: str, content: Content, roles: list[str]) -> Call:
        run, terms = (
            self._run,
            [sorted(roles)] if roles and not self._run.has_legacy_journal else [],
        )
        if not isinstance(content.value, bytes):
            with contextlib.suppress(PermanentError):  # only the serializer knows how to write it
                return command_of(
                    run, f"approve {name}", [content.value, *terms], None, self._origin
                )
        return command_of(run, f"approve {name}", [content.digest, *terms], None, self._origin)

    async def _request(
        self, name: str, content: Content, roles: list[str], within_ms: int | None
    ) -> JournalEntry:
        async def send(call: JournalCall) -> JournalEntry:
            self._key = call.key
            try:
                return await ApprovalCalls(self._run.services.client()).request(
                    call,
                    content.data,
                    name=name,
                    summary=content.summary,
                    roles=roles,
                    timeout_ms=0 if within_ms is None else max(1, within_ms),
                )
            except InvalidArgumentError as error:
                raise PermanentError(f"approval {name!r} cannot be requested: {error}") from None

        run, call = self._run, self._call(name, content, roles)
        if self._on_loop is None:
            return await perform(run, call, self._origin, send)
        return perform_blocking(run, call, self._origin, send, self._on_loop)

    async def _wait(self, request: JournalEntry) -> JournalEntry:
        run, terms, signals = self._run, json.loads(request.detail), (request.signal,)
        self._key, self._is_withdrawn = request.stored_key, terms["withdrawn"]
        options: WaitOptions = {}

        async def prepare() -> None:
            if self._is_withdrawn:  # by an attempt that has failed since
                self._is_withdrawn = False
                await run.journal.in_order(partial(self._send_withdrawal, reopen=True))
            if terms["ends_at_ms"]:
                options["timeout_ms"] = math.ceil(terms["ends_at_ms"] - run.waits.now_ms())

        call = DurableCall(run, wait_of(signals, request.signal), self._origin)
        ended = await call.wait(signals, options, prepare)
        run.observed.add(ended.stored_key)
        return ended

    async def _withdraw(self) -> None:
        # If the task has gone to another worker, the replay cancels the call again.
        with contextlib.suppress(CoordError, TaskCancelledError):
            await self._run.journal.in_order(partial(self._send_withdrawal, reopen=False))

    async def _send_withdrawal(self, *, reopen: bool) -> None:
        if self._key:
            held, calls = self._run.held, ApprovalCalls(self._run.services.client())
            call = JournalCall(*held.key, self._key)
            await insist(held, partial(calls.withdraw, call, reopen=reopen))
