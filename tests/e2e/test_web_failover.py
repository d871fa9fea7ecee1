"""Streams and an HTTP worker while the leader of a real cluster is killed."""

from __future__ import annotations

import asyncio
import json

import httpx
import pytest

from coord.localcluster import LocalCluster
from tests.support.web import call, events_in, served_web
from tests.web.test_streams import STEPS, claim, complete, emit

pytestmark = [pytest.mark.integration, pytest.mark.slow]


async def until(lines, wanted: str) -> str:
    """Read an event stream up to the end of the event that contains this text."""
    text = ""
    while not (wanted in text and text.endswith("\n\n")):
        text += await anext(lines) + "\n"
    return text


async def test_streams_continue_and_resume_after_a_leader_kill(default_cluster: LocalCluster):
    cluster, namespace = default_cluster, {"Coord-Namespace": "web"}
    settings = {"headers": namespace, "timeout": 60, "trust_env": False}
    async with (
        served_web(cluster.endpoints, timeout_ms=60_000) as first_url,
        served_web(cluster.endpoints, timeout_ms=60_000) as second_url,
        httpx.AsyncClient(base_url=first_url, **settings) as first,
        httpx.AsyncClient(base_url=second_url, **settings) as second,
    ):
        await call(first, "Workflows/PutDefinition", {"definition": {"name": "w", "nodes": STEPS}})
        await call(first, "Workflows/Start", {"id": "w1", "definition": "w"})
        (task,) = await claim(first, lease_ttl_ms=60_000)
        await emit(first, task, {"data": 1})
        output, progress = f"/events/tasks/{task['task_id']}", "/events/workflows/w1"
        async with (
            first.stream("GET", output) as chunks,
            first.stream("GET", progress) as events,
            first.stream(
                "POST", "/v3/watch", json={"create_request": {"key": "d2ViL2s="}}
            ) as watch,
        ):
            chunk_lines, event_lines = chunks.aiter_lines(), events.aiter_lines()
            watch_lines = watch.aiter_lines()
            seen_chunks = events_in(await until(chunk_lines, "chunk"))
            seen_events = events_in(await until(event_lines, "progress"))
            assert json.loads(await anext(watch_lines))["result"]["created"]

            await asyncio.to_thread(lambda: cluster.kill(cluster.wait_for_leader()))
            await second.post("/v3/kv/put", json={"key": "d2ViL2s=", "value": "MQ=="})
            await emit(second, task, {"data": 1}, {"data": 2})
            await complete(second, task)
            await complete(second, (await claim(second, wait_ms=10_000))[0], "done")

            later_chunks = events_in(await until(chunk_lines, "event: end"))
            later_events = events_in(await until(event_lines, "event: end"))
            (change,) = json.loads(await anext(watch_lines))["result"]["events"]
            for lines in (chunk_lines, event_lines, watch_lines):
                await lines.aclose()
        assert change["kv"]["value"] == "MQ=="
        values = [data["value"] for name, _, data in seen_chunks + later_chunks if name == "chunk"]
        assert values == [1, 2]
        assert later_events[-1][2]["result"] == "done"
        for path, seen, later in (
            (output, seen_chunks, later_chunks),
            (progress, seen_events, later_events),
        ):
            last_id = [event_id for _, event_id, _ in seen if event_id][-1]
            resumed = await second.get(path, headers={"Last-Event-ID": last_id})
            assert events_in(resumed.text) == [one for one in later if one[0] != "progress"]
