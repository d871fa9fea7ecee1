"""Claims and path locks that belong to a handle, which any process can present.

A handle names a root session, which holds the task if there is one. Each set of locks has its own
session, and is recorded as a member of a group that the root session holds, so that one call can
renew, check or release all of them.
"""

from __future__ import annotations

import contextlib
import re
import secrets
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from coord.client.holdings import lock_sets
from coord.client.holdings.listing import holding_of, lacks_locks, path_holders
from coord.client.holdings.lock_sets import NOT_HELD, Wanted
from coord.client.holdings.sessions import CODE, HoldingSessions, Wait, find_session
from coord.client.primitives.methods import JOIN_LOCK
from coord.client.tasks.claims import claimed_task
from coord.client.tasks.convert import checked, item_results
from coord.client.tasks.loading import loaded
from coord.client.tasks.methods import CLAIM, COMPLETE, FAIL, RELEASE
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import DefiniteError, PermissionDeniedError, SessionExpiredError
from coord.client.types import (
    ClaimedTask,
    HeartbeatItem,
    LockHolder,
    SessionInfo,
    TaskHandle,
    TaskState,
)
from coord.common.error_text import fitting_text
from coord.pb import lock_pb2
from coord.pb import task_pb2 as pb

DEFAULT_TTL_MS: Final = 3_600_000

_HANDLE: Final = re.compile(r"(?:lock|(t[0-9]{1,19})-([0-9]{1,19}))-([0-9]{1,19})-([0-9a-f]{6})")
_ONCE: Final = 1  # the sequence of a session's claim or outcome, which makes a repeat harmless
_RECEIPT_MS: Final = 600_000
_MAX_SETS: Final = 100  # the members that one read of a group returns
_READS_POINTERS: Final = 3  # a journal format


class Handle(NamedTuple):
    """The root session and its code, with the task and its fencing token for a claim."""

    session_id: int
    code: str
    task_id: str = ""
    fencing_token: int = 0

    def __str__(self) -> str:
        what = f"{self.task_id}-{self.fencing_token}" if self.task_id else "lock"
        return f"{what}-{self.session_id}-{self.code}"

    @classmethod
    def parse(cls, text: str) -> Handle:
        if (found := _HANDLE.fullmatch(text.strip())) is None:
            raise ValueError(
                f"{text[:80]!r} is not a handle: pass the whole handle that was returned, such as "
                "t17-42-41-9f3c0a"
            )
        return cls(int(found[3]), found[4], found[1] or "", int(found[2] or 0))


class Claim(NamedTuple):
    """A claimed task. `repeated` means that the holder already had it."""

    handle: Handle
    task: ClaimedTask
    repeated: bool


class Outcome(NamedTuple):
    """A task's state after its attempt. `repeated` means that an earlier call had ended it."""

    state: TaskState
    repeated: bool


class LostError(Exception):
    """A handle no longer holds its task or its locks."""


class LockLostError(LostError):
    """A handle has lost one set of locks, and keeps everything else."""


class AlreadyEndedError(LostError):
    """An earlier call has ended the attempt with another outcome."""


class Handles:
    """Issues, renews and ends handles. New ones expire after `ttl_ms` without a renewal."""

    def __init__(self, sessions: HoldingSessions, ttl_ms: int = DEFAULT_TTL_MS) -> None:
        self._sessions = sessions
        self._client = sessions.client
        self._ttl_ms = ttl_ms

    async def claim(self, holder: str, queue: str, wait_ms: int, *, reuse: bool) -> Claim | None:
        """Claim a task, or return None if there is none. With `reuse`, a holder that has a task of
        this queue gets that one again."""
        wait, request = Wait(wait_ms), ["claim", queue, "" if reuse else secrets.token_hex(8)]
        while True:
            root, is_new = await self._sessions.open(
                holder, request, self._ttl_ms, {"queue": queue}
            )
            try:
                found = (
                    await self._claim_in(root, queue, wait) if is_new or root.tasks_held else None
                )
            except SessionExpiredError, LostError:
                continue
            except DefiniteError:
                if is_new:
                    await self._close(root.session_id)
                raise
            if found is not None:
                return found._replace(repeated=not is_new)
            await self._close(root.session_id)
            if is_new and not wait.remaining_ms:
                return None

    async def _claim_in(self, root: SessionInfo, queue: str, wait: Wait) -> Claim | None:
        request = pb.ClaimRequest(
            queues=[queue],
            lease_ttl_ms=root.ttl_ms,
            wait_ms=min(wait.remaining_ms, root.ttl_ms // 2),
            worker=root.name,
            journal_format=_READS_POINTERS,
            journal_dialect="plain",  # leaves a durable run that has begun to its own workers
        )
        reply = await self._sessions.write(root, CLAIM, request, _ONCE)
        tasks = [claimed_task(one, root.session_id, 0) for one in reply.tasks]
        for task in tasks and await loaded(self._client._core, self._client.tasks, tasks):
            handle = Handle(root.session_id, root.labels[CODE], task.task_id, task.fencing_token)
            await self.renew(handle)
            return Claim(handle, task, False)
        return None

    async def lock(
        self, holder: str, paths: Sequence[str], purpose: str, wait_ms: int, handle: Handle | None
    ) -> tuple[Handle, bool]:
        """Add paths to a handle, or to a new one. Also return whether it had them all already.
        Raises BusyLockError or LostError."""
        labels, ttl_ms, root = {"purpose": purpose}, self._ttl_ms, None
        wanted = Wanted.paths(paths)
        if handle is not None:
            root = await self.renew(handle)
            own = {int(one.holder) for one in await self._links(root.session_id)}
            held = await path_holders(self._client, paths, below=False)
            covered = {path for path, one in held if one.session_id in own}
            if not (paths := [path for path in paths if path not in covered]):
                return handle, True
            if len(own) >= _MAX_SETS:
                raise ValueError(
                    f"a handle can lock {_MAX_SETS} times; unlock, and lock directories"
                )
            held = await path_holders(self._client, paths)
            wider = [path for path, one in held if one.session_id in own]
            wanted = Wanted.paths(paths).widening(wider, own)
            labels, ttl_ms = labels | {"task": handle.task_id}, root.ttl_ms
        locks = await lock_sets.acquire(
            self._sessions,
            holder,
            wanted,
            labels,
            ttl_ms=ttl_ms,
            wait_ms=wait_ms,
            group=root.session_id if root else 0,
        )
        child = locks.session.session_id
        root = root or (await self._sessions.open(holder, ["root", child], ttl_ms, {}))[0]
        handle = handle or Handle(root.session_id, root.labels[CODE])
        link = lock_pb2.JoinLockRequest(
            kind="group",
            name=_group_of(root.session_id),
            holder=str(child),
            permits=1,
            value=holding_of(locks.session).what[:200].encode(),
        )
        try:
            await self._sessions.write(root, JOIN_LOCK, link)
        except SessionExpiredError:
            await self._sessions.close(child)
            raise await self._lost(handle) from None
        await self.renew(handle)
        return handle, locks.renewed

    async def renew(self, handle: Handle) -> SessionInfo:
        """Restart the leases of a handle, and return its root session. Raises LostError."""
        if (root := await self._root(handle)) is None:
            raise await self._lost(handle)
        try:
            await self._sessions.renew(root.session_id)
            if handle.task_id:
                item = HeartbeatItem(handle.task_id, handle.fencing_token)
                checked((await self._client.tasks.heartbeat([item]))[0])
        except (SessionExpiredError, *NOT_HELD):
            if not root.tasks_held:  # otherwise the handle may only be mistyped
                await self._close(root.session_id)
            raise await self._lost(handle) from None
        await self._renew_locks(root)
        return root

    async def _renew_locks(self, root: SessionInfo) -> None:
        lost = []
        for link in await self._links(root.session_id):
            child = await find_session(self._client, int(link.holder))
            with contextlib.suppress(SessionExpiredError):
                if child is not None and not lacks_locks(child):
                    await self._sessions.renew(child.session_id)
                    continue
            if await self._drop(root.session_id, link):
                lost.append(link.value.decode())
        if lost:
            raise LockLostError(f"the lock on {', '.join(lost)} has expired or was taken away")

    async def unlock(self, handle: Handle) -> None:
        """Release the paths of a handle, but not its task. Raises LostError."""
        try:
            await self.renew(handle)
        except LostError:
            if await self.was_ended(handle):
                return
            raise
        for link in await self._links(handle.session_id):
            await self._drop(handle.session_id, link)
        if not handle.task_id:
            await self._receipt(handle)
            await self._sessions.close(handle.session_id)

    async def was_ended(self, handle: Handle) -> bool:
        """Return whether a handle's holder has recently ended it, as opposed to losing it."""
        receipt, is_new = await self._receipt(handle)
        if is_new:
            await self._sessions.close(receipt.session_id)
        return not is_new

    async def _receipt(self, handle: Handle) -> tuple[SessionInfo, bool]:
        name = f"receipt for {handle.task_id or 'locks'}"
        return await self._sessions.open(name, str(handle), _RECEIPT_MS, {})

    async def complete(self, handle: Handle, result: bytes) -> Outcome:
        """Complete a handle's task, and release its paths. Raises LostError, also if the task is
        still held but one of its locks is not."""
        if (root := await self._root(handle)) is not None and root.tasks_held:
            await self._renew_locks(root)
        return await self._end(handle, COMPLETE, pb.CompleteRequest(), result=result)

    async def fail(self, handle: Handle, error: str, *, retry: bool) -> Outcome:
        """Like `complete`, for a failed attempt."""
        error = fitting_text(error)
        return await self._end(handle, FAIL, pb.FailRequest(), error=error, retryable=retry)

    async def release(self, handle: Handle, reason: str = "", delay_ms: int = 0) -> Outcome:
        """Like `complete`, but return the task to its queue without counting the attempt."""
        # The cluster records the holder for the next one only if there is a reason.
        request, reason = pb.ReleaseRequest(), reason or "its holder released it"
        return await self._end(handle, RELEASE, request, reason=reason, delay_ms=delay_ms)

    async def _end(
        self, handle: Handle, method: ClientMethod[Any, Any], request: Any, **fields: Any
    ) -> Outcome:
        """The outcome is written in a receipt session, which outlives the claim and keeps the
        reply. That distinguishes a repeated call from one whose task another holder finished."""
        if not handle.task_id:
            raise ValueError(f"handle {handle} has only locks and no task; unlock it instead")
        request.items.add(task_id=handle.task_id, fencing_token=handle.fencing_token, **fields)
        root = await self._root(handle)
        receipt, is_new = await self._receipt(handle)
        try:
            if root is None and is_new:
                raise await self._lost(handle)
            reply = await self._sessions.write(receipt, method, request, _ONCE)
            state = checked(item_results(reply)[0]).state
        except (DefiniteError, LostError) as error:
            if isinstance(error, DefiniteError) and error.reason == "SEQUENCE_REUSED":
                raise AlreadyEndedError(
                    f"an earlier call with this handle has ended its attempt at task "
                    f"{handle.task_id} differently, and that outcome remains"
                ) from None
            if is_new:
                await self._sessions.close(receipt.session_id)
            if isinstance(error, NOT_HELD):
                await self.renew(handle)  # raises LostError, unless the outcome was at fault
            raise
        try:
            if root is not None:
                await self._close(root.session_id)
        except PermissionDeniedError as error:  # the caller may manage the task, but not sessions
            if await self._links(handle.session_id):
                what = f"task {handle.task_id} is {state}, but its paths stay locked"
                raise PermissionDeniedError(f"{what}: {error.message}", error.reason) from None
        return Outcome(state, not is_new)

    async def give_back(self, handle: Handle, reason: str) -> None:
        """Release whatever a handle still holds."""
        if await self._root(handle) is None:
            return
        if handle.task_id:
            with contextlib.suppress(*NOT_HELD):
                task = TaskHandle(handle.task_id, handle.fencing_token)
                await self._client.tasks.release(task, reason=reason)
        await self._close(handle.session_id)

    async def _root(self, handle: Handle) -> SessionInfo | None:
        root = await find_session(self._client, handle.session_id)
        if root is None or root.labels.get(CODE) != handle.code:
            return None
        return root if ("queue" in root.labels) == bool(handle.task_id) else None

    async def _links(self, root_id: int) -> Sequence[LockHolder]:
        if (root := await find_session(self._client, root_id)) is None or not root.locks_held:
            return ()  # a role that only works on a queue may not read groups
        group = await self._client.groups.get(_group_of(root_id))
        return group.holders if group else ()

    async def _drop(self, root_id: int, link: LockHolder) -> bool:
        """Release a set of locks. Return False if a concurrent call has done so."""
        try:
            await self._client.locks.release_by_token(_group_of(root_id), link.fencing_token)
        except NOT_HELD:
            return False
        await self._sessions.close(int(link.holder))
        return True

    async def _close(self, root_id: int) -> None:
        for link in await self._links(root_id):
            await self._sessions.close(int(link.holder))
        await self._sessions.close(root_id)

    async def _lost(self, handle: Handle) -> LostError:
        if not handle.task_id:
            return LostError(f"the locks of handle {handle} have expired or were released")
        now = "its lease has expired or was ended"
        with contextlib.suppress(DefiniteError):
            task = await self._client.tasks.get(handle.task_id, omit_payload=True, omit_large=True)
            if task.finished:
                now = f"it is {task.state}"
            elif task.fencing_token not in (0, handle.fencing_token):
                now = f"{task.worker!r} has claimed it since"
        return LostError(f"task {handle.task_id} is no longer held with this handle: {now}")


def _group_of(root_id: int) -> str:
    return f"holding:{root_id}"
