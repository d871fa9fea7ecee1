"""`ctx.lock`: a command that requests the lock, and a wait if the block is queued.

`agentnode.replay.calls.locks` releases it, and keeps a replay out of a block that has lost it."""

from __future__ import annotations

import json
from collections.abc import Coroutine
from dataclasses import InitVar, dataclass
from typing import Any, Final

from agentnode.base.durations import Duration, to_ms
from agentnode.base.ports import JournalEntry
from agentnode.errors import InsideStepError, NotConnectedError, PermanentError, check_retry_ms
from agentnode.handler.child_handles import blocking
from agentnode.handler.nondeterminism.values import thread_names
from agentnode.replay.calls.commands import command_of
from agentnode.replay.calls.coroutines import DurableCall
from agentnode.replay.calls.locks import Block, Locks
from agentnode.replay.calls.threads import BlockingCall, OnLoop
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import current_step
from agentnode.replay.journal.call import LOCK, Call, Kind, wait_of
from coord.client import Fence, InvalidArgumentError, LockNotAcquiredError
from coord.client.journal_types import JournalCall
from coord.client.primitives.grants import not_acquired
from coord.client.primitives.run_locks import enter_lock

_MAX_NAME_BYTES: Final = 256
_OUTSIDE_A_STEP: Final = (
    "the handler reads the token of lock {name!r} outside a step. Each claim of the run renews it,"
    " so it differs in a replay. Pass the grant to the step, and read `grant.fence` or"
    " `grant.fencing_token` there"
)


class _Token:
    def __init__(self, run: Run, value: int) -> None:
        self._run, self._value = run, value

    def read(self, name: str) -> int:
        if not self._run.is_in_step():
            self._run.doubt("lock token", _OUTSIDE_A_STEP.format(name=name))
        return self._value

    def __deepcopy__(self, memo: object) -> _Token:
        return self


@dataclass(frozen=True)
class TaskLockGrant:
    """A lock that a run holds. Pass the grant to a step, and read its token there."""

    name: str
    shared: bool
    token: InitVar[_Token]  # not a field, so it is no part of a call's identity

    def __post_init__(self, token: _Token) -> None:
        self._token: _Token
        object.__setattr__(self, "_token", token)

    @property
    def fencing_token(self) -> int:
        """Increases with every grant of the lock, and every claim of the run that holds it. Pass it
        to outside systems that reject an older holder."""
        return self._token.read(self.name)

    @property
    def fence(self) -> Fence:
        """Pass this as `fence=` to a key-value write that must not outlast the grant."""
        return Fence.grant(self.name, self.fencing_token)


class DeadlockError(LockNotAcquiredError, PermanentError):
    """Permanent, because a retry would keep the locks that the other runs wait for."""


class _LockBlock:
    """One block. `on_loop` is given in threads, where its coroutines block and never yield."""

    _survives_restore = False  # see coord.v1.EnterLockRequest

    def __init__(
        self,
        run: Run,
        name: str,
        shared: bool,
        wait_ms: Duration | None,
        key: str | None,
        on_loop: OnLoop | None = None,
    ) -> None:
        _check_cluster(run)
        if not isinstance(name, str) or not 0 < len(name.encode()) <= _MAX_NAME_BYTES:
            raise PermanentError(
                f"the name of a lock must be text of 1 to {_MAX_NAME_BYTES} bytes, not {name!r:.80}"
            )
        if not isinstance(shared, bool):
            raise PermanentError(f"shared must be True or False, not {shared!r:.80}")
        if not isinstance(key, str | None):
            raise PermanentError(f"the key of a lock's block must be text, not {key!r:.80}")
        limit_ms = to_ms(wait_ms)
        is_due = type(limit_ms) in (int, float) and limit_ms is not None and limit_ms <= 0
        self._wait_ms = 0 if is_due else limit_ms and check_retry_ms("wait_ms", limit_ms)
        self._run, self._on_loop, self._name, self._shared = run, on_loop, name, shared
        # Equal requests are interchangeable in a replay, but the blocks that they begin are not.
        names = [key] if key is not None else [] if on_loop is None else thread_names()
        self._identity = [name, shared, *names]
        self._locks = Locks.of(run)
        self._block: Block | None = None

    async def _enter(self) -> TaskLockGrant:
        """A refusal is the failure of a step, so the task's next attempt asks again."""
        if self._block is not None:
            raise PermanentError(
                f"this ctx.lock({self._name!r}) is already in use: call ctx.lock for each block"
            )
        while True:
            block = self._block = self._locks.begin(self._name)
            try:
                entry = await self._ask(block)
            except BaseException:
                self._exit(has_failed=True)
                raise
            if "refused" not in (answer := json.loads(entry.outcome)):
                token = self._locks.granted(block, answer["fencing_token"], entry.number)
                return TaskLockGrant(self._name, self._shared, _Token(self._run, token))
            self._exit(has_failed=False)
            call = Call(Kind.STEP, f"lock {block.number} refused", True, Any, _refuse, [answer])
            call, origin = call._replace(internal=True), self._run.origin()
            if self._on_loop is None:
                await DurableCall(self._run, call, origin).step()
            else:
                BlockingCall(self._run, call, origin, self._on_loop).step()

    async def _ask(self, block: Block) -> JournalEntry:
        """Return the entry that grants or refuses the lock."""
        request = await self._request(block)
        if json.loads(request.outcome):
            return request
        run, signals = self._run, (request.signal,)
        waiting = DurableCall(run, wait_of(signals, request.signal), run.origin()).wait(signals, {})
        ended: JournalEntry = await waiting if self._on_loop is None else self._on_loop(waiting)
        run.observed.add(ended.stored_key)
        return ended

    async def _request(self, block: Block) -> JournalEntry:
        run, name, origin = self._run, self._name, self._run.origin()
        if origin.scope is not None and origin.scope.running:
            raise InsideStepError(
                f"{origin.scope.call} is still running, and a step cannot suspend: use ctx.lock in"
                " the handler, or ctx.client.locks.lock within the step"
            )

        async def send(call: JournalCall) -> JournalEntry:
            core = run.services.client()._core
            self._locks.report(has_locks=True)
            try:
                entry = await enter_lock(
                    core,
                    call,
                    name,
                    shared=self._shared,
                    wait_ms=self._wait_ms,
                    survives_restore=self._survives_restore,
                )
            except InvalidArgumentError as error:
                raise PermanentError(f"lock {name!r} cannot be requested: {error}") from None
            self._locks.requested(block, entry, is_new=True)
            return entry

        call = command_of(run, LOCK + name, self._identity, None, origin)
        if self._on_loop is not None:
            entry = BlockingCall(run, call, origin, self._on_loop).command(send)
        else:
            durable = DurableCall(run, call, origin)
            try:
                entry = await durable.command(send)
            except BaseException:
                if (recorded := durable.recorded) is not None:
                    self._locks.requested(block, recorded, is_new=False)
                raise
        self._locks.requested(block, entry, is_new=False)
        return entry

    def _exit(self, *, has_failed: bool) -> None:
        block, self._block = self._block, None
        assert block is not None
        self._locks.end(block)
        if self._on_loop is None:
            self._locks.release(block, has_failed=has_failed)
        elif self._run.is_recording:
            self._on_loop(self._release_and_wait(block, has_failed=has_failed))

    async def _release_and_wait(self, block: Block, *, has_failed: bool) -> None:
        self._locks.release(block, has_failed=has_failed)
        await self._locks.released()


class AsyncLockBlock(_LockBlock):
    """Leaving the block awaits nothing, so it cannot change the order of the handler's branches."""

    def __aenter__(self) -> Coroutine[Any, Any, TaskLockGrant]:
        return self._enter()

    async def __aexit__(self, kind: object, error: object, traceback: object) -> None:
        self._exit(has_failed=kind is not None)

    def __enter__(self) -> None:
        raise PermanentError("in an async handler, write `async with ctx.lock(...)`")

    def __exit__(self, *_: object) -> None:
        """`with` requires this before it calls `__enter__`."""


class BlockingLockBlock(_LockBlock):
    def __enter__(self) -> TaskLockGrant:
        return blocking(self._enter())

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        self._exit(has_failed=kind is not None)


def _check_cluster(run: Run) -> None:
    if run.held.claim.task_id == "local":
        raise NotConnectedError(
            "ctx.lock needs a worker, but this function was called directly: submit it as a task"
            " (coord.testing.LocalCluster runs tasks in tests)"
        )


def _refuse(answer: dict[str, Any]) -> None:
    step = current_step()
    if step is not None and step.slot.dropped:
        return
    if answer["refused"] == "deadlock":
        raise DeadlockError(answer["message"], "DEADLOCK")
    raise not_acquired(answer["message"])


class WorkspaceLock(_LockBlock):
    """The lock of a named workspace, which a backup restores together with its files."""

    _survives_restore = True
