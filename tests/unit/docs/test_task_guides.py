"""The snippets of the guides to tasks run on the in-memory cluster."""

from __future__ import annotations

import json
from contextlib import AsyncExitStack

import pytest

from agentnode import Context, days
from coord.client import TaskFailedError, TaskState
from coord.testing import crash_everywhere
from tests.support.page_project import project_of
from tests.support.pages import Page, Shell


@pytest.fixture
async def open_page(cluster, tmp_path):
    async with AsyncExitStack() as stack:

        async def opened(name, *headings):
            page = Page(name, *headings)
            return page, await stack.enter_async_context(project_of(page, cluster, tmp_path))

        yield opened


async def test_the_test_of_the_tutorial(open_page, cluster, capsys):
    page, project = await open_page("guides/tutorial.md")
    (name,) = page.tests
    await getattr(project.load("test_reporter.py"), name)(cluster, capsys)


async def test_tasks(open_page):
    page, project = await open_page("guides/agents.md")
    assert await project.run(page.block("python tasks.py")) == "3\n[1, 2]\n"
    *types, result = (await project.run(page.block("--type print_report"))).splitlines()
    assert any("print_report" in line for line in types)
    assert result == "6"
    tasks = project.load("tasks.py")
    assert tasks.print_report(tasks.Report("May", 3)) == 3
    assert [await tasks.ask_urgently("r1") for _ in range(2)] == ["WHY?", "WHY?"]


async def test_workers(open_page):
    page, project = await open_page("guides/workers.md")
    await project.run("".join(page.blocks("bash")))
    handle = await project.load("tasks.py").add_up.submit([1, 2, 3])
    assert await handle.result() == 6


@pytest.mark.slow
async def test_waits(open_page, cluster):
    page, project = await open_page("guides/waits.md")
    guide = project.load("tasks.py")
    cluster.work(guide.agent)
    await project.run(page.block("coord task approve "))
    assert await guide.publish.handle(project.variables["task"]).result() == "published: News"
    assert await (await guide.publish.submit("Weather")).result() == "expired"
    rejected = await guide.publish.submit("Sport")
    await rejected.wait_for_approval("article")
    await guide.review(cluster.client, lambda content: content != "Sport")
    assert await rejected.result() == "rejected by Ada"

    await project.run(page.block("coord task signal"))
    twice = await guide.ship.submit("order-8")
    for _ in range(2):
        await guide.on_payment(twice.task_id, "event-1")
    assert await guide.ship.handle(project.variables["task"]).result() == "order-7: 40 paid"
    assert await twice.result() == "order-8: 40 paid"

    for _ in range(2):
        await guide.on_order_paid("order-9", "event-2")
    assert await (await guide.ship.find("order-9")).result() == "order-9: 40 paid"


async def test_streaming(open_page, cluster):
    page, project = await open_page("guides/streaming.md")
    guide = project.load("tasks.py")
    cluster.work(guide.agent)
    assert (await project.run(page.block("coord task follow"))).strip() == "HELLO WORLD GOODBYE"
    assert await guide.read(project.variables["task"]) == "HELLO WORLD GOODBYE "


async def test_caching(open_page, cluster, capsys):
    _, project = await open_page("guides/caching.md")
    guide = project.load("tasks.py")
    cluster.work(guide.agent)
    await guide.main()
    submit = (
        """coord task submit --queue default --type translate --payload '"hi"' --cache-ms 60000"""
    )
    printed = await project.run(
        f"{submit} --wait\ntask=$({submit})\ncoord task get $task\n"
        "coord queue clear-cache default --type translate"
    )
    assert "hit: the result of t" in printed
    assert "removed 1 cached result from queue default" in printed
    assert guide.asked == ["hello", "hi"]
    await project.run("coord queue clear-cache default --type translate --payload hi")
    assert "byte for byte" in capsys.readouterr().err


@pytest.mark.slow
async def test_side_effects():
    guide = Page("guides/steps.md", "", "Side effects").module()
    unknown_outcomes = []

    async def scenario(cluster):
        guide.outbox.clear()
        cluster.work(guide.agent)
        await (await guide.welcome_reliably.submit("ada")).result()
        try:
            await (await guide.welcome.submit("grace")).result()
        except TaskFailedError as error:
            unknown_outcomes.append(str(error))
        assert guide.outbox.count("ada") == 1
        assert guide.outbox.count("grace") <= 1

    await crash_everywhere(scenario)
    assert unknown_outcomes
    assert all("UnfinishedSideEffectError" in error for error in unknown_outcomes)


async def test_any_language(open_page):
    page, project = await open_page("guides/http.md", "Run any program as a worker")
    assert json.loads(await project.run(page.block("agentnode exec")))["bytes"] > len("hello")


async def test_the_commands_for_retries(cluster):
    """tests/unit/agentnode/test_retry_errors.py runs the page's retry policy."""
    page, shell = Page("guides/agents.md"), Shell(cluster.client.endpoints)
    guide = page.module()  # without a provider, so that every attempt fails
    workers = cluster.work(guide.agent)
    handle = await guide.summarize.options(max_attempts=1).submit("text")
    with pytest.raises(TaskFailedError):
        await handle.result()
    await workers.stop()
    shell.variables["task"] = handle.task_id
    assert "post_to_provider" in await shell.run(page.block("coord task redrive"))
    assert await handle.status() is TaskState.READY


async def test_an_approved_draft_survives_the_wait(cluster):
    guide = Page("guides/steps.md", "").module()
    cluster.work(guide.agent)
    handle = await guide.answer.submit("Why?")
    await cluster.advance(days=2)
    await handle.signal("approved")
    assert await handle.result() == "small: Why?"


async def test_a_rotated_key_parks_no_run(cluster, monkeypatch):
    guide = Page("guides/steps.md", "", "Write a step").module()

    @guide.agent.task()
    async def localize_later(ctx: Context) -> str:
        text = await guide.localize.function(ctx, "hello")
        await ctx.wait("go")
        return text

    monkeypatch.setenv("TRANSLATOR_KEY", "old")
    cluster.work(guide.agent)
    handle = await localize_later.submit()
    await cluster.advance(minutes=1)
    monkeypatch.setenv("TRANSLATOR_KEY", "new")
    await handle.signal("go")
    assert await handle.result() == "fr: hello"
    assert await (await guide.convert.submit(100, "USD")).result() == 110


@pytest.mark.slow
@pytest.mark.parametrize("outages", [4, 5])
async def test_an_order_is_shipped_or_refunded(cluster, outages):
    guide = Page("guides/steps.md", "", "Retry a step").module()
    errors, carrier = iter([ConnectionError()] * outages), guide.ship

    class Carrier:
        async def ship(self, order_id: str) -> None:
            if error := next(errors, None):
                raise error
            await carrier(order_id)

    guide.ship = Carrier().ship
    cluster.work(guide.agent)
    handle = await guide.fulfill.options(retention_ms=days(1)).submit("o1")
    await cluster.advance(hours=1)
    expected = (TaskState.DEAD, [], ["o1"]) if outages == 5 else (TaskState.COMPLETED, ["o1"], [])
    assert (await handle.status(), guide.shipped, guide.refunded) == expected


async def test_cleanup_and_pause(open_page, cluster):
    _, project = await open_page("guides/cleanup-and-pause.md")
    tasks = project.load("tasks.py")
    cluster.work(tasks.agent)
    run = (await tasks.experiment.submit("m1")).task_id
    await tasks.interrupt(run)
    await cluster.advance(1)
    assert "paused" in await project.run(f"coord task pause {run}")
    assert json.loads(await project.run(f"coord task get {run} -o json"))["paused_by"] == run
    await project.run(f"coord task resume {run}")
    assert (await cluster.client.tasks.get(run)).paused_by == ""
    await project.run(f"coord task cancel {run}")
    await cluster.advance(1)
    assert "completed (cleanup)" in await project.run(f"coord task get {run}")
