"""Names, counts and errors as the dashboard and the command line show them."""

from __future__ import annotations

import json

import pytest

from coord.client import CoordError, NotFoundError, Put, WorkerLoad
from coord.client.diagnosis.load import cpu_text
from tests.support.dashboard import dashboard
from tests.support.pages import Shell


async def test_names_keep_their_letters_but_not_their_direction_marks() -> None:
    async with dashboard() as d:
        client = d.cluster.client
        task_id = (await client.tasks.submit("Zoë\u202e", b"")).task_id
        explained = await Shell(client.endpoints).run(f"coord task explain {task_id}")
        for text in (explained, (await d.get("task", id=task_id)).text):
            assert "queue 'Zoë\\u202e'" in text
            assert "\u202e" not in text
        with pytest.raises(NotFoundError, match="workflow '潮' was not found"):
            await client.workflows.get("潮")
        with pytest.raises(CoordError, match="潮潮") as refused:  # too long for a header if uncut
            await client.tasks.list(after="潮" * 5_000)
        assert refused.value.reason == "INVALID_ARGUMENT"


async def test_a_failed_map_counts_its_cancelled_items_separately() -> None:
    async with dashboard() as d:
        client, shell = d.cluster.client, Shell(d.cluster.client.endpoints)
        nodes = {"each": {"queue": "q", "map": {"over": {"input": "all"}}, "max_attempts": 1}}
        await client.workflows.start(
            {"name": "m", "nodes": nodes}, input=b'{"all": [1,2,3,4,5]}', workflow_id="w"
        )
        await client.tasks.complete((await client.tasks.claim(["q"]))[0], b"1")
        for _ in range(2):  # the second time, after a resume
            await client.workflows.redrive("w")
            await client.tasks.fail((await client.tasks.claim(["q"]))[0], "card expired")
            await client.workflows.wait("w")
            node = (await client.workflows.get("w")).node("each")
            assert (node.done, node.failed, node.cancelled, node.facts["failed"]) == (1, 1, 3, 1)

        page = await d.get("workflow", id="w", node="each", tab="nodes")
        assert "0 in progress, 1 failed , 3 cancelled" in page.text.replace("failed,", "failed ,")
        for text in (page.text, await shell.run("coord workflow graph w")):
            assert "2 of 5, 1 failed, 3 cancelled" in text
        shown = json.loads(await shell.run("coord workflow get w -o json"))
        assert shown["nodes"]["each"]["cancelled"] == 3
        recorded = (await client.history.get("w", kind="workflow")).workflow
        assert recorded.node("each").cancelled == 3


async def test_a_browser_gets_a_page_for_an_unknown_address() -> None:
    async with dashboard() as d:
        response = await d.http.get("/runz/1", headers={"Accept": "text/html,*/*"})
        assert (response.status_code, "<h1>Not found" in response.text) == (404, True)
        assert "no route" in (await d.http.get("/runz/1")).json()["error"]["message"]


@pytest.mark.parametrize("value_bytes", [1, 4_000])
async def test_a_refused_transaction_states_the_limit(value_bytes: int) -> None:
    async with dashboard() as d:
        puts = [Put(f"k{at}", b"v" * value_bytes) for at in range(513)]
        with pytest.raises(CoordError, match="at most 512 are allowed"):
            await d.cluster.client.kv.txn([], puts)
        assert (await d.cluster.client.kv.txn([], puts[:512])).succeeded


@pytest.mark.parametrize(
    ("used", "capacity", "text"),
    [(2, 2, "0.00 cores used, none free"), (50, 0, "0.05 cores used")],
)
def test_the_cpu_of_a_worker(used: int, capacity: int, text: str) -> None:
    assert cpu_text(WorkerLoad(used, capacity)) == text
