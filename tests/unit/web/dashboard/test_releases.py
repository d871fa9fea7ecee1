"""Where a release comes from, and retries that give a pinned run the latest one."""

import json
from dataclasses import replace
from types import FunctionType

import pytest

from agentnode import Agent, Context, Retry
from coord.client.diagnosis.release_origins import read_origins
from tests.support.dashboard import dashboard
from tests.support.pages import Shell
from tests.support.releases import Site, release_of

LATEST = "Retry with latest release"
IS_FIXED = False


async def push() -> str:
    if not IS_FIXED:
        raise ValueError("wrong branch")
    return "pushed"


def app(*, is_fixed, text="prepare"):
    agent = Agent()
    step = FunctionType(push.__code__, globals() | {"IS_FIXED": is_fixed})

    @agent.task(retry=Retry(1))
    async def child(ctx: Context) -> str:
        await ctx.step(str.upper, text, key="prepare")
        return await ctx.step(step)

    @agent.workflow()
    def flow():
        return child.node()

    @agent.task(retry=Retry(1))
    async def calls_child(ctx: Context) -> str:
        return await ctx.call(child)

    @agent.task(retry=Retry(1))
    async def calls_flow(ctx: Context) -> str:
        return await ctx.call(flow)

    return agent


@pytest.fixture
async def site():
    async with dashboard() as user:
        found = Site(user.cluster, pins=True)
        found.user = user
        with found.keeper.patch:
            yield found


@pytest.mark.parametrize("kind", ["calls_child", "calls_flow"])
@pytest.mark.parametrize("place", ["run", "child", "step", "bulk"])
async def test_a_dead_run_gets_the_deployed_fix(site, kind, place):
    user = site.user
    await site.deploy(app(is_fixed=False))
    run = await site.start(kind)
    new = await site.deploy(app(is_fixed=True))
    assert await site.outcome(run) == "DEAD"
    child = (await site.client.tasks.list())[-1].task_id
    if place == "bulk":
        page = await user.get("bulk", action="retry", type=kind)
        await user.press(page, "Retry 1 task", latest=page.all("main option")[-1].attrs["value"])
    elif place == "step":
        step = await user.get((await user.get("task", id=child)).link("prepare"))
        page = await user.get(step.link("Retry from this step…"))
        await user.press(page, "Discard and retry with latest release")
    else:
        page = await user.get("task", id=run if place == "run" else child)
        assert new in (await user.press(page, LATEST))["message"]
    await site.wait()
    assert await site.outcome(run) == "pushed"


async def test_a_plain_retry_says_that_it_runs_the_old_code(site):
    await site.deploy(app(is_fixed=False))
    task = await site.start("child")
    assert "old code" not in (await site.user.retry(task))["message"]
    await site.deploy(app(is_fixed=True))
    said = (await site.user.retry(task))["message"]
    assert "runs its old code" in said
    assert f"coord task retry {task} --latest" in said


async def test_parked_runs_get_the_deployed_fix(site):
    await site.deploy(app(is_fixed=False))
    runs = [await site.start("child") for _ in range(2)]
    await site.deploy(app(is_fixed=True, text="edited"))
    for one in runs:
        await site.user.retry(one, latest=1)
    await site.deploy(app(is_fixed=True))
    assert "roll back" not in (await site.user.get("resolve")).text
    done = await site.user.press(await site.user.get("parked"), LATEST)
    assert "Moved 2 of 2 tasks" in done["message"]
    await site.wait()
    assert [await site.outcome(one) for one in runs] == ["pushed"] * 2


async def test_two_current_releases_are_named_and_nothing_changes(site):
    old = await site.deploy(app(is_fixed=False))
    run = await site.start("child")
    site.workers = None  # they keep running
    new = await site.deploy(app(is_fixed=True))
    refusal = str(await site.user.press(await site.user.get("task", id=run), LATEST, status=404))
    assert old in refusal
    assert new in refusal
    assert await site.outcome(run) == "DEAD"


async def test_a_release_keeps_its_first_origin_until_it_is_deleted(site):
    agent, seen = app(is_fixed=True), []
    own = release_of(agent, "same", pins=True)
    name = own.archive.manifest.name
    for commit in ("a" * 40, "b" * 40):
        workers = site.keeper.work(agent, replace(own, commit=commit))
        await site.wait()
        listed = await Shell(site.client.endpoints).run("coord deployment list -o json")
        seen += [(one["deployed_unix_ms"], one["commit"]) for one in json.loads(listed)["releases"]]
        assert "a" * 12 in await Shell(site.client.endpoints).run("coord deployment list")
        assert "a" * 12 in (await site.user.get("workers")).texts("td")
        assert "a" * 40 in (await site.user.get("release", name=name)).text
        await workers.stop()
    (blob,) = await site.client.blobs.list()
    assert seen == [(blob.written_unix_ms, "a" * 40)] * 2
    await site.client.kv.put("coord/releases/other", '{"deployed_unix_ms": "now", "commit": 1}')
    new = await site.deploy(agent)
    await site.wait(30)
    assert [*await read_origins(site.client)] == [new]


async def test_a_failed_effect_shows_its_error_as_text(site):
    agent = Agent()

    @agent.task(retry=Retry(2))
    async def change(ctx: Context) -> str:
        return await ctx.once(push, key="push", repeatable=True)

    await site.deploy(agent)
    task = (await change.submit()).task_id
    await site.wait(60)
    entry = next(one for one in await site.client.journal.read(task) if "(failed)" in one.key)
    page = await site.user.get("task", id=task, tab="steps", step=entry.number)
    assert "failed, may have acted" in page.text
    assert "ValueError: wrong branch" in page.text
    assert "BaseException" not in page.text
