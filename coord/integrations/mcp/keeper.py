"""Keeps the leases of a model, which sends no heartbeats."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Final
from weakref import WeakValueDictionary

from coord.client import Client, CoordError
from coord.client.durations import Duration, to_ms
from coord.client.holdings.handles import Handle, Handles, LockLostError, LostError
from coord.client.holdings.listing import rounded
from coord.client.holdings.paths import Worktree, worktree_label
from coord.client.holdings.sessions import HoldingSessions
from coord.client.holdings.undoing import UndoableSessions
from coord.common import clock

_ATTACHED_TTL_MS: Final = 30_000
_CLOSE_S: Final = 5.0
_MAX_HANDLES: Final = 10_000


@dataclass(slots=True)
class _Kept:
    holder: str
    used_s: float
    loss: LostError | None = None  # not yet reported to the holder


class Keeper:
    """The handles that a server has seen, by holder. Each call of a holder renews them all, and
    they end after `idle_ms` without one.

    An `attached` keeper serves one session. It takes short leases, renews them in the background,
    and releases them when it closes. Otherwise leases last for `idle_ms` and outlive the server."""

    def __init__(
        self, client: Client, idle_ms: Duration, worktree: Worktree | None, *, attached: bool
    ) -> None:
        idle_ms = to_ms(idle_ms)
        self.client, self.idle_ms, self.worktree = client, idle_ms, worktree
        self._attached = attached
        self._ttl_ms = min(idle_ms, _ATTACHED_TTL_MS) if attached else idle_ms
        labels = {"worktree": worktree_label(worktree), "idle_ms": str(idle_ms) if attached else ""}
        self._sessions = HoldingSessions(client, labels, attached=attached)
        self.handles = Handles(self._sessions, self._ttl_ms)
        self._undoing: dict[str, asyncio.Task[None]] = {}  # by holder
        self._kept: dict[Handle, _Kept] = {}
        self._turns: WeakValueDictionary[object, asyncio.Lock] = WeakValueDictionary()
        self._renewing: asyncio.Task[None] | None = None

    async def __aenter__(self) -> Keeper:
        if self._attached:
            self._renewing = asyncio.create_task(self._renew_forever())
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Release what an attached keeper holds. If the cluster is unreachable, it expires."""
        if self._renewing is None:
            return
        self._renewing.cancel()
        why = "its assistant's session ended"
        releases = [self.handles.give_back(handle, why) for handle in self._kept]
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_CLOSE_S):
                await asyncio.gather(self._renewing, *releases, return_exceptions=True)

    def keep(self, handle: Handle, holder: str) -> None:
        """Note that a holder has received or used a handle."""
        kept = self._kept.pop(handle, None) or _Kept(holder, 0)
        self._kept[handle], kept.used_s = kept, clock.now_s()
        if len(self._kept) > _MAX_HANDLES:
            del self._kept[next(iter(self._kept))]

    def drop(self, handle: Handle) -> None:
        """Stop keeping a handle that has ended."""
        self._kept.pop(handle, None)

    def holder_of(self, handle: Handle) -> str:
        """Return a handle's holder, or "" if this server has not seen the handle."""
        return kept.holder if (kept := self._kept.get(handle)) else ""

    def handles_of(self, holder: str) -> list[Handle]:
        return [handle for handle, kept in self._kept.items() if kept.holder == holder]

    @contextlib.asynccontextmanager
    async def turn(self, key: object) -> AsyncIterator[None]:
        """Run blocks with an equal key one at a time, so that a repeat sees the first's effect."""
        async with self._turns.setdefault(key, asyncio.Lock()):
            yield

    @contextlib.asynccontextmanager
    async def acquiring(self, holder: str) -> AsyncIterator[Handles]:
        """Yield the handles with which to claim or lock, during the holder's turn. If the block
        fails or is cancelled, release what it has acquired."""
        if (earlier := self._undoing.get(holder)) is not None:
            await asyncio.wait({earlier})  # it could close a session that this call takes over
        sessions = UndoableSessions(self._sessions)
        try:
            yield Handles(sessions, self._ttl_ms)
        except BaseException as error:
            # A separate task, because the MCP library cancels every await of a cancelled call.
            undoing = self._undoing[holder] = asyncio.create_task(sessions.undo())
            undoing.add_done_callback(lambda _: self._undoing.pop(holder))
            await asyncio.wait({undoing})
            if sessions.created and isinstance(error, CoordError):
                error.message += (
                    "; you may hold what you asked for, so repeat this call to get its handle"
                )
            raise

    async def use(self, holder: str, *, ending: Handle | None = None) -> None:
        """Renew a holder's handles. Raises LostError, once, for each that it has lost.

        The cluster decides about a handle that is `ending`, because an earlier call whose reply
        was lost may have ended it."""
        for handle in self.handles_of(holder):
            if (kept := self._kept.get(handle)) is None:
                continue
            kept.used_s = clock.now_s()
            if handle != ending:
                await self._renew(handle, kept)
            elif _has_ended(kept):
                continue
            loss, kept.loss = kept.loss, None
            if loss is not None and handle in self._kept:
                if isinstance(loss, LockLostError):
                    raise loss
                ended_elsewhere = await self.handles.was_ended(handle)  # through another server
                self.drop(handle)
                if not ended_elsewhere:
                    raise loss

    async def _renew(self, handle: Handle, kept: _Kept) -> None:
        if _has_ended(kept):
            return
        try:
            await self.handles.renew(handle)
        except LockLostError as error:
            kept.loss = LockLostError(f"{kept.loss}; {error}") if kept.loss else error
        except LostError as error:
            kept.loss = kept.loss if _has_ended(kept) else error

    async def _renew_forever(self) -> None:
        while True:
            await asyncio.sleep(self._ttl_ms / 4_000)
            live = [(handle, kept) for handle, kept in self._kept.items() if not _has_ended(kept)]
            await asyncio.gather(*(self._tend(*one) for one in live))

    async def _tend(self, handle: Handle, kept: _Kept) -> None:
        with contextlib.suppress(CoordError):  # the lease expires if the cluster stays unreachable
            if (clock.now_s() - kept.used_s) * 1_000 < self.idle_ms:
                await self._renew(handle, kept)
                return
            why = f"its holder made no call for {rounded(self.idle_ms)}"
            what = f"task {handle.task_id}" if handle.task_id else f"handle {handle}"
            kept.loss = LostError(f"{what} was released with its locks, because {why}")
            await self.handles.give_back(handle, why)


def _has_ended(kept: _Kept) -> bool:
    return kept.loss is not None and not isinstance(kept.loss, LockLostError)
