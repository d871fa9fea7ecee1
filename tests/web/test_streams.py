"""Output and workflow progress as server-sent events."""

from __future__ import annotations

import asyncio

from coord.web.events import Event, EventStream
from tests.support.web import call, events_in, refusal, web_client
from tests.web.test_calls import TASK, claim, lease_of

STEPS = [
    {"name": "a", "task": {"task": {"queue": "q"}}},
    {"name": "b", "task": {"task": {"queue": "q"}}, "after": [{"node": "a"}]},
]


async def emit(http, task, *chunks, first: int = 1) -> None:
    numbered = [{"number": number, **chunk} for number, chunk in enumerate(chunks, first)]
    await call(http, "Output/Emit", {"items": [{**lease_of(task), "chunks": numbered}]})


async def complete(http, task, result=None) -> None:
    await call(http, "Tasks/Complete", {"items": [{**lease_of(task), "result": result}]})


async def test_output_resumes_after_the_last_event_id(cluster, http) -> None:
    await call(http, "Tasks/Submit", TASK)
    (task,) = await claim(http)
    path, token = f"/events/tasks/{task['task_id']}", task["fencing_token"]
    await emit(http, task, {"data_text": "a\n\ndata: b"}, {"data": {"n": 1}})
    readers = asyncio.gather(
        http.get(path), http.get(path, headers={"Last-Event-ID": f"{token}:2"})
    )
    await cluster.advance(1)
    await emit(http, task, {"data_base64": "/w=="}, first=3)
    await complete(http, task)
    whole, resumed = [events_in(response.text) for response in await readers]
    assert whole[:3] == [
        ("chunk", f"{token}:1", {"value": "a\n\ndata: b"}),
        ("chunk", f"{token}:2", {"value": {"n": 1}}),
        ("chunk", f"{token}:3", {"value_base64": "/w=="}),
    ]
    assert whole[-1] == ("end", "end", {"state": "TASK_STATE_COMPLETED", "error": ""})
    assert resumed == whole[2:]
    assert (await http.get(path, headers={"Last-Event-ID": "end"})).status_code == 204
    assert (await http.get(path, params={"after": "x"})).status_code == 400
    assert (await http.get("/events/tasks/t999")).json()["error"]["reason"] == "TASK_NOT_FOUND"


async def test_progress_continues_through_a_failover_and_resumes_anywhere(cluster, http) -> None:
    await call(http, "Workflows/PutDefinition", {"definition": {"name": "w", "nodes": STEPS}})
    await call(http, "Workflows/Start", {"id": "a/b", "definition": "w"})
    reading = asyncio.ensure_future(http.get("/events/workflows/a/b"))
    for result in (1, 2):
        await cluster.lose_leader(3)
        await complete(http, (await claim(http))[0], result)
        await cluster.advance(20)
    response = await reading
    events = events_in(response.text)
    history = [event for event in events if event[0] == "history"]
    assert [data for _, _, data in history] == (
        await call(http, "Workflows/History", {"id": "a/b"})
    )["events"]
    assert {data["nodes_ended"] for name, _, data in events if name == "progress"} == {0, 1}
    assert (events[-1][0], events[-1][2]["result"]) == ("end", 2)
    assert ": keep-alive\n" in response.text
    async with web_client(cluster.client.endpoints) as other:
        resumed = await other.get("/events/workflows/a/b", headers={"Last-Event-ID": history[1][1]})
        assert events_in(resumed.text) == [*history[2:], events[-1]]
        of_an_earlier_run = await other.get("/events/workflows/a/b", params={"after": "1:3"})
        assert events_in(of_an_earlier_run.text) == [*history, events[-1]]


async def test_a_stream_that_loses_the_cluster_ends_with_an_error(cluster, http, monkeypatch):
    monkeypatch.setattr("coord.common.clock.poll_ms", lambda: 1_000)
    await call(http, "Workflows/PutDefinition", {"definition": {"name": "w", "nodes": STEPS}})
    await call(http, "Workflows/Start", {"id": "w1", "definition": "w"})
    reading = asyncio.ensure_future(http.get("/events/workflows/w1"))
    await cluster.advance(1)
    await cluster.lose_leader(15)
    name, _, data = events_in((await reading).text)[-1]
    assert (name, data["error"]["retryable"]) == ("error", True)


async def test_streams_and_waiting_calls_are_limited_and_end_with_the_process(cluster) -> None:
    task_id = (await cluster.client.tasks.submit("q", b"")).task_id
    wait = {"task_ids": [task_id], "wait_ms": 60_000}
    async with web_client(cluster.client.endpoints, max_streams=2) as http:
        path = f"/events/tasks/{task_id}"
        both = asyncio.gather(http.get(path), refusal(http, "Tasks/Wait", wait))
        await cluster.advance(1)
        assert (await http.get(path)).status_code == 429
        assert await refusal(http, "Tasks/Wait", wait) == (429, "BUSY")
        await call(http, "Tasks/List")
        http.app.state.web.streams.close()
        stream, waited = await both
        assert (stream.status_code, waited) == (200, (503, "SHUTTING_DOWN"))
        assert len(http.app.state.web.streams) == 0


def test_line_breaks_cannot_forge_a_field() -> None:
    encoded = EventStream(None, None).encode(Event("a\rid: 9\r\n", "x\nretry: 1"))
    assert encoded == b"event: x retry: 1\ndata: a\ndata: id: 9\ndata: \n\n"
