"""A declared key or label applies to every submit, or the submit is refused."""

from typing import Annotated

import pytest
from pydantic import StringConstraints

from agentnode import Agent, Concurrency, Context, Retry, key
from coord.client import InvalidArgumentError, TaskFailedError, TaskSpec
from coord.workflow.files import read_text
from tests.support.deployments import checked_cluster
from tests.support.strict import claiming_as_last_release

agent = Agent(queue="q")


@agent.task(concurrency=Concurrency(lambda account: account.lower()))
async def book(account: str) -> str:
    return account


@agent.task(labels={"tenant": key("tenant"), "team": "a"})
async def label(ctx: Context, tenant: Annotated[str, StringConstraints(to_lower=True)]) -> dict:
    return dict(ctx.labels)


@agent.task(affinity=lambda user: user)
async def hint(user: str) -> str:
    return user


@agent.task(retry=Retry(1))
async def parent(ctx: Context) -> str:
    await ctx.call(TaskSpec("q", b'"Ann"', type="book"))
    return "booked"


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        yield running


async def started(cluster):
    cluster.work(agent)
    await cluster.settle()
    return cluster.client.tasks


async def test_a_submit_by_name_must_set_what_only_code_can_compute(cluster):
    tasks = await started(cluster)
    for name, option in ("book", "concurrency_key"), ("label", "labels.tenant"):
        with pytest.raises(InvalidArgumentError, match=f"computes {option} with a function"):
            await tasks.submit("q", b'"Ann"', type=name)
    accepted = [
        await tasks.submit("q", b'"Ann"', type="book", concurrency_key="ann"),
        await tasks.submit("q", b'"Ann"', type="label", labels={"tenant": "ann"}),
        await tasks.submit("q", b'"Ann"', type="hint"),
    ]
    await cluster.settle()
    assert {(await tasks.get(one.task_id)).state.name for one in accepted} == {"COMPLETED"}


async def test_a_task_that_came_before_the_declaration_does_not_run_without_its_key(cluster):
    early = await cluster.client.tasks.submit("q", b'"Ann"', type="book")
    found = await (await started(cluster)).get(early.task_id)
    assert (found.state.name, found.attempt) == ("DEAD", 0)


async def test_a_node_fails(cluster):
    await started(cluster)
    workflows = cluster.client.workflows
    text = "name: w\nnodes:\n  a: {queue: q, type: book}\n"
    await workflows.start(read_text(text), "Ann", workflow_id="w")
    await cluster.settle()
    assert "concurrency_key=book: that task type computes" in (await workflows.get("w")).error


async def test_a_child_is_refused(cluster):
    await started(cluster)
    with pytest.raises(TaskFailedError, match="computes concurrency_key"):
        await (await parent.submit()).result()


async def test_the_child_of_a_spared_run_is_accepted(cluster):
    with claiming_as_last_release():
        await started(cluster)
        assert await (await parent.submit()).result() == "booked"


async def test_labels_of_one_submit_are_added_to_the_declared_ones(cluster):
    await started(cluster)
    run = await label.options(labels={"request": "r1", "team": "b"}).submit("acme")
    assert await run.result() == {"tenant": "acme", "team": "b", "request": "r1"}
