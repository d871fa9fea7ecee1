"""The coordination primitives through the client and a node, on virtual time."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest

from agentnode import Agent, AsyncTaskContext
from coord.cli.exits import CommandError
from coord.cli.keys import grants as cli_grants
from coord.cli.keys.under_lock import Ended
from coord.client import (
    Client,
    CoordError,
    Fence,
    LockNotAcquiredError,
    SessionExpiredError,
    StaleFencingTokenError,
)
from coord.replication.port import Role
from coord.testing import LocalCluster
from tests.support.pages import Shell
from tests.support.rpc import LocalNode, local_node
from tests.support.virtual_time import now_s, on_virtual_time

Connect = Callable[..., Client]


@contextlib.asynccontextmanager
async def cluster(**settings: Any) -> AsyncIterator[tuple[LocalNode, Connect]]:
    async with local_node(**settings) as node, contextlib.AsyncExitStack() as stack:

        def connect(name: str = "c", **options: Any) -> Client:
            client = Client(node.address, name=name, **options)
            stack.push_async_callback(client.close)
            return client

        yield node, connect


async def started(work: Any) -> asyncio.Task[Any]:
    """Start a call, and return once it has done all that it can."""
    task = asyncio.ensure_future(work)
    await asyncio.sleep(0.2)
    return task


async def fail_over(node: LocalNode, seconds: float) -> None:
    node.replicator.set_role(Role.FOLLOWER)
    await asyncio.sleep(seconds)
    node.replicator.set_role(Role.LEADER)


TAKE: dict[str, Callable[[Client], Any]] = {
    "exclusive": lambda client: client.locks.acquire("x"),
    "shared": lambda client: client.locks.acquire("x", shared=True),
    "semaphore": lambda client: client.semaphores.acquire("x", 2),
    "election": lambda client: client.elections.campaign("x"),
    "group": lambda client: client.groups.join("x"),
}


@on_virtual_time
@pytest.mark.parametrize("kind", TAKE)
async def test_a_holder_is_told_of_its_loss_immediately(kind: str) -> None:
    """And not at its next renewal, or never (CURATOR-206)."""
    async with cluster() as (node, connect):
        client, operator = connect(session_ttl_ms=600_000), connect()
        kept, grant = await client.locks.acquire("other"), await TAKE[kind](client)
        assert kept is not None
        await fail_over(node, 1)
        await asyncio.sleep(40)  # longer than one poll
        assert not grant.lost.is_set()
        await operator.locks.release_by_token("x", grant.fencing_token)
        await asyncio.wait_for(grant.lost.wait(), 0.1)
        with pytest.raises(StaleFencingTokenError, match="'x' is no longer held"):
            await client.kv.put("k", "late", fence=grant.fence)
        assert not kept.lost.is_set()
        await operator.sessions.close(client.session_id)
        await asyncio.wait_for(kept.lost.wait(), 0.1)


@on_virtual_time
@pytest.mark.parametrize("shared", [False, True])
async def test_a_wait_longer_than_the_ttl_gives_a_valid_grant(shared: bool) -> None:
    async with cluster() as (_, connect):
        client = connect()
        first = await client.locks.acquire("x")
        assert first is not None
        waiting = await started(
            client.locks.acquire("x", ttl_ms=1_000, wait_ms=9_000, shared=shared)
        )
        await asyncio.sleep(3)
        await client.locks.release(first)
        grant = await waiting
        await asyncio.sleep(0.9)
        assert not grant.lost.is_set()
        assert await client.locks.refresh(grant) == 1_000


@on_virtual_time
async def test_a_cancelled_wait_leaks_no_permit_even_in_an_outage() -> None:
    async with cluster() as (node, connect):
        client = connect(session_ttl_ms=600_000)
        first = await client.semaphores.acquire("x", 1)
        assert first is not None
        waiting = await started(client.semaphores.acquire("x", 1, wait_ms=500_000))
        outage = await started(fail_over(node, 30))
        waiting.cancel()
        await outage
        await client.semaphores.release(first)
        await asyncio.sleep(1)
        assert await client.semaphores.get("x") is None


@on_virtual_time
async def test_several_locks_in_opposite_orders_do_not_deadlock() -> None:
    async with cluster() as (_, connect):
        inside: list[str] = []

        async def transfer(names: str) -> None:
            async with connect().locks.lock_all(list(names), wait_ms=5_000):
                inside.extend(names)
                await asyncio.sleep(0.1)
                assert len(inside) == len(set(inside))
                for name in names:
                    inside.remove(name)

        await asyncio.gather(*map(transfer, ["ab", "ba", "bc", "ca", "cba"]))


@on_virtual_time
async def test_several_locks_are_held_and_lost_together() -> None:
    async with cluster() as (_, connect):
        client, other = connect(), connect()
        await other.locks.acquire("b", shared=True)
        began_s = now_s()
        with pytest.raises(LockNotAcquiredError, match="'b'"):
            async with client.locks.lock_all(["b", "a"], wait_ms=1_000):
                pytest.fail("it has both")
        assert now_s() - began_s == pytest.approx(1, abs=0.2)
        assert await client.locks.get("a") is None
        async with client.locks.lock_all(["b", "a"], shared=["b"]) as held:
            await client.kv.put("k", "v", fence=held.fence)
            await other.locks.release_by_token("b", held.grants["b"].fencing_token)
            await asyncio.wait_for(held.lost.wait(), 0.1)
        assert [one.name for one in await client.locks.list() if one.shared] == ["b"]
        with pytest.raises(TypeError, match="not a single string"):
            async with client.locks.lock_all("ab"):
                pytest.fail("it took each letter for a name")


@on_virtual_time
async def test_a_barrier_keeps_its_rounds_apart_through_a_failover() -> None:
    async with cluster() as (node, connect):

        async def party(pause_s: float) -> list[Any]:
            client, passes = connect(), []
            for _ in range(4):
                await asyncio.sleep(pause_s)
                passes.append(await client.barriers.wait("x", 3))
            return passes

        *parties, _ = await asyncio.gather(
            party(0), party(0.3), party(2), _later(fail_over(node, 1))
        )
        for together in zip(*parties, strict=True):
            assert len({one.generation for one in together}) == 1
            assert sorted(one.index for one in together) == [0, 1, 2]
        await asyncio.sleep(1)
        assert not len(node.server.state_machine.state.lock_tables.shares)


async def _later(work: Any) -> None:
    await asyncio.sleep(3)
    await work


@on_virtual_time
async def test_the_parties_of_a_barrier_wait_for_a_replacement_of_one_that_died() -> None:
    async with cluster() as (_, connect):
        client, dying = connect(), connect()
        survivor = await started(client.barriers.wait("x", 3))
        doomed = await started(dying.barriers.wait("x", 3))
        await client.sessions.close(dying.session_id)
        with pytest.raises(SessionExpiredError):
            await doomed
        with pytest.raises(LockNotAcquiredError, match="did not get its 3 parties"):
            await client.barriers.wait("x", 3, wait_ms=1_000)
        await asyncio.gather(survivor, client.barriers.wait("x", 3), client.barriers.wait("x", 3))


@on_virtual_time
async def test_observers_follow_an_election_and_a_group_through_an_outage() -> None:
    async with cluster() as (node, connect):
        first, second, observer = connect(), connect(), connect(timeout_ms=1_000)
        leaders, members = observer.elections.observe("x"), observer.groups.observe("x")
        assert (await anext(leaders), await anext(members)) == (None, ())
        grant = await first.elections.campaign("x", "one")
        assert grant is not None
        await first.groups.join("x", "one"), await second.groups.join("x", "two")
        candidate = await started(second.elections.campaign("x", "two"))
        await first.elections.proclaim(grant, "ready")
        leader = await anext(leaders)
        assert leader is not None
        assert (leader.value, leader.fencing_token) == (b"ready", grant.fencing_token)
        assert [one.value for one in await anext(members)] == [b"one", b"two"]
        change = await started(asyncio.gather(anext(leaders), anext(members)))
        await fail_over(node, 13)
        await asyncio.sleep(12)
        assert not change.done()
        await first.close()
        leader, left = await asyncio.wait_for(change, 0.1)
        assert leader.fencing_token == (await candidate).fencing_token > grant.fencing_token
        assert [one.value for one in left] == [b"two"]
        await leaders.aclose(), await members.aclose()


async def test_a_worker_that_lost_its_task_cannot_overwrite_its_successor() -> None:
    agent, fences = Agent(), []

    @agent.task(max_attempts=2)
    async def save(ctx: AsyncTaskContext) -> None:
        fences.append(ctx.fence)
        await ctx.client.kv.put("state", f"attempt {len(fences)}", fence=ctx.fence)
        if len(fences) == 1:
            raise RuntimeError("try again")
        with pytest.raises(StaleFencingTokenError, match=f"task {ctx.task_id} is no longer held"):
            await ctx.client.kv.compare_and_set("other", 0, "late", fence=fences[0])
        assert not await ctx.client.kv.compare_and_set("state", 0, "new", fence=ctx.fence)

    async with LocalCluster(roles=["worker"]) as local:
        local.work(agent)
        await (await save.submit()).result()
        kv = local.client.kv
        for write in (kv.delete, kv.delete_prefix):
            with pytest.raises(StaleFencingTokenError):
                await write("state", fence=fences[1])  # the task has finished
        with pytest.raises(TypeError, match="must be a Fence"):
            await kv.put("state", "x", fence=fences[1].fencing_token)
        with pytest.raises(CoordError, match="number of fences is 0"):
            await kv.put("state", "x", fence=[])
        with pytest.raises(StaleFencingTokenError):
            await kv.put("state", "x", fence=Fence.task("no such task", 1))
        assert [one.value for one in await kv.get_prefix("")] == [b"attempt 2"]


@on_virtual_time
async def test_explain_names_the_blocker_and_the_cycle() -> None:
    async with cluster() as (node, connect):
        shell, ada, bob = Shell([node.address]), connect("ada"), connect("bob")
        assert await shell.run("coord lock explain a") == "Lock a is free.\n"
        await ada.locks.acquire("a"), await bob.locks.acquire("b")
        waits = [await started(bob.locks.acquire("a", wait_ms=9_000))]
        said = await shell.run("coord lock explain a")
        assert "held by:\n  ada#1" in said
        assert said.endswith("No deadlock.\n")
        waits.append(await started(ada.locks.acquire("b", wait_ms=9_000)))
        found = json.loads(await shell.run("coord lock explain a -o json"))
        assert [(one["name"], one["holder"]) for one in found["cycle"]] == [
            ("a", "ada#1"),
            ("b", "bob#1"),
        ]
        said = await shell.run("coord lock explain a")
        assert "Deadlock cycle:" in said
        await shell.run(said.rpartition("To break it: ")[2])
        assert await waits[0]
        waits[1].cancel()


@pytest.mark.slow
@on_virtual_time
@pytest.mark.parametrize(
    ("line", "names", "command", "look", "shown"),
    [
        ("lock acquire b a --shared -- run -x", "ab", ["run", "-x"], "lock list", "(shared by 1)"),
        ("lock acquire a run it", "a", ["run", "it"], "lock get a", "fencing token"),
        ("lock acquire -- a run -- it", "a", ["run", "--", "it"], "lock list", "a"),
        (
            "semaphore acquire a --limit 3 --permits 2 run",
            "a",
            ["run"],
            "semaphore get a",
            "2 of 3",
        ),
        ("election campaign a --value v1 -- run", "a", ["run"], "election leader a", ": v1"),
        ("group join a --holder m1 -- run", "a", ["run"], "group members a", "m1"),
    ],
)
async def test_commands_run_under_their_grants(
    line: str,
    names: str,
    command: list[str],
    look: str,
    shown: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with cluster() as (node, _):
        shell, seen, noun = Shell([node.address]), [], line.partition(" ")[0]

        async def run_under(words: list[str], grant: Any, tokens: dict[str, int]) -> Ended:
            listed = json.loads(await shell.run(f"coord {noun} list -o json"))[f"{noun}s"]
            assert {one["name"]: one["fencing_token"] for one in listed} == tokens
            assert shown in await shell.run(f"coord {look}")
            assert "a" in (await shell.run(f"coord {noun} list")).split()
            seen.append(("".join(tokens), words))
            await shell.run(f"coord {noun} release {names[-1]} --token {tokens[names[-1]]}")
            await asyncio.wait_for(grant.lost.wait(), 0.1)
            return Ended(0, for_the_lease=False)

        monkeypatch.setattr(cli_grants, "run_under", run_under)
        with pytest.raises(CommandError, match=f"{noun} '{names[-1]}' was lost"):
            await shell.run(f"coord {line}")
        assert seen == [(names, command)]


@on_virtual_time
async def test_the_barrier_commands() -> None:
    async with cluster() as (node, connect):
        shell = Shell([node.address])
        first = await started(connect("ada").barriers.wait("x", 2))
        assert "ada#1" in await shell.run("coord barrier list")
        passed = json.loads(await shell.run("coord barrier wait x --parties 2 -o json"))
        assert (passed["index"], passed["generation"]) == (1, (await first).generation)


@on_virtual_time
@pytest.mark.parametrize("write", ["put k v", "del k", "del k --prefix", "txn --then 'del k'"])
async def test_fenced_writes_from_the_command_line(write: str) -> None:
    async with cluster() as (node, connect):
        shell, client = Shell([node.address]), connect()
        async with client.locks.lock("db:main") as grant:
            fence = f"--fence db:main:{grant.fencing_token}"
            await shell.run(f"coord kv put k first {fence}")
        with pytest.raises(StaleFencingTokenError):
            await shell.run(f"coord kv {write} {fence}")
        with pytest.raises(CommandError, match="is not NAME:TOKEN"):
            await shell.run(f"coord kv {write} --fence :")
        assert [one.value for one in await client.kv.get_prefix("k")] == [b"first"]
