"""etcd's JSON gateway."""

from __future__ import annotations

import asyncio
import base64
import json

from coord.node.rpc.etcd.cluster import ETCD_VERSION
from coord.pb import etcd_election_pb2 as election_pb
from coord.web.api.methods import descriptors
from coord.web.etcd import streams
from coord.web.etcd.gateway import METHODS

KEY = "aw=="


async def v3(http, name: str, /, **body):
    response = await http.post(f"/v3/{name}", json=body)
    assert response.status_code == 200, response.text
    return response.json()


def results_in(response):
    return [json.loads(line)["result"] for line in response.text.splitlines()]


async def test_every_method_of_etcd_has_a_path(http) -> None:
    served = {path for path in descriptors() if not path.startswith("/coord.")}
    assert {path for path, _ in METHODS.values()} == served
    assert (await http.get("/version")).json()["etcdserver"] == ETCD_VERSION
    assert (await http.get("/health")).json() == {"health": "true"}


async def test_keys_and_leases_have_the_json_of_etcd(http) -> None:
    lease = await v3(http, "lease/grant", TTL=30, ID=0)
    put = await v3(http, "kv/put", key=KEY, value="dg==", lease=int(lease["ID"]), unknown=[1])
    revision = put["header"]["revision"]
    assert int(put["header"]["raft_term"]) > 0
    stored = {"key": KEY, "value": "dg==", "version": "1", "lease": lease["ID"]}
    stored |= {"create_revision": revision, "mod_revision": revision}
    assert (await v3(http, "kv/range", key=KEY))["kvs"] == [stored]
    absent = {"key": KEY, "target": "CREATE", "createRevision": 0}
    assert "succeeded" not in await v3(http, "kv/txn", compare=[absent])
    assert (await v3(http, "lease/keepalive", ID=lease["ID"]))["result"]["TTL"] == "30"
    await v3(http, "kv/lease/revoke", ID=lease["ID"])
    assert set(await v3(http, "kv/range", key=KEY)) == {"header"}


async def test_errors_have_the_codes_and_texts_of_etcd(http) -> None:
    for name, body, status, code, text in (
        ("kv/put", {"key": KEY, "lease": 7}, 404, 5, "etcdserver: requested lease not found"),
        ("kv/put", {"key": KEY, "ignore_value": True}, 400, 3, "etcdserver: key not found"),
        ("kv/put", {"key": "not base64"}, 400, 3, "field 'key' must be base64"),
        ("watch", {"create_request": 1}, 400, 3, "field 'create_request' must be an object"),
        ("auth/enable", {}, 501, 12, "coord does not serve /v3/auth/enable"),
    ):
        response = await http.post(f"/v3/{name}", json=body)
        expected = {"error": text, "code": code, "message": text}
        assert (response.status_code, response.json()) == (status, expected)


async def test_a_watch_misses_and_repeats_nothing_when_its_stream_breaks(cluster, http) -> None:
    watching = asyncio.ensure_future(http.post("/v3/watch", json={"create_request": {"key": KEY}}))
    for value in (b"1", b"2", b"3"):
        await cluster.advance(6)
        await cluster.lose_leader(4)
        await cluster.client.kv.put("k", value)  # before the gateway has reconnected
    await cluster.advance(1)
    http.app.state.web.streams.close()
    created, *others = results_in(await watching)
    assert created["created"]
    values = [base64.b64decode(one["kv"]["value"]) for news in others for one in news["events"]]
    assert values == [b"1", b"2", b"3"]


async def test_one_body_may_create_several_watches(cluster, http) -> None:
    body = json.dumps({"create_request": {"key": KEY}}) * 2
    watching = asyncio.ensure_future(http.post("/v3/watch", content=body))
    await cluster.advance(1)
    await cluster.client.kv.put("k", b"1")
    await cluster.advance(1)
    http.app.state.web.streams.close()
    notified = [one.get("watch_id", "0") for one in results_in(await watching) if "events" in one]
    assert sorted(notified) == ["0", "1"]


async def test_a_lock_waits_and_an_election_is_observed(cluster, http) -> None:
    first, second = [(await v3(http, "lease/grant", TTL=600))["ID"] for _ in range(2)]
    held = await v3(http, "lock/lock", name=KEY, lease=first)
    waiting = asyncio.ensure_future(v3(http, "lock/lock", name=KEY, lease=second))
    observing = asyncio.ensure_future(http.post("/v3/election/observe", json={"name": "ZQ=="}))
    await cluster.advance(60)
    assert not waiting.done()
    await v3(http, "lock/unlock", key=held["key"])
    assert (await waiting)["key"] != held["key"]
    leader = (await v3(http, "election/campaign", name="ZQ==", lease=first, value="MQ=="))["leader"]
    await cluster.lose_leader(4)
    await v3(http, "election/proclaim", leader=leader, value="Mg==")
    await cluster.advance(2)
    http.app.state.web.streams.close()
    assert [one["kv"]["value"] for one in results_in(await observing)] == ["MQ==", "Mg=="]


async def test_an_observer_never_returns_to_an_earlier_leader(monkeypatch) -> None:
    """The stream resumes on a node that lags. The second leader campaigned before the first one
    changed its value, so its `mod_revision` is lower."""
    leaders = [(1, 1), (1, 5), (2, 2)]

    async def resumed(*_):
        for created, changed in [*leaders, *leaders, (3, 3)]:
            kv = {"create_revision": created, "mod_revision": changed}
            yield election_pb.LeaderResponse(kv=kv)

    monkeypatch.setattr(streams, "_resumed", resumed)
    seen = [one.kv async for one in streams.observe(None, None, ()) if one is not None]
    assert [(kv.create_revision, kv.mod_revision) for kv in seen] == [*leaders, (3, 3)]
