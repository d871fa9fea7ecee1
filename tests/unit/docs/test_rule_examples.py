"""The examples in the rules for keys and task types do what the text says."""

from __future__ import annotations

import pytest

from agentnode import Agent, Retry, TaskFailedError, minutes
from coord.client import InvalidArgumentError, TaskState
from tests.support.page_reader import Reader
from tests.support.pages import Page, Shell

KEYS = Page("reference/keys.md")
TYPES = Page("reference/task-types.md")


@pytest.fixture
def page(cluster):
    return KEYS.module()


async def state(handle):
    return (await handle.info()).state


async def test_the_newer_question_cancels_the_older(cluster, page):
    why, how = [await page.answer.submit("ada", one) for one in ("Why?", "How?")]
    cluster.work(page.agent)
    assert await how.result() == "You asked: How?"
    assert await state(why) is TaskState.CANCELLED


async def test_the_next_run_waits_for_the_cleanup(cluster, page):
    cluster.work(page.agent)
    first, second = [await page.preview.submit("main") for _ in range(2)]
    await first.result()
    await cluster.advance(seconds=119)
    assert (await second.info()).attempt == 0
    for run in first, second:
        explained = await cluster.client.tasks.explain(run.task_id)
        assert "STOPPING" in explained.reasons
    await cluster.advance(seconds=2)
    assert await state(second) is TaskState.COMPLETED


async def test_but_not_behind_a_delayed_child(cluster, page):
    cluster.work(page.agent)
    first, second = [await page.request_review.submit("main") for _ in range(2)]
    await cluster.advance(seconds=1)
    assert await state(second) is TaskState.COMPLETED
    assert not (await first.info()).stop_error


async def test_a_dead_entry_blocks_the_account(cluster, page):
    cluster.work(page.agent)
    first, second = [await page.book.submit("ada", amount) for amount in (0, 5)]
    with pytest.raises(TaskFailedError, match="amount is missing"):
        await first.result()
    await cluster.advance(minutes=10)
    assert (await second.info()).attempt == 0
    await first.cancel()
    assert await second.result() == 5


async def test_only_the_last_of_a_burst_runs(cluster, page, capsys):
    cluster.work(page.agent)
    printed = await Shell(cluster.client.endpoints).run(KEYS.block("--debounce-ms"))
    printed += capsys.readouterr().out
    assert "please review final" in printed
    assert "draft" not in printed


async def test_workflows(cluster, page, capsys):
    first, second = [await page.transfer.start("ada", amount) for amount in (1, 2)]
    assert [(await one.info()).queued for one in (first, second)] == [False, True]
    later = await page.remind_later.start("main", minutes(3))
    cluster.work(page.agent)
    assert [await first.result(), await second.result()] == [1, 2]
    await cluster.advance(minutes=2)
    assert "please review" not in capsys.readouterr().out
    await later.result()
    assert "please review main" in capsys.readouterr().out


async def submit(cluster, payload):
    shell = Shell(cluster.client.endpoints)
    command = f"coord task submit --queue shop --type ship --payload '{payload}'"
    return await cluster.client.tasks.get((await shell.run(command)).strip())


async def test_tasks_by_name_get_the_declared_options(cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    printed = await Reader(cluster).follow(TYPES)
    assert "tea for ada" in printed
    assert "jam for ada" in printed
    specs = [task.spec for task in await cluster.client.tasks.list("shop")]
    assert [(one.concurrency_key, one.max_attempts, dict(one.labels)) for one in specs] == [
        ("ada", 5, {"team": "shop"}),
        ("ada", 2, {"team": "shop", "gift": "yes"}),
    ]
    for payload in '{"item": "tea"}', '{"customer": ["ada"], "item": "tea"}':
        with pytest.raises(InvalidArgumentError, match="customer"):
            await submit(cluster, payload)


async def test_an_early_task_without_its_key_is_dead(cluster):
    early = await submit(cluster, '{"item": "tea"}')
    cluster.work(TYPES.module().agent)
    await cluster.settle()
    task = await cluster.client.tasks.get(early.task_id)
    assert (task.state, task.attempt) == (TaskState.DEAD, 0)


async def test_the_newest_running_build_declares_the_options(cluster):
    page, order = TYPES.module(), '{"customer": "ada", "item": "tea"}'
    cluster.work(page.agent)
    await cluster.advance(seconds=1)
    edited = Agent(queue="shop")

    @edited.task(retry=Retry(8))
    async def ship(order: dict) -> None:
        pass

    worker = cluster.work(edited)
    await cluster.advance(seconds=1)
    assert (await submit(cluster, order)).spec.max_attempts == 8
    await worker.stop()
    await cluster.advance(seconds=1)
    assert (await submit(cluster, order)).spec.max_attempts == 5
