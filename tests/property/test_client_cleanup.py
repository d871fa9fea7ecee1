"""The store holds for a client only what its code holds, however a call ends.

Each trial uses a new name, which the client does not touch again, so no later call hides a leak.
The ledger is what the calls have returned to the test."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import random
from collections.abc import Callable
from typing import NamedTuple

import pytest

from coord.client import Client, CoordError, LockGrant
from coord.client.transport.errors import REASONS
from tests.support.faulty_calls import Fault, FaultyCalls, cancelled_in_iteration
from tests.support.rpc import local_node
from tests.support.virtual_time import on_virtual_time

pytestmark = on_virtual_time

WAIT_MS = 600_000  # no wait ends by itself before the store is checked
TIMEOUT_MS = 300
DAY_MS = 86_400_000
# A node that gives this answer has ended the session, and everything in it.
ERRORS = sorted(REASONS.keys() - {"SESSION_NOT_FOUND"})
OUTAGES = ("UNREACHABLE", "NO_LEADER", "SHUTTING_DOWN", "DEADLINE_EXCEEDED", "OUTCOME_UNKNOWN")
FATES = ("lost", "applied", "late")


class Kind(NamedTuple):
    """A primitive's calls, which take a client and a name. `part` is its attribute of a client."""

    part: str
    acquire: Callable
    release: str
    block: Callable


KINDS = {
    "lock": Kind(
        "locks",
        lambda c, name, **more: c.locks.acquire(name, **more),
        "release",
        lambda c, name, **more: c.locks.lock(name, **more),
    ),
    "shared": Kind(
        "locks",
        lambda c, name, **more: c.locks.acquire(name, shared=True, **more),
        "release",
        lambda c, name, **more: c.locks.lock(name, shared=True, **more),
    ),
    "semaphore": Kind(
        "semaphores",
        lambda c, name, **more: c.semaphores.acquire(name, 1, **more),
        "release",
        lambda c, name, **more: c.semaphores.hold(name, 1, **more),
    ),
    "election": Kind(
        "elections",
        lambda c, name, **more: c.elections.campaign(name, **more),
        "resign",
        lambda c, name, **more: c.elections.lead(name, **more),
    ),
    "group": Kind(
        "groups",
        lambda c, name, wait_ms, **more: c.groups.join(name, **more),
        "leave",
        lambda c, name, wait_ms, **more: c.groups.member(name, **more),
    ),
}
WAITING = ("lock", "shared", "semaphore", "election")
TRIALS = [
    *itertools.product(KINDS, ("acquire", "again", "release", "block")),
    *itertools.product(WAITING, ("wait",)),
    ("lock", "release_by_token"),
    ("lock", "all"),
    ("lock", "all_again"),
    ("barrier", "alone"),
    ("barrier", "first"),
]


class World:
    """The client under test, a rival, and the grants that the first one's code holds."""

    def __init__(self, node, client: Client, rival: Client, calls: FaultyCalls) -> None:
        self.node, self.client, self.rival, self.calls = node, client, rival, calls
        self.ledger: list[LockGrant] = []
        self._numbers = itertools.count()

    def new_name(self) -> str:
        return f"name-{next(self._numbers)}"

    async def release(self, kind: str, grant: LockGrant, client: Client | None = None) -> None:
        part = getattr(client or self.client, KINDS[kind].part)
        await getattr(part, KINDS[kind].release)(grant)

    def stored(self) -> tuple[set[int], list]:
        """Return the tokens of the client's grants, and its places in queues."""
        tables, own = self.node.server.state_machine.state.lock_tables, self.client.session_id
        grants = (*tables.locks.values(), *tables.shares.values())
        waiters = [one for one in tables.waiters.values() if one.session_id == own]
        waiters = [one.lock[1] for one in waiters if one.lock[1] != "busy"]
        return {one.token for one in grants if one.session_id == own}, waiters

    async def check(self, trial: object) -> None:
        """End all faults, and compare the store with the ledger. Then release everything."""
        self.calls.decide = lambda request: None
        await asyncio.sleep(2)
        await self.calls.deliver_late()
        assert self.stored() == ({one.fencing_token for one in self.ledger}, []), trial
        assert not any(one.lost.is_set() for one in self.ledger), trial
        while self.ledger:
            await self.client.locks.release(self.ledger.pop())
        await asyncio.sleep(0.1)
        assert self.stored() == (set(), []), trial

    async def prepare(self, kind: str, action: str):  # noqa: C901
        """Return the call of one trial, and what a rival does meanwhile."""
        client, rival, name = self.client, self.rival, self.new_name()
        if kind == "barrier":
            parties = 1 if action == "alone" else 2
            arrival = rival.barriers.wait(name, parties, wait_ms=10)
            return client.barriers.wait(name, parties, wait_ms=WAIT_MS), arrival
        calls, nothing = KINDS[kind], asyncio.sleep(0)

        async def acquire(**more) -> None:
            grant = await calls.acquire(client, name, wait_ms=WAIT_MS, **more)
            if not any(one.fencing_token == grant.fencing_token for one in self.ledger):
                self.ledger.append(grant)

        async def block(manager) -> None:
            async with manager:
                if action == "all_again":
                    self.ledger.pop()  # a holder has one grant, which the end of the block releases
                await asyncio.sleep(0)

        async def release() -> None:
            grant = self.ledger.pop()
            if action == "release":
                await self.release(kind, grant)
            else:
                await client.locks.release_by_token(name, grant.fencing_token)

        if action in ("again", "all_again", "release", "release_by_token"):
            await acquire(holder="me")
        match action:
            case "acquire":
                return acquire(), nothing
            case "again":
                return acquire(holder="me"), nothing
            case "block":
                return block(calls.block(client, name, wait_ms=WAIT_MS)), nothing
            case "all" | "all_again":
                names = [name, f"{name}/b"]
                return block(client.locks.lock_all(names, holder="me", wait_ms=WAIT_MS)), nothing
            case "wait":
                nothing.close()
                blocking = KINDS["lock" if kind == "shared" else kind]
                blocker = await blocking.acquire(rival, name, wait_ms=1)
                return acquire(), self.release(kind, blocker, rival)
        return release(), nothing


@contextlib.asynccontextmanager
async def world(monkeypatch):
    async with (
        local_node() as node,
        Client(node.address, session_ttl_ms=600_000, timeout_ms=TIMEOUT_MS) as client,
        Client(node.address, session_ttl_ms=600_000) as rival,
    ):
        await client.open_session()
        yield World(node, client, rival, FaultyCalls(client, monkeypatch))


@contextlib.asynccontextmanager
async def older_call_in_flight(here: World):
    """Keep the client from acknowledging later sequences, as a standby's campaign does. The node
    then still accepts a request that its caller has given up."""
    await here.rival.locks.acquire("busy")
    waiting = asyncio.ensure_future(here.client.locks.acquire("busy", wait_ms=DAY_MS))
    await asyncio.sleep(0.01)
    try:
        yield
    finally:
        waiting.cancel()
        await asyncio.wait({waiting})


async def later(work, seconds: float) -> None:
    await asyncio.sleep(seconds)
    with contextlib.suppress(CoordError):
        await work


async def outcome_of(task: asyncio.Task) -> None:
    with contextlib.suppress(CoordError, asyncio.CancelledError):
        await task


def failing_from(first: int, fault: Fault, then: Fault | None) -> Callable:
    """Return a `decide` that gives one request a fault, and all later ones another."""
    numbers = itertools.count()

    def decide(request):
        number = next(numbers)
        return None if number < first else fault if number == first else then

    return decide


@pytest.mark.parametrize(("kind", "action"), TRIALS)
async def test_a_call_is_cancelled_at_every_await(monkeypatch, kind, action):
    async with world(monkeypatch) as here:
        for iteration in itertools.count(1):  # a task that never starts has made no call
            call, meanwhile = await here.prepare(kind, action)
            task = asyncio.ensure_future(call)
            rival = asyncio.ensure_future(later(meanwhile, 0.01))
            with cancelled_in_iteration(task, iteration) as was_cancelled:
                await outcome_of(task)
            await rival
            await here.check(f"cancelled in iteration {iteration}")
            if not was_cancelled:
                break
        assert iteration > 10


@pytest.mark.parametrize(("kind", "action"), TRIALS)
async def test_a_call_is_cancelled_during_an_outage(monkeypatch, kind, action):
    """The outage begins with the call's first or second request, and outlasts every timeout."""
    async with world(monkeypatch) as here, older_call_in_flight(here):
        for first, fate, cancels in itertools.product((0, 1), FATES, (1, 2)):
            call, meanwhile = await here.prepare(kind, action)
            fault = Fault("SHUTTING_DOWN", fate)
            here.calls.decide = failing_from(first, fault, Fault("UNREACHABLE", "lost"))
            task = asyncio.ensure_future(call)
            for _ in range(cancels):
                await asyncio.sleep(0.05)
                task.cancel()
            await outcome_of(task)
            await later(meanwhile, 3 * TIMEOUT_MS / 1_000)
            await here.check((first, fault, cancels))


async def fail_with_each(here: World, kind: str, action: str, faults) -> None:
    # The last request of a block is its release.
    for first, fault in itertools.product(range({"block": 2, "all": 4}.get(action, 1)), faults):
        call, meanwhile = await here.prepare(kind, action)
        # A call repeats a retryable error, so that one stays until the call has given up.
        then = fault._replace(request="lost") if REASONS[fault.reason][1] else None
        here.calls.decide = failing_from(first, fault, then)
        rival = asyncio.ensure_future(later(meanwhile, 0.01))
        with contextlib.suppress(TimeoutError, CoordError):
            await asyncio.wait_for(call, 2 * TIMEOUT_MS / 1_000)
        await rival
        await here.check((first, fault))


@pytest.mark.parametrize(("kind", "action"), TRIALS)
@pytest.mark.parametrize("share", [8, pytest.param(1, marks=pytest.mark.long)])
async def test_a_call_fails_with_every_error(monkeypatch, kind, action, share):
    """All kinds share their code, so by default each trial takes its own eighth of the errors."""
    errors = ERRORS[TRIALS.index((kind, action)) % share :: share]
    async with world(monkeypatch) as here, older_call_in_flight(here):
        await fail_with_each(
            here, kind, action, [*map(Fault._make, itertools.product(errors, FATES))]
        )


@pytest.mark.parametrize("kind", WAITING)
async def test_a_waiter_gives_up_while_the_cluster_restarts(monkeypatch, kind):
    async with world(monkeypatch) as here:
        blocking = KINDS["lock" if kind == "shared" else kind]
        await blocking.acquire(here.rival, "x", wait_ms=1)
        stopping = Fault("SHUTTING_DOWN", "applied")
        here.calls.decide = failing_from(0, stopping, Fault("UNREACHABLE", "lost"))
        # The time of a wait does not run while the cluster is down.
        monkeypatch.setattr("coord.core.locks.transitions.set_leaving", lambda *_: None)
        monkeypatch.setattr("coord.node.rpc.services.lock_leaving.LockLeaving.add", lambda *_: None)
        with pytest.raises(CoordError) as error:
            await KINDS[kind].acquire(here.client, "x", wait_ms=500)
        assert error.value.definite
        assert here.stored() == (set(), ["x"])
        await here.check(kind)


async def test_a_release_that_its_caller_repeats_succeeds(monkeypatch):
    async with world(monkeypatch) as here:
        grant = await here.client.locks.acquire("x")
        here.calls.decide = lambda request: Fault("UNREACHABLE", "lost")
        with pytest.raises(CoordError):
            await here.client.locks.release(grant)
        await here.check("the cleanup comes first")
        await here.client.locks.release(grant)
        with pytest.raises(CoordError, match="not held"):
            await here.client.locks.release(grant)


@pytest.mark.parametrize("is_release_first", [True, False])
async def test_one_holder_acquires_and_releases_concurrently(monkeypatch, is_release_first):
    async with world(monkeypatch) as here:
        locks = here.client.locks
        first = await locks.acquire("x", holder="me")
        if is_release_first:  # but it is slow, so that the other call would overtake it
            here.calls.decide = failing_from(0, Fault("BUSY", "lost"), None)
            _, second = await asyncio.gather(locks.release(first), locks.acquire("x", holder="me"))
            here.ledger.append(second)
        else:
            second, _ = await asyncio.gather(locks.acquire("x", holder="me"), locks.release(first))
            assert second.lost.is_set()
        await here.check(is_release_first)


async def test_a_late_repetition_does_not_outlive_the_grant(monkeypatch):
    async with world(monkeypatch) as here, older_call_in_flight(here):
        grant = await here.client.locks.acquire("x", holder="me")
        here.calls.decide = failing_from(0, Fault("INTERNAL", "late"), None)
        with pytest.raises(CoordError):
            await here.client.locks.acquire("x", holder="me")
        await here.client.locks.release(grant)
        await here.check("the request arrives after the release")


@pytest.mark.parametrize("reason", ["UNAUTHENTICATED", "LIMIT_EXCEEDED", "INTERNAL"])
async def test_a_cleanup_outlasts_errors_that_calls_do_not_repeat(monkeypatch, reason):
    async with world(monkeypatch) as here:
        grant = await here.client.semaphores.acquire("x", 1)
        here.calls.decide = lambda request: Fault(reason, "lost")
        with pytest.raises(CoordError):
            await here.client.semaphores.release(grant)
        await asyncio.sleep(5)
        await here.check(reason)


@pytest.mark.parametrize("reason", ["UNAUTHENTICATED", "DISK_FULL"])
async def test_a_call_reports_why_the_cleanup_before_it_is_refused(monkeypatch, reason):
    async with world(monkeypatch) as here:
        here.calls.decide = lambda request: Fault(reason, "lost")
        for _ in range(3):
            with pytest.raises(CoordError) as error:
                await here.client.locks.acquire("x", holder="me", wait_ms=WAIT_MS)
            assert error.value.reason == reason
        await here.check(reason)


async def test_a_cleanup_ends_with_a_final_answer_or_with_its_session(monkeypatch):
    async with world(monkeypatch) as here:
        sent = []
        reasons = {"denied": "PERMISSION_DENIED", "down": "UNREACHABLE"}
        here.calls.decide = lambda one: sent.append(one.name) or Fault(reasons[one.name], "lost")
        for name in reasons:
            with pytest.raises(CoordError):
                await here.client.locks.acquire(name)
        await here.rival.sessions.close(here.client.session_id)
        await asyncio.sleep(1_000)
        assert sent.count("denied") == 2
        contenders = here.client.locks._grants._contenders
        assert contenders._active == contenders._leaving == contenders._releases == {}


@pytest.mark.parametrize("reason", ["NO_LEADER", "BUSY", "UNREACHABLE"])
async def test_a_retry_fails_with_the_error_of_the_outage(monkeypatch, reason):
    """A retry loop may catch only that type, although the retry waits for a cleanup."""
    async with world(monkeypatch) as here:
        here.calls.decide = lambda request: Fault(reason, "lost")
        for _ in range(3):
            with pytest.raises(REASONS[reason][0]):
                await here.client.locks.acquire("x", holder="me")
        await here.check(reason)


async def test_an_outage_does_not_pile_up_cleanups(monkeypatch):
    async with world(monkeypatch) as here:
        sent = set()
        here.calls.decide = lambda request: sent.add(request.name) or Fault("NO_LEADER", "applied")
        for _ in range(4):
            calls = [here.client.locks.acquire(here.new_name()) for _ in range(150)]
            errors = await asyncio.gather(*calls, return_exceptions=True)
            assert all(isinstance(one, CoordError) and one.definite for one in errors)
        assert len(sent) == 300
        await here.check("after the outage")


@pytest.mark.parametrize("seeds", [range(8), pytest.param(range(8, 300), marks=pytest.mark.long)])
async def test_holders_keep_their_newer_grants(monkeypatch, seeds):
    """Each holder takes one name again and again, while requests fail or arrive late."""

    async def holder(here: World, rng: random.Random, own: str) -> None:
        kind = rng.choice([*KINDS])
        for _ in range(15):
            with contextlib.suppress(TimeoutError, CoordError):
                async with asyncio.timeout(rng.choice([0.001, 0.003, 0.05, 5, 5])):
                    grant = await KINDS[kind].acquire(here.client, kind, holder=own, wait_ms=200)
                if grant is None:
                    continue
                await here.calls.deliver_late()
                await asyncio.sleep(rng.choice([0, 0.1]))
                assert grant.fencing_token in here.stored()[0]
                assert not grant.lost.is_set()
                async with asyncio.timeout(rng.choice([0.001, 0.05, 5, 5])):
                    await here.release(kind, grant)

    def outages(rng: random.Random) -> Callable:
        loop, until_s = asyncio.get_running_loop(), 0.0

        def decide(request):
            nonlocal until_s
            if rng.random() < 0.1:
                until_s = loop.time() + rng.choice([0.001, 0.1, 0.7])
            return Fault(rng.choice(OUTAGES), rng.choice(FATES)) if loop.time() < until_s else None

        return decide

    async with world(monkeypatch) as here, older_call_in_flight(here):
        for seed in seeds:
            random.seed(seed)  # the client's pauses
            rng = random.Random(seed)
            here.calls.decide = outages(rng)
            await asyncio.gather(*(holder(here, rng, f"holder-{one}") for one in range(5)))
            await here.check(f"seed {seed}")
