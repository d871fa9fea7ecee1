"""Workers whose handlers for one task type differ: two applications, or a deploy."""

import runpy

import pytest
from structlog.testing import capture_logs

from agentnode import Rate
from coord.client.owned.unowned import unowned_data
from coord.client.tasks.task_types import type_warnings
from tests.support.deployments import checked_cluster

APP = """
from agentnode import Agent, Rate
agent = Agent(version={version!r})

@agent.task(rate=Rate(10))
async def summarize(text: str) -> str:
    return {result!r}

for name in {others!r}:
    agent.task(name=name)(lambda: None)
"""


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        yield running


@pytest.fixture
def logs():
    with capture_logs() as captured:
        yield captured


@pytest.fixture
def start(tmp_path_factory):
    async def work(cluster, module, result, others=(), version=""):
        file = tmp_path_factory.mktemp("release") / f"{module}.py"
        file.write_text(APP.format(result=result, others=others, version=version))
        worker = cluster.work(runpy.run_path(str(file))["agent"])
        await cluster.settle()
        return worker

    return work


def warned(logs):
    return [one["type"] for one in logs if "different handlers" in one["event"]]


async def listed(cluster):
    types = await cluster.client.queues.task_types()
    return sorted({each.partition("@")[0] for one in types for each in one.conflicts})


@pytest.mark.parametrize("versions", [("", ""), ("1", "7")])
async def test_two_applications_are_reported_while_both_run(cluster, start, logs, versions):
    await start(cluster, "legal", "a", version=versions[0])
    support = await start(cluster, "support", "b", version=versions[1])
    assert warned(logs) == ["summarize"]
    assert await listed(cluster) == ["legal:summarize", "support:summarize"]
    (text,) = await type_warnings(cluster.client.queues.task_types, [("default", "summarize")])
    assert 'Agent(queue="...")' in text
    assert [". ".join(one) for one in await unowned_data(cluster.client)] == [f"{text}."]
    await support.stop()
    assert await listed(cluster) == []


async def test_files_of_one_name_are_told_apart_by_their_other_tasks(cluster, start, logs):
    await start(cluster, "app", "a", ["sign"])
    await start(cluster, "app", "b", ["reply"])
    assert (warned(logs), await listed(cluster)) == (["summarize"], ["app:summarize"])


@pytest.mark.slow
@pytest.mark.parametrize(
    "new", [("app", "b"), ("moved", "a"), ("app", "b", ["added"])], ids=["edit", "move", "addition"]
)
@pytest.mark.parametrize("ends", [True, False])
async def test_a_deploy_is_reported_only_if_it_does_not_end(cluster, start, logs, new, ends):
    old = await start(cluster, "app", "a")
    await start(cluster, *new)
    await cluster.advance(minutes=29)
    assert (warned(logs), await listed(cluster)) == ([], [])
    if ends:
        await old.stop()
    await cluster.advance(minutes=2)
    assert (bool(warned(logs)), bool(await listed(cluster))) == (not ends, not ends)


async def test_versions_and_shared_functions_run_side_by_side(cluster, start, logs):
    await start(cluster, "app", "a", ["sign"], version="1")
    await start(cluster, "app", "a", ["reply"], version="1")
    await start(cluster, "app", "b", ["sign", "reply"], version="2")
    await cluster.advance(minutes=31)
    assert (warned(logs), await listed(cluster)) == ([], [])


async def test_an_edit_keeps_the_rate_that_an_operator_has_set(cluster, start):
    await (await start(cluster, "app", "a")).stop()
    await cluster.client.limits.set("default/summarize", rate=Rate(3))
    await start(cluster, "app", "b")
    assert (await cluster.client.limits.get("default/summarize")).rate.count == 3
