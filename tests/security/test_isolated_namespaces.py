"""Built-in roles of the default namespace do not reach the keys and blobs of other namespaces."""

from __future__ import annotations

import io
import sys
from collections.abc import AsyncIterator
from typing import Any

import pytest

from coord.cli.exits import CommandError
from coord.client import Client, Credentials, FailedPreconditionError, PermissionDeniedError
from coord.core.auth.records import Binding
from coord.core.auth.users import Bootstrap, PutUser
from coord.core.base.access import INTERNAL, USER, Principal
from coord.core.base.levels import NAMESPACE_ROLES_LEVEL
from coord.core.base.refusal import Rejected
from coord.core.batch import Batch, Command, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.kv.writes import KvPut
from coord.core.machine import Machine
from coord.testing import LocalCluster
from tests.support.deployments import checked_cluster
from tests.support.intruders import ask, attempt
from tests.support.pages import Shell
from tests.support.secured import Person, Secured, secured_node
from tests.support.virtual_time import on_virtual_time
from tests.support.watches import RawWatch

KEY, VALUE, LEASE = b"red/k", b"classified", 7
EVERY_KEY = {"key": b"\0", "range_end": b"\0"}
ON_KEYS: list[tuple[str, dict[str, Any]]] = [
    ("KV/Range", {"key": KEY}),
    ("KV/Range", EVERY_KEY),
    ("KV/Range", {"key": b"r", "range_end": b"s", "count_only": True}),
    ("KV/Put", {"key": b"red/new"}),
    ("KV/Put", {"key": b"own", "lease": LEASE}),
    ("KV/DeleteRange", EVERY_KEY),
    ("KV/Txn", {"compare": [{"key": KEY}]}),
    ("KV/Txn", {"failure": [{"request_txn": {"success": [{"request_put": {"key": KEY}}]}}]}),
    ("KV/Compact", {"revision": 2}),
    ("Lease/LeaseRevoke", {"ID": LEASE}),
    ("Lease/LeaseTimeToLive", {"ID": LEASE, "keys": True}),
    ("v3lockpb.Lock/Lock", {"name": b"red"}),
    ("v3electionpb.Election/Leader", {"name": b"red"}),
]


async def team(node: Secured) -> Person:
    red = await node.person("ann", ("worker", "red"), namespace="red")
    await ask(red, "Lease/LeaseGrant", ID=LEASE, TTL=600)
    await ask(red, "KV/Put", key=KEY, value=VALUE, lease=LEASE)
    return red


async def reads(person: Person, key: bytes = KEY) -> bool:
    return not (await attempt(person, "KV/Range", key=key)).reason


@on_virtual_time
@pytest.mark.parametrize("role", ["reader", "worker", "submitter", "operator", "admin"])
async def test_no_request_reaches_the_keys(role: str) -> None:
    async with secured_node() as node:
        outsider = await node.person("bob", role)
        red = await team(node)
        for method, fields in ON_KEYS:
            outcome = await attempt(outsider, method, **fields)
            assert outcome.reason == "PERMISSION_DENIED", (method, fields)
        assert [one.value for one in (await ask(red, "KV/Range", key=KEY)).kvs] == [VALUE]
        for key in b"red", b"red.", b"red0", b"reds/k", b"blue/k":
            assert await reads(outsider, key)


@on_virtual_time
async def test_other_roles_still_reach_them() -> None:
    async with secured_node() as node:
        await team(node)
        await node.put_role("auditor", ("read", "key", b"", b""))
        for role in "auditor", ("reader", "*"), ("reader", "red"):
            assert await reads(await node.person("bob", "worker", role))
        both = await node.person("cat", "worker", ("worker", "red"), namespace="red")
        await ask(both, "KV/Put", key=b"langgraph/kept-under-an-explicit-prefix")


@on_virtual_time
async def test_a_watch_ends_with_the_first_role() -> None:
    async with secured_node() as node:
        stream = RawWatch(node.channel, (await node.person("bob", "reader")).metadata)
        assert not (await stream.create(**EVERY_KEY)).canceled
        await team(node)
        assert (await stream.read()).canceled
        assert not stream.events[0]
        assert (await stream.create(key=KEY)).canceled


def test_the_raise_isolates_the_namespaces_that_have_users() -> None:
    machine = Machine()

    def apply(*commands: Command, by: Principal = INTERNAL) -> bool:
        applied = machine.apply(Batch(1, 0, [Request(one, None, by) for one in commands]))
        return not any(isinstance(one, Rejected) for one in applied.replies)

    assert apply(RaiseLevel(NAMESPACE_ROLES_LEVEL - 1), Bootstrap(bytes(32)), KvPut(KEY, VALUE))
    assert apply(
        PutUser("ann", (Binding("worker", "red"),)), PutUser("bob", (Binding("worker", ""),))
    )
    assert apply(KvPut(KEY, b""), by=Principal(USER, "bob"))
    assert apply(RaiseLevel(NAMESPACE_ROLES_LEVEL))
    assert not apply(KvPut(KEY, b""), by=Principal(USER, "bob"))


@pytest.fixture
async def cluster(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[LocalCluster]:
    async with checked_cluster(roles=["worker"]) as running:
        monkeypatch.setenv("COORD_TOKEN", running._admin_token)
        yield running


async def client_of(cluster: LocalCluster, user: str, *roles: str, namespace: str = "") -> Client:
    await cluster.client.auth.put_user(user, roles)
    token = (await cluster.client.auth.create_token(user)).text
    return Client(cluster.client.endpoints, credentials=Credentials(token), namespace=namespace)


async def test_the_default_namespace_keeps_its_own_blobs(cluster: LocalCluster) -> None:
    async with await client_of(cluster, "bob", "operator") as own:
        await own.blobs.put("red/report", VALUE)
        before = await own.blobs.list()
        await cluster.client.auth.put_user("ann", ["reader@red"])
        assert (await own.blobs.list(), await own.blobs.get("red/report")) == (before, VALUE)


async def test_no_name_reaches_the_blobs(cluster: LocalCluster) -> None:
    async with (
        await client_of(cluster, "ops", "operator@*", namespace="red") as operator,
        await client_of(cluster, "bob", "operator", namespace="red") as outsider,
    ):
        for name in "red/contract", "coord/releases/code":
            await operator.blobs.put(name, VALUE)
        assert await outsider.blobs.get("coord/releases/code") == VALUE
        await cluster.client.auth.put_user("ann", ["reader@red"])
        for name in "red/contract", "coord/releases/code":
            for call in outsider.blobs.get, outsider.blobs.list, outsider.blobs.delete:
                with pytest.raises(PermissionDeniedError, match="blobs of namespace 'red'"):
                    await call(name)
            assert await operator.blobs.get(name) == VALUE


async def test_only_an_erasure_ends_the_isolation(cluster: LocalCluster) -> None:
    admin, shell = cluster.client, Shell(cluster.client.endpoints)
    async with await client_of(cluster, "bob", "reader") as outsider:

        async def is_isolated() -> bool:
            try:
                await outsider.kv.get(KEY)
            except PermissionDeniedError:
                return True
            return False

        await admin.auth.put_user("ann", ["worker@red"])
        await shell.run("coord erase --namespace red --all --yes")
        assert await is_isolated(), "its user can write again"
        await admin.kv.put(KEY, VALUE)
        await admin.auth.delete_user("ann")
        await shell.run("coord erase --namespace red --label user=ann --yes")
        assert await is_isolated()
        await shell.run("coord erase --namespace red --all --yes")
        assert not await is_isolated()
        assert await outsider.kv.get(KEY) is None


async def test_a_first_role_takes_over_keys_only_if_confirmed(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    auth, shell = cluster.client.auth, Shell(cluster.client.endpoints)
    for key in "config/k", "jobs/k", "logs/k":
        await cluster.client.kv.put(key, VALUE)
    with pytest.raises(FailedPreconditionError, match="'config/' already exist"):
        await auth.put_user("ann", ["reader@blue", "reader@config"])
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(b"n\n")))
    with pytest.raises(CommandError, match="not confirmed"):
        await shell.run("coord user create ann --role reader@config")
    async with await client_of(cluster, "bob", "reader") as outsider:
        assert len(await outsider.kv.get_prefix("")) == 3
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(b"y\n")))
    await shell.run("coord user create ann --role reader@config")
    await shell.run("coord user set ann --role reader@jobs --yes")
    await auth.put_user("ann", ["reader@logs"], force=True)
    await auth.put_user("cat", ["reader@config", "reader@jobs", "reader@logs"])
