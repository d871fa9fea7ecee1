"""The commands of agents' tools on real workers: see `tests/support/tool_commands_app.py`."""

import asyncio
import json
import shutil
import signal
import sys

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai", "openai-agents", "langgraph", "deepagents-tests")

from coord.client import TaskState
from tests.integration.test_stopping_work import CUT_SHORT, IN_ORDER, WAITS, deploys  # noqa: F401
from tests.support.old_build import LAST_COMMIT, ROOT, extract, why_missing
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(300),
    pytest.mark.skipif(sys.platform != "linux", reason="needs /proc"),
]

IN_GATE = [pytest.mark.long, pytest.mark.gate]  # each worker needs seconds to import the frameworks
FRAMEWORKS = "pydantic", "openai", "graph"
BACKENDS = ["pydantic.workspace", "graph.deep"]
GUARDED = [*BACKENDS, *(f"{one}.execute" for one in FRAMEWORKS)]
STOPPED = [*(f"locked {one} files" for one in GUARDED), *(f"locked {one}" for one in GUARDED[1:])]


@pytest.fixture
def tools(deploys):  # noqa: F811
    app = deploys.folder / "deploy_app.py"
    app.rename(app.with_name("deploy_base.py"))
    shutil.copy(ROOT / "tests/support/tool_commands_app.py", app)
    return deploys


async def suspend(tools, ways):
    ids = await tools.start([f"resumed {one}" for one in ways])
    for one in ids:
        while (await tools.client.tasks.get(one)).state is TaskState.CLAIMED:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
    return ids


async def resume(tools, ways, ids):
    for one in ids:
        await tools.client.tasks.signal(one, "go", b"null")
    for task in await tools.completed(ids):
        assert json.loads(task.result) == ["ran\n", "ran\n"]
    tools.check([f"resumed {one}" for one in ways], ["ran"])


async def test_a_lock_outlasts_the_commands_of_cancelled_and_timed_out_tools(tools):
    plain = [f"locked {one}.plain" for one in FRAMEWORKS]
    awaited = [*plain, "locked impatient.plain"]
    timed_out = ["locked impatient.execute", "locked impatient.workspace files"]
    async with tools.worker() as worker:
        for one in await tools.start(plain + STOPPED):
            await tools.client.tasks.cancel(one)
        ids = await tools.start([*timed_out, awaited[-1]])
        ids += await tools.successors(awaited)
        await eventually(lambda: worker.log.count("the model has read: Timed out") == 3)
        await tools.completed(await tools.successors(STOPPED + timed_out))
        tools.check(awaited, ["start"])
        await eventually(lambda: worker.log.count(WAITS) >= len(plain))
        tools.go(awaited)
        await tools.completed(ids)
    tools.check(awaited, IN_ORDER)
    tools.check(STOPPED + timed_out, CUT_SHORT)


@pytest.mark.parametrize("name", ["SIGKILL", pytest.param("SIGTERM", marks=IN_GATE)])
async def test_the_next_worker_repeats_only_the_commands_that_ended_with_the_first(tools, name):
    async with tools.worker() as first:
        waiting = await suspend(tools, GUARDED)
        ids = await tools.start(STOPPED)
        async with tools.worker():
            first.signal(signal.Signals[name])
            await eventually(lambda: all("next" in tools.ledger(one) for one in STOPPED))
            await tools.completed(ids)
            await resume(tools, GUARDED, waiting)
    tools.check(STOPPED, CUT_SHORT)


@pytest.mark.long
@pytest.mark.gate
@pytest.mark.parametrize("options", ["strict=True", ""], ids=["strict", "default"])
async def test_the_commands_that_the_last_release_has_recorded_are_replayed(tools, options):
    if reason := why_missing(LAST_COMMIT):
        pytest.skip(reason)
    base, current = tools.folder / "deploy_base.py", tools.env
    source = base.read_text()
    assert source.count("Agent()") == 1
    base.write_text(source.replace("Agent()", f"Agent({options})"))
    tools.env = current | extract(LAST_COMMIT, tools.folder / "old").variables
    async with tools.worker():
        ids = await suspend(tools, BACKENDS)
    tools.env = current
    async with tools.worker():
        await resume(tools, BACKENDS, ids)
