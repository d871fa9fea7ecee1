"""The tools of `coord mcp --worker`, driven by the official client on virtual time."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial
from typing import Any

import pytest

from tests.support.extras import needs_extra

needs_extra("mcp")

import mcp

from coord.client import Client, TaskState
from coord.client.holdings.listing import list_holdings, path_holders
from coord.integrations.mcp import create_server
from coord.integrations.mcp.keeper import Keeper
from coord.integrations.mcp.worker import worker_server
from coord.testing import LocalCluster
from tests.support.assistants import call_tool
from tests.support.failing_commands import Calls, held

pytestmark = pytest.mark.slow

TOOLS = {"claim", "complete", "fail", "release", "lock", "unlock", "holders", "send", "receive"}


@asynccontextmanager
async def session(
    cluster: LocalCluster, *, attached: bool = True
) -> AsyncIterator[Callable[..., Awaitable[Any]]]:
    async with (
        Keeper(cluster.client, 300_000, None, attached=attached) as keeper,
        mcp.Client(worker_server(keeper)) as client,
    ):
        yield partial(call_tool, client)


async def submit(cluster: LocalCluster, payload: bytes = b"work") -> str:
    return (await cluster.client.tasks.submit("default", payload)).task_id


async def test_each_flag_adds_only_its_own_tools(cluster: LocalCluster) -> None:
    async def names(server: Any) -> set[str]:
        return {tool.name for tool in await server.list_tools()}

    keeper = Keeper(cluster.client, 1_000, None, attached=False)
    writes = await names(create_server(cluster.client, allow_writes=True))
    assert await names(worker_server(keeper)) == TOOLS
    assert writes.isdisjoint(TOOLS)
    assert await names(worker_server(keeper, allow_writes=True)) == TOOLS | writes


async def test_repeated_calls_claim_and_complete_once(cluster: LocalCluster) -> None:
    first, second = await submit(cluster), await submit(cluster)
    async with session(cluster) as call:
        claims = await asyncio.gather(*(call("claim", holder="ann") for _ in range(3)))
        (handle,) = {one["handle"] for one in claims}
        assert claims[0]["payload"] == "work"
        assert sorted("note" in one for one in claims) == [False, True, True]
        ends = [call("complete", handle=handle, result="true") for _ in range(2)]
        assert [one["state"] for one in await asyncio.gather(*ends)] == ["completed"] * 2
        assert "Nothing changed" in await call("fail", handle=handle, error="late")
        assert (await cluster.client.tasks.get(first)).result == b'"true"'
        assert (await call("claim", holder="ann"))["task"] == second
        assert "In progress with others: 1" in (await call("claim", holder="bob"))["note"]


async def test_the_next_holder_learns_of_earlier_work(cluster: LocalCluster) -> None:
    await submit(cluster)
    async with session(cluster) as call:
        first = await call("claim", holder="ann")
        assert "earlier_attempt" not in first
        await call("release", handle=first["handle"], reason="half is on branch a", delay_ms=0)
        earlier = (await call("claim", holder="bob"))["earlier_attempt"]
        assert (earlier["by"], "half is on branch a" in earlier["ended"]) == ("ann", True)
    async with session(cluster) as call:
        last = await call("claim", holder="eve")
        assert last["earlier_attempt"] == {"by": "bob", "ended": "its assistant's session ended"}
        await call("release", handle=last["handle"], delay_ms=0)
        assert (await call("claim", holder="ann"))["earlier_attempt"]["by"] == "eve"


async def test_equal_names_in_two_sessions_share_nothing(cluster: LocalCluster) -> None:
    tasks = [await submit(cluster), await submit(cluster)]
    async with session(cluster) as one, session(cluster) as other:
        assert [(await call("claim", holder="ai"))["task"] for call in (one, other)] == tasks
        locks = [await call("lock", holder="ai", paths=["a"], purpose="") for call in (one, other)]
        assert [lock["locked"] for lock in locks] == [True, False]


async def test_subagents_of_one_server_exclude_each_other(cluster: LocalCluster) -> None:
    await submit(cluster)
    async with session(cluster) as call:
        handle = (await call("claim", holder="ann"))["handle"]
        lock = partial(call, "lock", holder="ann", handle=handle, purpose='say "hi"\n')
        for paths in (["src/api/"], ["src/api/"], ["src/api/a.py", "docs"]):
            assert await lock(paths=paths) == {"locked": True, "handle": handle}
        assert "Pass that handle" in (await lock(paths=["src"], handle=""))["note"]
        assert "belongs to 'ann'" in await lock(paths=["b"], holder="bob")
        wanted = partial(call, "lock", holder="bob", paths=["b", "src/api/b.py"], purpose="b")
        assert (await wanted())["held_by"] == [
            r"""'ann' holds src/api for "say \"hi\"", until its session ends or is idle for 5 min"""
        ]
        waiting = asyncio.create_task(wanted(wait_ms=50_000))
        await cluster.advance(40)
        assert await call("unlock", handle=handle) == {"unlocked": True}
        own = (await waiting)["handle"]
        assert (await wanted())["handle"] == own
        assert "unlock it instead" in await call("complete", handle=own)
        assert (await lock(paths=["docs"]))["locked"]
        assert (await call("complete", handle=handle))["state"] == "completed"
        for _ in range(2):
            assert await call("unlock", handle=own) == {"unlocked": True}
        assert await cluster.client.locks.list() == await cluster.client.groups.list() == []


@pytest.mark.parametrize("directory", ["src/api", "src", "."])
async def test_a_lock_widens_to_a_directory(cluster: LocalCluster, directory: str) -> None:
    async with session(cluster) as call:
        ann, bob = (partial(call, "lock", holder=name, purpose="") for name in ("ann", "bob"))
        handle = (await ann(paths=["src/api/a.py"]))["handle"]
        other = (await bob(paths=["src/api/b.py"]))["handle"]
        widen = partial(ann, paths=[directory], handle=handle)
        (blocker,) = (await widen())["held_by"]
        assert blocker.startswith("'bob' holds src/api/b.py")
        assert not (await bob(paths=["src/api/a.py"]))["locked"]
        waiting = asyncio.create_task(widen(wait_ms=50_000))
        await cluster.advance(2)
        assert (await bob(paths=["src/api/c.py"], handle=other))["locked"]
        await call("unlock", handle=other)
        assert await waiting == await widen() == {"locked": True, "handle": handle}
        assert (await ann(paths=["src/api/d.py"], handle=handle))["locked"]
        for path in ("src/api/b.py", "src/api/v2/c.py", "src/api", "."):
            assert (await bob(paths=[path]))["held_by"][0].startswith("'ann' holds")
            assert {one.holder for _, one in await path_holders(cluster.client, [path])} == {"ann"}
        waiting = asyncio.create_task(bob(paths=["src/api/b.py"], wait_ms=50_000))
        await cluster.advance(2)
        await call("unlock", handle=handle)
        await call("unlock", handle=(await waiting)["handle"])
        assert await cluster.client.locks.list() == []


async def test_the_end_of_a_session_releases_everything(cluster: LocalCluster) -> None:
    task_id = await submit(cluster)
    async with session(cluster) as call:
        await call("claim", holder="ann")
        await call("lock", holder="bob", paths=["a"], purpose="")
        await cluster.advance(minutes=4)
        assert len(await list_holdings(cluster.client)) == 2
    task = await cluster.client.tasks.get(task_id)
    assert (task.state, task.attempt, task.lost_leases) == (TaskState.READY, 0, 0)
    assert await cluster.client.locks.list() == []


@pytest.mark.parametrize("attached", [True, False])
async def test_only_the_idle_holder_loses_its_work(cluster: LocalCluster, attached: bool) -> None:
    await submit(cluster), await submit(cluster)
    async with session(cluster, attached=attached) as call:
        handles = {name: (await call("claim", holder=name))["handle"] for name in ("ann", "bob")}
        for name, handle in handles.items():
            await call("lock", holder=name, handle=handle, paths=[name], purpose="")
        for _ in range(2):
            await cluster.advance(minutes=3)
            await call("receive", holder="ann")
        assert {one.holder for one in await list_holdings(cluster.client)} == {"ann"}
        lost = await call("send", holder="bob", to="ann", text="hello")
        assert (lost[:5], "STOP" in lost) == ("LOST:", True)
        assert await call("receive", holder="ann") == {"message": None}
        assert (await call("complete", handle=handles["bob"])).startswith("LOST:")
        assert (await call("complete", handle=handles["ann"]))["state"] == "completed"
        assert (await call("claim", holder="bob", wait_ms=50_000))["task"]


@pytest.mark.parametrize("pause_s", [0, 60])
async def test_a_lost_lock_stops_a_completion(cluster: LocalCluster, pause_s: int) -> None:
    await submit(cluster)
    async with session(cluster) as call:
        handle = (await call("claim", holder="ann"))["handle"]
        lock = partial(call, "lock", holder="ann", handle=handle, paths=["a", "b"], purpose="")
        await lock()
        taken = await cluster.client.locks.get("path:/a")
        assert taken is not None
        await cluster.client.locks.release_by_token(taken.name, taken.fencing_token)
        await cluster.advance(pause_s)
        assert (await call("complete", handle=handle)).startswith("LOST: the lock on a, b ")
        assert (await lock())["locked"]
        assert (await call("complete", handle=handle))["state"] == "completed"


async def test_any_http_server_can_continue_a_handle(cluster: LocalCluster) -> None:
    await submit(cluster)
    async with session(cluster, attached=False) as one:
        handle = (await one("claim", holder="ann"))["handle"]
        async with session(cluster, attached=False) as other:
            assert (await other("claim", holder="ann"))["handle"] == handle
            await other("lock", holder="ann", handle=handle, paths=["a"], purpose="")
        for _ in range(2):
            await cluster.advance(minutes=4)
            async with session(cluster, attached=False) as other:
                assert len((await other("holders", holder="ann", handle=handle))["holders"]) == 2
        async with session(cluster, attached=False) as other:
            assert (await other("release", handle=handle))["state"] == "queued"
        assert (await one("holders", holder="ann")) == {"holders": [], "your_handles": []}


async def test_messages_reach_a_holder_by_name(cluster: LocalCluster) -> None:
    async with session(cluster) as call:
        for _ in range(2):
            sent = await call("send", holder="ann", to="bob", text='{"a": 1}', message_id="1")
        assert "Check the name" in sent["note"]
        assert (await call("holders", holder="bob"))["unread_messages"] == 1
        assert await call("receive", holder="bob") == {"from": "ann", "message": '{"a": 1}'}
        assert await call("receive", holder="bob", wait_ms=1_000) == {"message": None}


async def test_replies_are_bounded_and_bad_input_is_explained(cluster: LocalCluster) -> None:
    await submit(cluster, b"x" * 100_000)
    async with session(cluster) as call:
        claim = await call("claim", holder="ann")
        assert (len(claim["payload_start"]), claim["payload_bytes"]) == (16_000, 100_000)
        paths = [f"{number}/{'x' * 300}" for number in range(30)]
        await call("lock", holder="ann", paths=paths, purpose="\u00e9" * 200)
        assert len(str(await call("holders", holder="bob"))) < 1_000
        assert "not a handle" in await call("complete", handle=claim["task"])
        assert "printable" in await call("claim", holder="a\nb")
        assert "pattern" in await call("lock", holder="ann", paths=["src/**"], purpose="")
        assert "no argument 'path'" in await call("lock", holder="ann", path="a", purpose="")


@pytest.mark.parametrize("role", ["worker", "admin"])
async def test_another_users_handle_is_refused_and_keeps_its_paths(role: str) -> None:
    async with LocalCluster(roles=["worker"]) as cluster, session(cluster) as call:
        handle = (await call("lock", holder="ann", paths=["a.py"], purpose="a fix"))["handle"]
        await cluster.client.auth.put_user("bob", [role])
        async with (
            Client(token=(await cluster.client.auth.create_token("bob")).text) as bob,
            mcp.Client(worker_server(Keeper(bob, 300_000, None, attached=False))) as other,
        ):
            assert "another user" in await call_tool(other, "holders", holder="ann", handle=handle)
            assert "another user" in await call_tool(other, "unlock", handle=handle)
        assert await path_holders(cluster.client, ["a.py"])


async def test_only_tools_that_run_handlers_ask_for_approval(cluster: LocalCluster) -> None:
    server = worker_server(Keeper(cluster.client, 1_000, None, attached=False), allow_writes=True)
    hints = {one.name: one.annotations for one in await server.list_tools()}
    asking = {
        name
        for name, one in hints.items()
        if (one.destructive_hint, one.open_world_hint) != (False, False)
    }
    assert asking == {"submit", "start_workflow", "signal"}


async def test_prose_arrives_as_text_in_any_common_encoding(cluster: LocalCluster) -> None:
    text = "Rename the café page\r\n"
    async with session(cluster) as call:

        async def shown(payload: bytes) -> Any:
            return await call("claim", holder=await submit(cluster, payload))

        for encoding in ("utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32", "latin-1"):
            reply = await shown(text.encode(encoding))
            assert reply["payload"] == text
            assert ("payload_guessed_encoding" in reply) == ("utf-8" not in encoding)
            assert (await shown((text * 999).encode(encoding)))["payload_start"].startswith(text)
        assert (await shown("修复测试".encode("utf-16")))["payload"] == "修复测试"
        assert (await shown("a café".encode("latin-1")))["payload"] == "a café"
        for data in (b"\x89PNG\r\n\x1a\n", b"\xff\0\0\0", "Исправь тест".encode("cp1251")):
            assert "payload_base64" in await shown(data)


@pytest.mark.parametrize("tool", ["claim", "lock"])
@pytest.mark.parametrize(("cancelled", "outage_s"), [(True, 0), (False, 13), (False, 600)])
async def test_a_tool_that_fails_at_any_call_holds_nothing_unreported(
    cluster: LocalCluster, monkeypatch, tool: str, cancelled: bool, outage_s: int
) -> None:
    calls, more = Calls(cluster, monkeypatch), {"paths": ["a"], "purpose": ""}
    task_id = await submit(cluster)
    async with (
        Client(cluster.client.endpoints, timeout_ms=10_000) as own,
        Keeper(own, 3_600_000, None, attached=False) as keeper,
        mcp.Client(worker_server(keeper)) as client,
    ):
        for at in itertools.count():
            holder = f"ann{at}"
            call = partial(call_tool, client, tool, holder=holder, **more if tool == "lock" else {})
            running = asyncio.ensure_future(call())
            calls.arm(at, outage_s, running.cancel if cancelled else lambda: None)
            await asyncio.wait({running})
            await cluster.advance(1)
            if not running.cancelled() and isinstance(running.result(), dict):
                break
            calls.arm(-1, 0)
            if outage_s == 600 and "repeat this call" in running.result():
                ending = "release" if tool == "claim" else "unlock"
                handle = (await call())["handle"]
                delay = {"delay_ms": 0} if tool == "claim" else {}
                await call_tool(client, ending, handle=handle, **delay)
            assert await held(cluster.client) == [], at
            assert (await cluster.client.tasks.get(task_id)).lost_leases == 0
        assert at >= 4


async def test_a_cancelled_lock_leaves_the_earlier_locks_of_its_handle(
    cluster: LocalCluster, monkeypatch
) -> None:
    calls = Calls(cluster, monkeypatch)
    async with (
        Client(cluster.client.endpoints) as own,
        Keeper(own, 3_600_000, None, attached=False) as keeper,
        mcp.Client(worker_server(keeper)) as client,
    ):
        lock = partial(call_tool, client, "lock", holder="ann", purpose="")
        for at in itertools.count():
            handle = (await lock(paths=["a"]))["handle"]
            running = asyncio.ensure_future(lock(paths=["b"], handle=handle))
            calls.arm(at, 0, running.cancel)
            await asyncio.wait({running})
            await cluster.advance(1)
            if not calls.hit:
                break
            calls.arm(-1, 0)
            assert await path_holders(cluster.client, ["a"]), at
            assert not await path_holders(cluster.client, ["b"]), at
            reply = await call_tool(client, "unlock", handle=handle)
            assert await held(cluster.client) == [], (at, reply)
