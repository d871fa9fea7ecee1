"""Two clients that behave like long-running services, alongside the workloads that take locks.

A workload's own clients hide a leaked grant: their sessions expire during a fault or end with the
load. These two keep their sessions until the store has been compared with their ledger (see
`chaos.checkers.holders`). They give up early, cancel calls, and use a new name for each scenario,
so no later call can remove a leftover.

They also keep one grant and one waiter of each kind for the whole run. These "standing" names show
that a cleanup removes no more than it should.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import random
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AbstractAsyncContextManager
from functools import partial
from typing import Final, NamedTuple

from chaos.checkers.holders import Ledger, Resource, check_holders
from chaos.checkers.result import CheckResult
from chaos.workloads.base import Surroundings
from coord.client import Client, CoordError, LockGrant, LockInfo

ACCOMPANIED: Final = frozenset({"locks", "semaphores", "elections"})  # names of workloads
CLEANUP_WITHIN_S: Final = 20.0
_PREFIX: Final = "service/"
_DAY_MS: Final = 86_400_000  # no fault outlasts a session or a wait of this length
_SHORT_MS: Final = 200  # a timeout that every restart outlasts
_LONG_MS: Final = 20_000
_POLL_S: Final = 0.25
_LOOPS_PER_SCENARIO: Final = 2
_CALLS_PER_SCENARIO: Final = 3  # roughly
_CROWD: Final = 100  # the parties of the standing barrier, which must never open
_HOLDER: Final = "service"

_EXCLUSIVE: Final = ("lock", "semaphore", "election")
_HELD: Final = (*_EXCLUSIVE, "group")
_QUEUED: Final = (*_EXCLUSIVE, "barrier")


class _Methods(NamedTuple):
    """A client's methods for one kind of grant. They do not wait unless they get `wait_ms`."""

    acquire: Callable[..., Awaitable[LockGrant | None]]
    block: Callable[..., AbstractAsyncContextManager[LockGrant]]
    release: Callable[..., Awaitable[None]]


def _methods(client: Client, kind: str) -> _Methods:
    locks, semaphores, elections = client.locks, client.semaphores, client.elections
    match kind:
        case "lock":
            return _Methods(locks.acquire, partial(locks.lock, wait_ms=0), locks.release)
        case "semaphore":
            hold = partial(semaphores.hold, limit=1, wait_ms=0)
            return _Methods(partial(semaphores.acquire, limit=1), hold, semaphores.release)
        case "election":
            campaign = partial(elections.campaign, wait_ms=0)
            return _Methods(campaign, partial(elections.lead, wait_ms=0), elections.resign)
        case _:
            return _Methods(client.groups.join, client.groups.member, client.groups.leave)


class Services:
    """The two clients. `owner` has the standing grants, and `rival` waits for them. Together they
    make at most about `rate` calls per second."""

    def __init__(
        self, connect: Callable[..., Client], around: Surroundings, rate: float, seed: int
    ) -> None:
        self.ledger = Ledger()
        self._owner = connect("service-owner", session_ttl_ms=_DAY_MS)
        self._rival = connect("service-rival", session_ttl_ms=_DAY_MS)
        self._around, self._rate = around, rate
        self._rng = random.Random(f"{seed}/services")
        self._numbers = itertools.count(1)

    @contextlib.asynccontextmanager
    async def connected(self) -> AsyncIterator[None]:
        """Open the sessions, and keep the standing grants and waiters during the block."""
        async with self._owner, self._rival:
            for resource in map(_standing, _HELD):
                acquire = _methods(self._owner, resource.kind).acquire
                grant = await acquire(resource.name, holder=_HOLDER, timeout_ms=_LONG_MS)
                assert grant is not None, "the cluster is new, so the name is free"
                self.ledger.tokens[resource] = grant.fencing_token
            waits = [asyncio.create_task(self._keep_waiting(_standing(kind))) for kind in _QUEUED]
            try:
                yield
            finally:
                for wait in waits:
                    wait.cancel()
                await asyncio.wait(waits)

    async def run(self) -> None:
        """Repeat all scenarios concurrently until the load ends. Each spends most of its time just
        before the call that it tests, so an outage hits that call whenever it begins."""
        scenarios = _LOOPS_PER_SCENARIO * [
            self._release_late,
            self._cancel_block,
            self._give_up_waiting,
            self._cancel_call,
            self._acquire_again,
            self._meet,
        ]
        period_s = max(0.5, len(scenarios) * _CALLS_PER_SCENARIO / self._rate)

        async def repeat(scenario: Callable[[], Awaitable[None]]) -> None:
            now = asyncio.get_running_loop().time
            while not self._around.stopping.is_set():
                next_s = now() + period_s
                await scenario()
                await self._around.rest(next_s - now())

        async with asyncio.TaskGroup() as group:
            for scenario in scenarios:
                group.create_task(repeat(scenario))

    async def compare(self) -> CheckResult:
        """Compare the store with the ledger until they match, or the time for cleanups has passed.

        Only the pauses between reads count towards that time, and both clients must get a response
        in each round. A slow machine therefore cannot make a cleanup look like a leak.
        """
        try:
            for _ in range(round(CLEANUP_WITHIN_S / _POLL_S)):
                await _list(self._owner)
                result = check_holders(self.ledger, await _list(self._rival))
                if result.valid:
                    break
                await asyncio.sleep(_POLL_S)
        except CoordError as error:
            return CheckResult("unknown", (f"cannot list the holders and waiters: {error}",))
        return result

    # Scenarios

    async def _release_late(self) -> None:
        """Hold a grant for a while, and try once to release it."""
        await self._hold(self._new(_HELD))

    async def _cancel_block(self) -> None:
        """Cancel an `async with` block at about the time when it ends."""
        resource = self._new(_HELD)
        block = _methods(self._owner, resource.kind).block
        with self._call(resource, "block"):
            async with asyncio.timeout(None) as limit, block(resource.name, timeout_ms=_SHORT_MS):
                await self._work()
                limit.reschedule(asyncio.get_running_loop().time() + self._instant_s())
                await asyncio.sleep(self._rng.choice((0, 0, 0, 1)))

    async def _give_up_waiting(self) -> None:
        """Wait in vain for a grant. The owner releases it as soon as it can afterwards, so a place
        that was left in the queue becomes a grant."""
        resource = self._new(_EXCLUSIVE)
        if (grant := await self._acquire(resource)) is not None:
            await self._wait(self._rival, resource, self._rng.randint(1_000, 2_000))
            await self._release(resource, grant, _LONG_MS)

    async def _cancel_call(self) -> None:
        """Cancel a call for a new name, a second call of a standing holder, and a further waiter
        of a standing name."""
        new, held = self._new(_HELD), _standing(self._rng.choice(_HELD))
        if (grant := await self._acquire(new, cancel_s=self._instant_s())) is not None:
            await self._release(new, grant, _SHORT_MS)
        await self._acquire(held, cancel_s=self._instant_s())
        queued, cancel_s = _standing(self._rng.choice(_QUEUED)), self._rng.uniform(0, 1)
        await self._wait(self._rival, queued, _DAY_MS, parties=_CROWD, cancel_s=cancel_s)

    async def _acquire_again(self) -> None:
        """Hold one name twice as the same holder. If the cleanup of the first grant releases the
        second, the store rejects the second release."""
        resource = self._new(_HELD)
        await self._hold(resource)
        await self._hold(resource)

    async def _meet(self) -> None:
        """Arrive at a barrier with both clients. The second may be too late."""
        resource = self._new(("barrier",))
        async with asyncio.TaskGroup() as group:
            group.create_task(self._wait(self._rival, resource, 1_000))
            await self._work()
            await self._wait(self._owner, resource, 500)

    # Calls

    async def _keep_waiting(self, resource: Resource) -> None:
        while True:
            await self._wait(self._rival, resource, _DAY_MS, parties=_CROWD)
            await asyncio.sleep(_POLL_S)  # a full disk ends the wait with an error

    async def _hold(self, resource: Resource) -> None:
        if (grant := await self._acquire(resource)) is not None:
            await self._work()
            await self._release(resource, grant, _SHORT_MS)

    async def _acquire(self, resource: Resource, cancel_s: float | None = None) -> LockGrant | None:
        """Unless it is cancelled, this call retries during an outage, and so reaches a node that
        has only just started."""
        acquire = _methods(self._owner, resource.kind).acquire
        with self._call(resource, "acquire"):
            async with asyncio.timeout(cancel_s):
                return await acquire(resource.name, holder=_HOLDER, timeout_ms=_LONG_MS)
        return None

    async def _release(self, resource: Resource, grant: LockGrant, timeout_ms: int) -> None:
        with self._call(resource, "release"):
            await _methods(self._owner, resource.kind).release(grant, timeout_ms=timeout_ms)

    async def _wait(
        self,
        client: Client,
        resource: Resource,
        wait_ms: int,
        *,
        parties: int = 2,
        cancel_s: float | None = None,
    ) -> None:
        """Wait at a barrier of `parties`, or for a grant that the owner holds. The ledger gets no
        token, because such a grant would be an anomaly."""
        call: Callable[..., Awaitable[object]]
        if resource.kind == "barrier":
            call = partial(client.barriers.wait, parties=parties)
        else:
            call = _methods(client, resource.kind).acquire
        self.ledger.waiting[resource] += 1
        try:
            with self._call(resource, "wait"):
                async with asyncio.timeout(cancel_s):
                    await call(resource.name, wait_ms=wait_ms, timeout_ms=_SHORT_MS)
        finally:
            self.ledger.waiting -= Counter([resource])

    @contextlib.contextmanager
    def _call(self, resource: Resource, call: str) -> Iterator[None]:
        """Log a call's error and continue, as a service would."""
        self.ledger.calls += 1
        try:
            yield
        except CoordError as error:
            self.ledger.note_error(resource, call, self._now_s(), error)
        except TimeoutError:
            self.ledger.note_cancellation(resource, call, self._now_s())

    def _new(self, kinds: tuple[str, ...]) -> Resource:
        return Resource(self._rng.choice(kinds), f"{_PREFIX}{next(self._numbers)}")

    async def _work(self) -> None:
        await self._around.rest(self._rng.uniform(0.4, 1.2))

    def _instant_s(self) -> float:
        """Draw a time in which a healthy cluster may or may not respond."""
        return self._rng.uniform(0, 0.02)

    def _now_s(self) -> float:
        return self._around.recorder.now_ns() / 1e9


def _standing(kind: str) -> Resource:
    return Resource(kind, f"{_PREFIX}standing")


async def _list(client: Client) -> list[LockInfo]:
    parts = client.locks, client.semaphores, client.elections, client.barriers, client.groups
    return [one for part in parts for one in await part.list(_PREFIX, timeout_ms=_LONG_MS)]
