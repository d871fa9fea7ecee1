"""Workers that pin without being asked to: when they begin, and which runs they leave unpinned."""

from dataclasses import replace
from functools import partial

import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Context
from agentnode.releases.store import Store
from coord.client import UnavailableError
from coord.core.base.levels import DEFAULT_PINS_LEVEL
from coord.node.rpc import server
from coord.node.runtime.driver import Driver
from coord.testing import LocalCluster
from tests.support.releases import Site, release_of
from tests.unit.agentnode.releases.test_pinning import flows, ledger, shop


@pytest.fixture
def site(cluster):
    ledger.clear()
    found = Site(cluster, pins=True)
    with found.keeper.patch:
        yield found


async def deploy(site, agent, label=None):
    """Replace the workers with those of `agentnode run`, which do not pin without a `label`."""
    if site.workers is not None:
        await site.workers.stop()
    if label is None:
        site.workers = site.cluster.work(agent)
    else:
        own = replace(release_of(agent, label, pins=True), is_default=True)
        site.workers = site.keeper.work(agent, own)
    await site.wait(1)


async def test_running_workers_begin_to_pin_when_the_level_is_raised(monkeypatch):
    monkeypatch.setattr(server, "Driver", partial(Driver, founding_level=DEFAULT_PINS_LEVEL - 1))
    async with LocalCluster() as cluster:
        site = Site(cluster, pins=True)
        with site.keeper.patch:
            await deploy(site, shop("a"), "a")
            early, misfit = await site.start(), await site.start()
            await deploy(site, shop("b", prompt="edited"), "b")
            assert "pinned" not in await site.go(misfit)
            await deploy(site, shop("a"), "a")
            await site.wait(60)
            assert len(await site.stored()) == 1
            await site.client.cluster.raise_level()
            late = await site.start()
            await deploy(site, shop("c"), "c")
            assert [await site.go(early), await site.go(late)] == [["a", "c"], ["a", "a"]]


async def test_a_run_that_began_unpinned_follows_each_deploy_and_rollback(site):
    await deploy(site, shop("a"))
    task = await site.start()
    await deploy(site, shop("b", prompt="edited"), "b")
    reason = await site.go(task)
    assert "the replay differs" in reason
    assert "pinned" not in reason
    await deploy(site, shop("a"))
    assert await site.outcome(task) == ["a", "a"]


@pytest.mark.parametrize("first", ["wait", "sleep", "step"])
async def test_it_stays_unpinned_while_a_pinning_worker_advances_it(site, first):
    def app(name):
        agent = Agent()

        @agent.task()
        async def reply(ctx: Context) -> str:
            if first == "step":
                await ctx.step(len, "")
            await (ctx.sleep(3_000) if first == "sleep" else ctx.wait("go"))
            await ctx.step(len, "paid")
            await ctx.wait("again")
            return name

        return agent

    await deploy(site, app("a"))
    task = await site.start()
    await deploy(site, app("b"), "b")
    assert await site.go(task) == "SUSPENDED"
    assert not (await site.client.tasks.get(task)).release
    await deploy(site, app("c"))
    await site.client.tasks.signal(task, "again")
    await site.wait()
    assert await site.outcome(task) == "c"


async def test_a_worker_waits_out_an_election_to_store_its_release(site, monkeypatch):
    save, errors = Store.save, [UnavailableError("no leader", "NO_LEADER", retryable=True)] * 3

    async def after_errors(store):
        if errors:
            raise errors.pop()
        await save(store)

    monkeypatch.setattr(Store, "save", after_errors)
    await deploy(site, shop("a"), "a")
    await site.wait()
    assert await site.go(await site.start()) == ["a", "a"]


async def test_a_signal_before_the_first_claim_does_not_begin_a_run(site):
    task = await site.start()
    await site.client.tasks.signal(task, "other")
    await deploy(site, shop("a"), "a")
    await deploy(site, shop("b"), "b")
    assert await site.go(task) == ["a", "a"]


async def test_an_unpinned_agent_is_pinned_from_its_next_restart(site):
    for name in "abcd":
        await deploy(site, shop(name), None if name == "a" else name)
        await site.client.mailboxes.send("chat/ann", "hello")
        await site.wait()
    assert ledger == [*"abcc"]


async def test_a_workflow_that_began_unpinned_stays_unpinned(site):
    await deploy(site, shop("a"))
    run = await flows.flow.start()
    await site.wait(1)
    await deploy(site, shop("b"), "b")
    await site.wait(25)
    await deploy(site, shop("c"))
    assert await run.result() == ["a", "b", "c"]


async def test_a_worker_that_does_not_pin_names_each_release_to_unpin(site):
    tasks = []
    for name in "ab":
        await deploy(site, shop(name), name)
        tasks.append(await site.start())
    with capture_logs() as logs:
        await deploy(site, shop("c"))
        await site.wait(120)
    for task in tasks:
        release = (await site.client.tasks.get(task)).release
        assert str(logs).count(f"coord deployment move {release} --unpin") == 1
