"""Workers whose handlers for one task type differ: two applications, or a deploy."""

import runpy

import pytest
from structlog.testing import capture_logs

from agentnode import Rate
from agentnode.errors import WorkerRefusedError
from coord.client.owned.unowned import unowned_data
from coord.client.tasks.task_types import type_warnings
from coord.core.base.levels import EXCLUSIVE_TYPES_LEVEL
from tests.support.deployments import checked_cluster

APP = """
from agentnode import Agent, Rate
agent = Agent(version={version!r})

@agent.task(rate=Rate(10))
async def summarize(text: str) -> str:
    return {result!r}

for name in {others!r}:
    agent.task(name=name, aliases={aliases!r})(lambda: None)
if {nightly!r}:
    agent.schedule("0 3 * * *", name="nightly")(agent.task(name="report")(lambda: None))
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
    async def work(cluster, module, result, others=(), version="", aliases=(), nightly=False):
        file = tmp_path_factory.mktemp("release") / f"{module}.py"
        file.write_text(
            APP.format(
                result=result, others=others, version=version, aliases=aliases, nightly=nightly
            )
        )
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


async def summaries(cluster):
    tasks = cluster.client.tasks
    made = [await tasks.submit("default", b'"text"', type="summarize") for _ in range(8)]
    await cluster.advance(5)
    return {(await tasks.get(one.task_id)).result for one in made}


@pytest.mark.parametrize("has_run_before", [False, True])
async def test_the_later_of_two_applications_exits(start, has_run_before):
    with pytest.raises(WorkerRefusedError) as refused:  # noqa: PT012
        async with checked_cluster() as cluster:
            if has_run_before:
                await (await start(cluster, "support", "b", ["reply"])).stop()
            await start(cluster, "legal", "a", ["sign"])
            await start(cluster, "support", "b", ["reply"], nightly=True)
            seen = await summaries(cluster), list(await cluster.client.schedules.list())
    assert seen == ({b'"a"'}, [])
    for part in "'support:summarize' here", "'legal:summarize'", "Agent(queue=...)":
        assert part in str(refused.value)


@pytest.mark.parametrize(
    "later",
    [
        {"module": "legal"},
        {"result": "a"},
        {"others": []},
        {"others": ["sign", "reply"]},
        {"aliases": ["sign"]},
    ],
    ids=["same module", "same code", "fewer tasks", "more tasks", "renamed task"],
)
async def test_a_worker_that_may_be_a_deploy_starts(cluster, start, later):
    await start(cluster, "legal", "a", ["sign"])
    await start(cluster, **{"module": "support", "result": "b", "others": ["reply"], **later})
    types = await cluster.client.queues.task_types()
    assert [one.workers for one in types if one.name == "summarize"] == [2]


async def test_any_code_may_follow_workers_that_have_stopped(cluster, start):
    await (await start(cluster, "legal", "a", ["sign"])).stop()
    await start(cluster, "support", "b", ["reply"], nightly=True)
    assert await summaries(cluster) == {b'"b"'}
    assert len(await cluster.client.schedules.list()) == 1


async def test_below_its_level_two_applications_only_get_a_warning(start, logs, monkeypatch):
    monkeypatch.setattr("coord.testing.cluster.HIGHEST_LEVEL", EXCLUSIVE_TYPES_LEVEL - 1)
    async with checked_cluster() as cluster:
        await start(cluster, "legal", "a", ["sign"])
        await start(cluster, "support", "b", ["reply"])
    assert warned(logs) == ["summarize"]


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
