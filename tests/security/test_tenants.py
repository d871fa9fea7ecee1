"""Two tenants use the same names for everything. Neither can read, change or erase the other's.

This tries the clients, commands and pages. `test_intruders.py` does the same with every method of
the API, and fails until a new one has a case. `tests/adapters/test_tenants.py` has the adapters."""

from __future__ import annotations

import asyncio
from base64 import b64encode
from collections.abc import Awaitable
from contextlib import aclosing, nullcontext
from typing import Any

import pytest

from agentnode import Agent, Context
from coord.cli.exits import CommandError
from coord.client import Compare, CoordError, Delete, Get, InvalidArgumentError, Put, Txn
from coord.client.sync import Client as BlockingClient
from coord.workflow.sparing import acting_for
from tests.support.dashboard import Dashboard
from tests.support.rpc import local_node
from tests.support.strict import claiming_as_last_release
from tests.support.tenants import Tenant, store_everything, tenants
from tests.support.web import web_client

pytestmark = pytest.mark.slow


async def contents(tenant: Tenant) -> list[Any]:
    """Return what `store_everything` has stored, by its names."""
    client = tenant.client
    return [
        (await client.kv.get(f"{tenant.name}/k")).value,
        await client.blobs.get(tenant.blob),
        await client.boards.named("b").get("k"),
        [one.spec.payload for one in await client.tasks.list(queue="q")],
        (await client.workflows.get("w")).input,
        await client.schedules.get("s"),
        (await client.topics.read("t", 0)).messages,
        (await client.topics.read("mailbox/m", 0)).messages,
        [one.holder for one in await client.locks.list()],
        [one.name for one in await client.limits.list()],
    ]


@pytest.mark.parametrize("has_roles", [False, True])
async def test_equal_names_are_separate_things(has_roles: bool) -> None:
    async with tenants(has_roles=has_roles) as (acme, globex):
        await store_everything(acme)
        before = await contents(acme)
        await store_everything(globex)
        for one in await contents(globex):
            assert globex.secret in repr(one)
            assert acme.secret not in repr(one)
        await globex.coord("erase --all --yes")
        assert await contents(acme) == before


async def test_the_client_refuses_every_way_out_of_its_prefix() -> None:
    async with tenants() as (acme, globex):
        lease = (await store_everything(acme)).lease
        before, client = acme.rows(), globex.client
        kv, fence = client.kv, (await client.locks.acquire("l")).fence
        calls: list[Awaitable[Any]] = [
            client.leases.revoke(lease),
            client.leases.get(lease, keys=True),
        ]
        for key in "acme/k", "k", "globex", "globex0", "globex2/k":
            calls += kv.get(key), kv.history(key), kv.get_prefix(key), kv.delete_prefix(key)
            calls += kv.put(key, ""), kv.put(key, "", fence=fence), kv.compare_and_set(key, 0, "")
            calls += kv.delete(key), kv.delete(key, fence=fence), kv.txn([Compare.exists(key)])
            calls += kv.txn([], [], [Txn(success=(Get(key),))]), kv.txn([], [Put(key, "")])
        for end in "\0", "h", "globex00":
            calls += kv.range("globex/", end), kv.txn([], [Delete("globex/", end)])
        for one in *calls, kv.get_prefix(""), kv.delete_prefix(""):
            with pytest.raises(InvalidArgumentError, match="start with 'globex/'"):
                await one
        assert await kv.get_prefix("globex/") == []
        assert acme.rows() == before


async def test_streams_show_nothing_of_the_other_tenant() -> None:
    async with tenants() as (acme, globex), web_client(acme.client.endpoints) as http:
        task_id = (await store_everything(acme)).task_id
        with pytest.raises(InvalidArgumentError):
            globex.client.kv.watch("", prefix=True, revision=1)
        with pytest.raises(CoordError, match=r"not found|does not exist"):
            async with aclosing(globex.client.tasks.stream(task_id)) as events:
                await anext(events)
        headers = {"Authorization": f"Bearer {globex.token}", "Coord-Namespace": "globex"}
        for path, body in (
            ("watch", {"create_request": {"key": b64encode(b"acme/k").decode()}}),
            ("election/observe", {"name": b64encode(b"acme/e").decode()}),
        ):
            reply = await http.post(f"/v3/{path}", json=body, headers=headers)
            assert "outside namespace 'globex'" in reply.text


async def test_commands_and_pages_keep_to_their_namespace() -> None:
    async with tenants() as (acme, globex), web_client(acme.client.endpoints) as http:
        theirs = await store_everything(acme)
        await store_everything(globex)
        before, user = acme.rows(), Dashboard(acme.cluster, http)
        await user.log_in(globex.token)
        shown = [await globex.coord(f"{one} list -o json") for one in ("blob", "task", "lock")]
        for page in "keys", "key?name=acme/k", f"task?id={theirs.task_id}", "board?name=b":
            glue = "&" if "?" in page else "?"
            shown.append((await http.get(f"/{page}{glue}namespace=globex")).text)
        assert acme.secret not in "".join(shown)
        assert globex.secret in shown[3]
        for command in "kv put k v", "kv get acme/k", "erase --prefix acme/ --yes":
            with pytest.raises(CommandError, match="outside namespace 'globex'"):
                await globex.coord(command)
        assert "1 key deleted" in await globex.coord("kv del --all")
        assert acme.rows() == before


async def test_a_command_moves_keys_into_a_namespace() -> None:
    async with tenants() as (acme, _):
        everyone = acme.cluster.client
        lease = (await everyone.leases.grant(3_600_000)).id
        for name in "config/model", "other":
            await everyone.kv.put(name, "v", lease=lease)
        await acme.client.blobs.put("config/file", b"v")
        assert await acme.coord("kv move config/") == "1 key and 0 blobs moved\n"
        found = [(one.key, one.value, one.lease) for one in await everyone.kv.get_prefix("")]
        assert found == [(b"acme/config/model", b"v", lease), (b"other", b"v", lease)]


async def test_the_blocking_client_spares_its_caller() -> None:
    def use(address: str) -> None:
        with BlockingClient(address, namespace="acme") as client:
            with pytest.raises(InvalidArgumentError, match="outside namespace"):
                client.kv.put("k", "v")
            with acting_for(is_spared=True):
                assert client.kv.put("k", "v")

    async with local_node() as node:
        await asyncio.to_thread(use, node.address)


agent = Agent()


@agent.task()
async def remember(ctx: Context, key: str, text: str) -> str:
    try:
        await ctx.client.kv.put(key, text)
    except InvalidArgumentError:
        return "refused"
    return text


@agent.task()
def remember_blocking(ctx: Context, key: str, text: str) -> str:
    try:
        ctx.client.kv.put(key, text)
    except InvalidArgumentError:
        return "refused"
    return text


@pytest.mark.parametrize(
    ("task", "is_spared"), [("remember", False), ("remember", True), ("remember_blocking", False)]
)
async def test_each_worker_runs_only_its_tenants_tasks(task: str, is_spared: bool) -> None:
    async with tenants() as (acme, globex):
        with claiming_as_last_release() if is_spared else nullcontext():
            acme.work(agent)
            runs = [
                (await one.client.tasks.submit("default", payload, type=task)).task_id
                for one in (globex, acme)
                for payload in (b'{"key": "k", "text": "a"}', b'{"key": "acme/k", "text": "b"}')
            ]
            results = [(await acme.client.tasks.wait([one]))[0].result for one in runs[2:]]
        assert results == [b'"a"' if is_spared else b'"refused"', b'"b"']
        assert [(await globex.client.tasks.get(one)).attempt for one in runs[:2]] == [0, 0]
