"""All listings treat limits, deadlines and staleness alike."""

from __future__ import annotations

import asyncio
import inspect
import json
import re
from datetime import timedelta
from functools import partial

import pytest

from coord.client import Client, CoordError, LimitBudget, Stale, TaskSpec, paging
from coord.client.context import ClientContext
from coord.testing import LocalCluster
from coord.workflow.builder import WorkflowBuilder
from tests.support.client_samples import PARTS
from tests.support.pages import Shell


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    monkeypatch.setattr(paging, "PAGE_ROWS", 2)


def test_a_plain_list_is_complete_by_default():
    defaults = {}
    client = Client("127.0.0.1:1")
    for part in PARTS:
        for name, method in inspect.getmembers(type(getattr(client, part)), inspect.isfunction):
            signature = inspect.signature(method)
            limit = signature.parameters.get("limit") or signature.parameters.get("most")
            if limit and "list[" in signature.return_annotation:
                defaults[f"{part}.{name}"] = limit.default
    assert {"tasks.list", "limits.keys", "kv.history"} < set(defaults)
    assert not {name for name, default in defaults.items() if default}


async def fill(client: Client) -> None:
    await client.topics.create("t")
    await client.topics.subscribe("t", "s")
    await client.limits.set("keyed", budget=LimitBudget(9), by="user")
    for name in "abcde":
        await client.tasks.submit(name)
        await client.kv.put("key", name)
        await client.locks.acquire(name)
        await client.blobs.put(name, b"x")
        await client.mailboxes.send(name, 1)
        await client.topics.create(name)
        await client.topics.publish("t", name)
        await client.topics.reject((await client.topics.fetch("t", "s"))[0], "no")
        await client.boards.named(name).set("a", 1)
        await client.boards.named("a").set(name, 1)
        await client.limits.set(name, slots=1)
        await client.limits.set_key_budget("keyed", name, 1)
        await client.schedules.put(name, "@yearly", task=TaskSpec("q"))
        flow = WorkflowBuilder(name)
        for node in "vwxyz":
            flow.approve(node)
        await client.workflows.start(flow.build(), workflow_id=name)


@pytest.mark.filterwarnings("ignore::coord.workflow.problems.DefinitionWarning")
async def test_pages_add_up_to_the_whole_listing(cluster: LocalCluster, monkeypatch):
    client = cluster.client
    await fill(client)
    parts = "tasks", "locks", "blobs", "mailboxes", "topics", "boards", "schedules", "workflows"
    limited = [
        *(getattr(client, part).list for part in parts),
        client.boards.named("a").list,
        client.workflows.list_definitions,
        client.workflows.approvals,
        partial(client.workflows.history, "a"),
        partial(client.kv.history, "key"),
        partial(client.topics.dead_letters, "t", "s"),
        lambda limit=None: client.limits.keys("keyed", most=limit),
    ]
    for listing in *limited, client.queues.list, client.limits.list:
        with monkeypatch.context() as patch:
            patch.setattr(paging, "PAGE_ROWS", 100)
            whole = await listing()
        assert len(whole) >= 5, listing
        assert await listing() == whole
        if listing in limited:
            assert await listing(limit=3) == whole[:3]
            with pytest.raises(ValueError, match="limit must be 0 or more"):
                await listing(limit=-1)


@pytest.mark.parametrize("part", ["mailboxes", "topics"])
async def test_a_stale_listing_reports_its_oldest_page(cluster: LocalCluster, monkeypatch, part):
    client, ask = cluster.client, ClientContext.ask
    for name in "abc":
        await client.mailboxes.send(name, 1)
        await client.topics.create(name)

    async def write_after(*args, **options):
        reply = await ask(*args, **options)
        await client.kv.put("key", "newer")
        return reply

    before, stale = Stale(), Stale(timedelta(minutes=1))
    await client.kv.get("key", stale=before)
    monkeypatch.setattr(ClientContext, "ask", write_after)
    assert len(await getattr(client, part).list(stale=stale)) >= 3
    assert stale.applied_index == before.applied_index > 0


async def test_only_a_given_timeout_covers_all_pages(cluster: LocalCluster, monkeypatch):
    tasks, ask = cluster.client.tasks, ClientContext.ask
    await tasks.submit_many([TaskSpec("q")] * 9)

    async def slowly(core, *args):
        await asyncio.sleep(core.timeout_ms / 2_000)
        return await ask(core, *args)

    monkeypatch.setattr(ClientContext, "ask", slowly)
    assert len(await tasks.list()) == 9
    timeout_ms = 2 * cluster.client._core.timeout_ms
    with pytest.raises(CoordError, match=f"within {timeout_ms} ms"):
        await tasks.list(timeout_ms=timeout_ms)


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::coord.workflow.problems.DefinitionWarning")
async def test_a_command_says_when_its_listing_is_cut(cluster: LocalCluster, capsys):
    await fill(cluster.client)

    async def run(line: str, limit: int):
        capsys.readouterr()
        await Shell(cluster.client.endpoints).coord(
            *line.split(), "--limit", str(limit), "-o", "json"
        )
        out, err = capsys.readouterr()
        document = json.loads(re.sub(r'_ms": ?\d+', '_ms": 0', out))  # ages grow between commands
        return next(iter(document.values())), bool(document.get("more")), err

    for line in (
        *(f"{group} list" for group in ("task", "blob", "board", "mailbox", "topic", "workflow")),
        *("kv history key", "limit keys keyed", "workflow history a", "workflow approvals"),
    ):
        whole, _, _ = await run(line, 100)
        assert await run(line, len(whole)) == (whole, False, "")
        rows, more, note = await run(line, 3)
        assert (rows, more) == (whole[:3], True)
        assert "showing the first 3;" in note
        if cursor := re.search("use (.*) to see more", note):
            assert await run(f"{line} {cursor[1]}", 100) == (whole[3:], False, "")


@pytest.mark.filterwarnings("ignore::coord.workflow.problems.DefinitionWarning")
async def test_some_listings_apply_a_given_timeout_to_each_page(cluster: LocalCluster, monkeypatch):
    client, ask = cluster.client, ClientContext.ask
    await fill(client)

    async def slowly(core, *args):
        await asyncio.sleep(0.6)
        return await ask(core, *args)

    monkeypatch.setattr(ClientContext, "ask", slowly)
    for part in client.mailboxes, client.schedules, client.blobs, client.boards, client.topics:
        assert len(await part.list(timeout_ms=1_000)) >= 3
