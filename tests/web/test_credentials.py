"""Every request acts with its caller's credentials."""

from __future__ import annotations

import pytest

from coord.client import BusyError, Credentials
from coord.testing import LocalCluster
from coord.web.clients import IDLE_S, ClientPool
from tests.support.web import call, refusal, settings_for, web_client

TASK = {"tasks": [{"queue": "q"}]}
UNKNOWN = "coord.." + "a" * 43


@pytest.fixture
async def cluster():
    async with LocalCluster(roles=["worker"]) as running:
        yield running


async def token_of(cluster, role: str) -> str:
    await cluster.client.auth.put_user(f"a-{role}", [role])
    return (await cluster.client.auth.create_token(f"a-{role}")).text


async def test_each_caller_has_its_own_rights(cluster, http) -> None:
    submitter, reader = [f"Bearer {await token_of(cluster, r)}" for r in ("submitter", "reader")]
    await call(http, "Tasks/Submit", TASK, Authorization=submitter)
    denied = (403, "PERMISSION_DENIED")
    assert await refusal(http, "Tasks/Submit", TASK, Authorization=reader) == denied
    elsewhere = {"Authorization": submitter, "Coord_Namespace": "other"}
    assert await refusal(http, "Tasks/Submit", TASK, **elsewhere) == denied
    for wrong in ("", "Bearer x", f"Bearer {UNKNOWN}", "Basic YTpi", "Bearer " + "a.b" * 9_000):
        assert await refusal(http, "Tasks/List", Authorization=wrong) == (401, "UNAUTHENTICATED")
    for path in ("/scale/q", "/events/tasks/t1", "/events/workflows/w"):
        response = await http.get(path)
        assert (response.status_code, response.headers["WWW-Authenticate"]) == (401, "Bearer")
    assert (await http.get("/scale/q", headers={"Authorization": reader})).json()["ready"] == 1
    assert (await http.get("/readyz")).status_code == 200


async def test_a_new_token_works_until_it_is_revoked(cluster, http) -> None:
    old = f"Bearer {await token_of(cluster, 'submitter')}"
    made = await call(http, "Auth/CreateToken", Authorization=old)
    await call(http, "Tasks/Submit", TASK, Authorization=f"Bearer {made['token']}")
    await cluster.client.auth.revoke_token(made["id"])
    refused = await refusal(http, "Tasks/Submit", TASK, Authorization=f"Bearer {made['token']}")
    assert refused == (401, "UNAUTHENTICATED")


async def test_the_identity_of_the_process_is_never_lent(cluster) -> None:
    own = Credentials(await token_of(cluster, "admin"), certificate=b"certificate", key=b"key")
    async with web_client(cluster.client.endpoints, trust=lambda: own) as http:
        assert await refusal(http, "Tasks/List") == (401, "UNAUTHENTICATED")
        for token, certificate in (("", b""), (UNKNOWN, b"certificate")):
            async with http.app.state.web.clients.use(token) as client:
                shown = client._core.caller.discovery.access.credentials
                assert (shown.token, shown.certificate) == (token, certificate)


async def test_invalid_tokens_do_not_evict_a_valid_one(cluster) -> None:
    valid = await token_of(cluster, "submitter")
    async with web_client(cluster.client.endpoints, max_clients=2) as http:
        pool = http.app.state.web.clients
        async with pool.use(valid) as before:
            await before.tasks.submit("q", b"")
        for letter in "bcd":
            await refusal(http, "Tasks/List", Authorization="coord.." + letter * 43)
        async with pool.use(valid) as after:
            assert (after, len(pool)) == (before, 2)
        await cluster.advance(IDLE_S + 1)
        assert len(pool) == 0
        assert [one.name for one in await cluster.client.sessions.list()] == ["test"]


async def test_a_client_in_use_is_not_evicted(cluster) -> None:
    pool = ClientPool(settings_for(cluster.client.endpoints, max_clients=1))
    async with pool.use(namespace="a"):
        with pytest.raises(BusyError):
            await pool.use(namespace="b").__aenter__()
    await pool.close()
