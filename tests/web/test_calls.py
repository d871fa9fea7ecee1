"""Unary methods over HTTP."""

from __future__ import annotations

import asyncio
from unittest.mock import patch

import pytest

from coord.node.rpc import server
from coord.pb.comments import COMMENTS
from coord.testing import LocalCluster
from coord.web.api.methods import api_methods
from tests.support.rpc import local_node
from tests.support.web import call, post, refusal, web_client

TASK = {"tasks": [{"queue": "q", "payload": {"n": 1}}]}
DEFINITION = {"name": "w", "nodes": [{"name": "a", "task": {"task": {"queue": "q"}}}]}


async def claim(http, **fields):
    header = {"session_id": (await call(http, "Sessions/Open"))["session_id"]}
    return (await call(http, "Tasks/Claim", {"header": header, "queues": ["q"], **fields}))["tasks"]


def lease_of(task):
    return {"task_id": task["task_id"], "fencing_token": task["fencing_token"]}


async def test_a_worker_outlives_the_replicas_that_it_talks_to(cluster) -> None:
    task_id = (await cluster.client.tasks.submit("q", b'{"n":1}')).task_id
    async with web_client(cluster.client.endpoints) as first:
        header = {"session_id": (await call(first, "Sessions/Open"))["session_id"]}
        (task,) = (await call(first, "Tasks/Claim", {"header": header, "queues": ["q"]}))["tasks"]
    assert task["payload"] == {"n": 1}
    async with web_client(cluster.client.endpoints) as second:
        for _ in range(4):  # heartbeats renew the lease and the session
            await cluster.advance(10)
            beat = {"header": header, "items": [lease_of(task)]}
            assert "error" not in (await call(second, "Tasks/Heartbeat", beat))["results"][0]
        await call(second, "Tasks/Complete", {"items": [{**lease_of(task), "result": [2]}]})
    done = await cluster.client.tasks.get(task_id)
    assert (done.result, done.attempt, done.lost_leases) == (b"[2]", 1, 0)


@pytest.mark.parametrize(
    ("method", "body"),
    [
        ("Tasks/Claim", {"queues": ["q"]}),
        ("Locks/Acquire", {"name": "l"}),
        ("Locks/Join", {"name": "l"}),
        ("Scheduling/SetWorker", {}),
        ("Tasks/Submit", {"header": {"sequence": 1}, **TASK}),
    ],
)
async def test_nothing_is_tied_to_the_session_of_the_process(http, method, body) -> None:
    response = await post(http, method, body)
    assert response.status_code == 400
    assert "Sessions/Open" in response.json()["error"]["message"]


def test_every_method_that_asks_for_a_session_gets_the_callers_own() -> None:
    for method in api_methods().values():
        about = COMMENTS.get(f"{method.descriptor.input_type.full_name}.header", "")
        assert method.needs_session or "session is required" not in about, method.path


async def test_a_write_waits_for_the_next_leader_and_happens_once(cluster, http) -> None:
    await asyncio.gather(cluster.lose_leader(3), call(http, "Tasks/Submit", TASK))
    assert len((await call(http, "Tasks/List"))["tasks"]) == 1


async def test_a_key_makes_submits_and_starts_safe_to_repeat_on_any_replica(cluster, http) -> None:
    await call(http, "Workflows/PutDefinition", {"definition": DEFINITION})
    batch, start = {"tasks": TASK["tasks"] * 2}, {"definition": "w", "input": 1}
    first = await call(http, "Tasks/Submit", batch, Idempotency_Key="k")
    assert len({task["task_id"] for task in first["tasks"]}) == 2
    assert (await call(http, "Workflows/Start", start, Idempotency_Key="k"))["id"] == "k"
    async with web_client(cluster.client.endpoints) as other:
        again = await call(other, "Tasks/Submit", batch, Idempotency_Key='"k"')
        assert again["tasks"] == [{**task, "existed": True} for task in first["tasks"]]
        assert (await call(other, "Workflows/Start", start, Idempotency_Key="k"))["existed"]
    conflict = (409, "IDEMPOTENCY_CONFLICT")
    changed = {"tasks": [{"queue": "q", "payload": 2}]}
    assert await refusal(http, "Tasks/Submit", changed, Idempotency_Key="k") == conflict
    changed = {**start, "input": 2}
    assert await refusal(http, "Workflows/Start", changed, Idempotency_Key="k") == conflict


async def test_a_key_is_never_silently_ignored(http) -> None:
    invalid = (400, "INVALID_ARGUMENT")
    assert await refusal(http, "Tasks/Redrive", {"queue": "q"}, Idempotency_Key="k") == invalid
    assert await refusal(http, "Tasks/Submit", TASK, Idempotency_Key="") == invalid
    sessions = [await call(http, "Sessions/Open", Idempotency_Key=key) for key in "aab"]
    assert len({one["session_id"] for one in sessions}) == 2


async def test_a_task_is_found_by_its_key(cluster, http) -> None:
    key = {"queue": "q", "idempotency_key": "order-7"}
    assert (await call(http, "Tasks/Find", key))["task_id"] == ""
    (task,) = (await call(http, "Tasks/Submit", {"tasks": [key]}))["tasks"]
    assert (await call(http, "Tasks/Find", key))["task_id"] == task["task_id"]


async def test_errors_have_the_reasons_of_grpc(cluster, http) -> None:
    assert await refusal(http, "Tasks/Get", {"task_id": "t9"}) == (404, "TASK_NOT_FOUND")
    assert await refusal(http, "Tasks/Submit", {"tasks": [{}]}) == (400, "INVALID_ARGUMENT")
    assert await refusal(http, "Tasks/Wait", {"wait_ms": 1 << 63}) == (400, "INVALID_ARGUMENT")
    assert await refusal(http, "Tasks/Sumbit") == (404, "UNIMPLEMENTED")
    assert await refusal(http, "Work/Work") == (501, "UNIMPLEMENTED")
    _, response = await asyncio.gather(cluster.lose_leader(30), post(http, "Tasks/List", {}))
    error = response.json()["error"]
    assert (response.status_code, error["reason"], error["definite"]) == (503, "NO_LEADER", True)
    assert response.headers["Retry-After"] == "1"


async def test_reads_are_what_the_nodes_serve_as_reads() -> None:
    tables = []
    real = server.method_table
    with patch.object(server, "method_table", lambda *a: tables.append(real(*a)) or tables[-1]):
        async with LocalCluster():
            pass
    served = {path: one for path, one in tables[0].items() if path in api_methods()}
    reads = {path for path, one in served.items() if not one.writes} - {"/coord.v1.Output/Emit"}
    assert {path for path, one in api_methods().items() if one.reads} == reads


async def test_read_only_refuses_every_write(cluster) -> None:
    async with web_client(cluster.client.endpoints, read_only=True) as http:
        for path, method in api_methods().items():
            if not (method.reads or method.public):
                assert "--read-only" in (await http.post(path)).json()["error"]["message"], path
        assert (await http.post("/v3/kv/put", json={"key": "aw=="})).status_code == 403
        assert (await http.post("/v3/kv/range", json={"key": "aw=="})).status_code == 200
        assert (await call(http, "Tasks/List"))["tasks"] == []


async def test_scale_has_numbers_also_before_the_first_task(http) -> None:
    assert (await http.get("/scale/q")).json()["wanted_slots"] == 0
    await call(http, "Tasks/Submit", {"tasks": TASK["tasks"] * 3})
    await claim(http)
    figures = (await http.get("/scale/q")).json()
    assert (figures["wanted_slots"], figures["ready"], figures["running"]) == (3, 2, 1)
    await call(http, "Tasks/Submit", TASK, Coord_Namespace="other")
    assert (await http.get("/scale/q?namespace=other")).json()["wanted_slots"] == 1
    assert (await http.get("/scale/")).status_code == 400  # an unset $QUEUE must not scale to zero


async def test_a_decision_must_say_whether_it_approves(http) -> None:
    definition = {"name": "w", "nodes": [{"name": "a", "approve": {}}]}
    await call(http, "Workflows/PutDefinition", {"definition": definition})
    await call(http, "Workflows/Start", {"definition": "w", "id": "run"})
    where = {"id": "run", "node": "a"}
    for body in (where, {**where, "approve": None}):
        assert await refusal(http, "Workflows/Decide", body) == (400, "INVALID_ARGUMENT")
    decided = await call(http, "Workflows/Decide", {**where, "approve": False})
    assert decided["state"] == "NODE_STATE_DONE"


async def test_a_definition_that_ignores_a_decision_is_refused(http) -> None:
    pay = {"name": "pay", "task": {"task": {"queue": "q"}}, "after": [{"node": "a"}]}
    body = {"definition": {"name": "w", "nodes": [{"name": "a", "approve": {}}, pay]}}
    assert await refusal(http, "Workflows/PutDefinition", body) == (400, "INVALID_ARGUMENT")
    pay["when"] = {"fact": {"node": "a", "name": "approved", "value": {"flag": True}}}
    assert (await call(http, "Workflows/PutDefinition", body))["version"] == 1


async def test_signals_without_an_id_are_distinct(http) -> None:
    task_id = (await call(http, "Tasks/Submit", TASK))["tasks"][0]["task_id"]
    signal = {"task_id": task_id, "name": "approval", "value": "Ada"}
    first = await call(http, "Waits/Signal", signal)
    second = await call(http, "Waits/Signal", signal)
    assert (first["known"], second["known"]) == (False, False)


@pytest.mark.slow
async def test_values_above_a_mebibyte_travel_as_themselves(monkeypatch) -> None:
    large = ["x" * 1_100_000]
    async with local_node() as node, web_client(node.address) as http:
        await call(http, "Tasks/Submit", {"tasks": [{"queue": "q", "payload": large}]})
        (task,) = await claim(http)
        assert task["payload"] == large
        await call(http, "Tasks/Complete", {"items": [{**lease_of(task), "result": large}]})
        done = await call(http, "Tasks/Get", {"task_id": task["task_id"]})
        assert done["task"]["result"] == large
        assert (await call(http, "History/Get", {"task_id": task["task_id"]}))["result"] == large

        await call(http, "Workflows/PutDefinition", {"definition": DEFINITION})
        await call(http, "Workflows/Start", {"id": "w1", "definition": "w", "input": large})
        (task,) = await claim(http)
        assert task["payload"] == large
        await call(http, "Tasks/Complete", {"items": [{**lease_of(task), "result": large}]})
        assert (await call(http, "Workflows/Get", {"id": "w1"}))["workflow"]["result"] == large
        results = await call(http, "Workflows/Results", {"id": "w1", "node": "a"})
        assert results["results"][0]["result"] == large
        assert http.app.state.web.large_value_bytes == 0
        monkeypatch.setattr("coord.web.api.large_values.MAX_UNSENT_BYTES", 0)
        assert await refusal(http, "Workflows/Get", {"id": "w1"}) == (429, "BUSY")


async def test_a_task_continues_the_trace_of_its_request(http) -> None:
    parent = f"00-{'ab' * 16}-{'cd' * 8}-01"
    await call(http, "Tasks/Submit", TASK, traceparent=parent, tracestate="a=1")
    assert (await claim(http))[0]["trace"] == {"traceparent": parent, "tracestate": "a=1"}
    await call(http, "Tasks/Submit", TASK, traceparent="malformed")
    assert "trace" not in (await claim(http))[0]
