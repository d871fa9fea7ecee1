"""Acquires several locks together or not at all.

Locks are tried in the order of their names, and a caller that is refused one releases the others
before it waits, so callers cannot deadlock. One that is killed halfway leaves an incomplete set,
whose locks any contender may release once the session has been silent for `_STALLED_MS`.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import Collection, Mapping, Sequence
from typing import Final, NamedTuple

from coord.client.holdings.listing import MAX_LISTED_NAMES, Holding, holding_behind, lacks_locks
from coord.client.holdings.paths import PREFIX, lock_names, marker_of, path_locks
from coord.client.holdings.sessions import HoldingSessions, Wait, find_session
from coord.client.primitives.methods import ACQUIRE, JOIN_LOCK
from coord.client.transport.errors import (
    DefiniteError,
    FailedPreconditionError,
    NotFoundError,
    SessionExpiredError,
    StaleFencingTokenError,
)
from coord.client.types import LockInfo, SessionInfo
from coord.common import clock
from coord.pb import lock_pb2 as pb

NOT_HELD: Final = (StaleFencingTokenError, NotFoundError, FailedPreconditionError)

_STALLED_MS: Final = 10_000
_MAX_LOCKS: Final = 1_000
_POLL_S: Final = 0.25
_MAX_BLOCKERS: Final = 5


class Wanted(NamedTuple):
    """What the caller named, and the locks for it with whether each is shared. `markers` are those
    of the directories in which the caller's `own` sessions already hold paths."""

    names: Sequence[str]
    locks: Mapping[str, bool]
    markers: Collection[str] = ()
    own: Collection[int] = ()

    @classmethod
    def paths(cls, paths: Sequence[str]) -> Wanted:
        return cls(paths, path_locks(paths))

    def widening(self, directories: Sequence[str], own: Collection[int]) -> Wanted:
        """Return the same request, with markers instead of exclusive locks for `directories`."""
        names = {lock_names(path)[-1] for path in directories} & self.locks.keys()
        markers = {marker_of(name): False for name in names}
        return Wanted(
            self.names, {**self.locks, **dict.fromkeys(names, True), **markers}, markers, own
        )


class LockSet(NamedTuple):
    """Locks that are held. `renewed` means that an equal request had already acquired them."""

    session: SessionInfo
    tokens: dict[str, int]
    renewed: bool


class BusyLockError(Exception):
    """Other holders have some of the locks, so none was acquired."""

    def __init__(self, blockers: Sequence[Holding]) -> None:
        who = "; ".join(one.describe() for one in blockers)
        super().__init__(who or "other callers are acquiring or waiting for the same locks")
        self.blockers = blockers


class _RefusedError(Exception):
    """The lock that ended an attempt. The sessions in `ignored` may keep holding it."""

    def __init__(self, name: str, *, shared: bool = False, ignored: Collection[int] = ()) -> None:
        self.name, self.shared, self.ignored = name, shared, ignored


async def acquire(
    sessions: HoldingSessions,
    holder: str,
    wanted: Wanted,
    labels: Mapping[str, str],
    *,
    ttl_ms: int,
    wait_ms: int,
    group: int = 0,
) -> LockSet:
    """Acquire locks, or renew them if the holder has made the same request for the same `group`.
    Raises BusyLockError."""
    if len(wanted.locks) > _MAX_LOCKS:
        raise ValueError(f"more than {_MAX_LOCKS:,} locks were requested; lock a directory instead")
    labels = {
        **labels,
        **{f"name.{at}": name for at, name in enumerate(wanted.names[:MAX_LISTED_NAMES])},
        "purpose": " ".join(labels.get("purpose", "").split()),
        "names": str(len(wanted.names)),
        "locks": str(len(wanted.locks)),
    }
    order = sorted(wanted.locks.items(), key=lambda one: (one[0] not in wanted.markers, one))
    wait, has_paths = Wait(wait_ms), any(name.startswith(PREFIX) for name in wanted.locks)
    # A single lock waits in its queue. Paths do not: a waiter for a directory would block every
    # new lock below it, including one that the current holder needs in order to finish.
    may_queue = len(order) == 1 and not has_paths
    while True:
        session, is_new = await sessions.open(holder, ["lock", group, order], ttl_ms, labels)
        queue_ms = min(wait.remaining_ms, session.ttl_ms // 2) if may_queue else 0
        try:
            if is_new or not lacks_locks(session):
                unchecked = wanted if is_new and has_paths else None
                if tokens := await _try_each(sessions, session, order, queue_ms, unchecked):
                    return LockSet(session, tokens, not is_new)
        except _RefusedError as refusal:
            await sessions.close(session.session_id)
            if not (may_queue and wait.remaining_ms):
                await _until_free(sessions, refusal, wait)
            continue
        except SessionExpiredError:
            pass
        except DefiniteError, asyncio.CancelledError:
            if is_new:
                await asyncio.shield(sessions.close(session.session_id))
            raise
        await sessions.close(session.session_id)
        await _pause()


async def _try_each(
    sessions: HoldingSessions,
    session: SessionInfo,
    order: list[tuple[str, bool]],
    wait_ms: int,
    unchecked: Wanted | None,
) -> dict[str, int] | None:
    """Return the tokens of the locks, or None if this process has stalled for so long that a
    contender may be releasing them. Raises _RefusedError."""
    tokens: dict[str, int] = {}
    previous_s = clock.now_s()
    for name, shared in order:
        if unchecked and name == order[-1][0]:  # the set counts as held once it has its last lock
            await _check_markers(sessions, session, unchecked)
        sent_s = clock.now_s()
        if shared:
            join = pb.JoinLockRequest(name=name, holder=session.name, wait_ms=wait_ms, permits=1)
            reply = await sessions.write(session, JOIN_LOCK, join)
        else:
            take = pb.AcquireLockRequest(name=name, holder=session.name, wait_ms=wait_ms)
            reply = await sessions.write(session, ACQUIRE, take)
        if not reply.acquired:
            raise _RefusedError(name, shared=shared)
        if tokens and (clock.now_s() - previous_s) * 1_000 >= _STALLED_MS:
            return None
        tokens[name], previous_s = reply.fencing_token, sent_s
    if wait_ms:  # the wait has used up a part of the lease
        await sessions.client.sessions.keep_alive(session.session_id)
    return tokens


async def _check_markers(sessions: HoldingSessions, session: SessionInfo, wanted: Wanted) -> None:
    """Raise _RefusedError if a directory has both a marker and another holder's path in it. Both
    sides take their lock before they look for the other's, so at least one of them backs off."""
    held = {one.name: one for one in await sessions.client.locks.list(PREFIX) if one.held}
    own = {session.session_id, *wanted.own}
    for name in (name for name, shared in wanted.locks.items() if shared):
        rival = name if marker_of(name) in wanted.markers else marker_of(name)
        if rival in held and _has_others(held[rival], own):
            raise _RefusedError(rival, ignored=own)


def _has_others(lock: LockInfo, own: Collection[int]) -> bool:
    return sum(one.session_id in own for one in lock.holders) < lock.holder_count


async def _until_free(sessions: HoldingSessions, refusal: _RefusedError, wait: Wait) -> None:
    """Return when a lock is worth trying again. Raises BusyLockError at the deadline."""
    client, name, ignored = sessions.client, refusal.name, refusal.ignored
    while (lock := await client.locks.get(name)) is not None:
        if refusal.shared and lock.shared and not lock.waiters:
            return
        if ignored and not _has_others(lock, ignored):
            return
        blockers = []
        for one in [one for one in lock.holders if one.session_id not in ignored][:_MAX_BLOCKERS]:
            session = await find_session(client, one.session_id)
            if session is None or not lacks_locks(session):
                blockers.append(holding_behind(name, one, session))
            elif session.ttl_ms - session.remaining_ms >= _STALLED_MS:
                with contextlib.suppress(*NOT_HELD):  # another contender was first
                    await client.locks.release_by_token(name, one.fencing_token)
                return
        if not wait.remaining_ms:
            raise BusyLockError(blockers)
        await _pause()


async def _pause() -> None:
    await asyncio.sleep(random.uniform(0.5, 1.5) * _POLL_S)
