"""Which code continues a run after a deploy with `--pin-releases`. The releases of `shop` make the
same calls, so no replay can tell them apart."""

import asyncio
import re
from types import FunctionType, SimpleNamespace

import pytest

from agentnode import Agent, Context, Retry, days
from agentnode.offline.text import check_text
from coord.client import CoordError
from tests.support.offline import checked, verdicts
from tests.support.pages import Shell
from tests.support.releases import KEY, Site, release_of

ledger: list[str] = []
settings: dict[str, str] = {}


RELEASE, IS_BROKEN = "", False


async def record(what: str) -> str:
    if IS_BROKEN and what == "pay":
        raise ValueError("a bug")
    ledger.append(RELEASE)
    return RELEASE


def shop(release, *, prompt="", is_broken=False, receive=None):
    agent = Agent()
    # A replay would compare the variables of a closure, so each release gets its own globals.
    note = FunctionType(record.__code__, globals() | {"RELEASE": release, "IS_BROKEN": is_broken})

    @agent.task(retention_ms=days(1), retry=Retry(1))
    async def reply(ctx: Context) -> list[str]:
        quote = await ctx.step(note, prompt + settings.get("tone", ""))
        await ctx.wait("go")
        return [quote, await ctx.step(note, "pay")]

    @agent.task(retry=Retry(1))
    async def slow(ctx: Context, earlier: list[str]) -> list[str]:
        await ctx.sleep(20_000)
        return [*earlier, await ctx.step(note, "pay")]

    @agent.task(cache_ms=days(1))
    async def price() -> list[str]:
        return [await note("price")]

    @agent.task(queue="other")
    async def remote() -> str:
        return await note("remote")

    @agent.workflow()
    def flow():
        return slow.node(slow.node(price.node()))

    @agent.workflow()
    def wide():
        return slow.node(slow.node([])).after(remote.node())

    @agent.task()
    async def parent(ctx: Context) -> list[str]:
        await ctx.wait("go")
        return [*await ctx.call(slow, await ctx.call(price)), *await ctx.call(flow)]

    @agent.mailbox("chat")
    async def chat(ctx: Context) -> None:
        await (receive or Context.receive)(ctx)
        await ctx.step(note, "question")
        await ctx.receive()
        await ctx.step(note, "confirmation")
        ctx.restart()

    flows.flow, flows.wide = flow, wide
    return agent


flows = SimpleNamespace()


@pytest.fixture
def site(cluster, capsys):
    async def run(command):
        printed = await Shell(cluster.client.endpoints).run(command)
        return " ".join((printed + capsys.readouterr().err).split())

    ledger.clear()
    settings.clear()
    found = Site(cluster, pins=True)
    found.run = run
    with found.keeper.patch:
        yield found


@pytest.mark.parametrize("pins", [True, False], ids=["pinned", "kept"])
async def test_a_run_that_fits_new_code_stays_on_its_release(site, pins):
    old = await site.deploy(shop("a"), pins=pins)
    task = await site.start()
    await site.deploy(shop("b"))
    assert await site.go(task) == ["a", "a"]
    assert await site.go(await site.start()) == ["b", "b"]
    await site.wait(25)
    assert old not in await site.stored()


async def test_children_workflows_and_cached_results_come_from_the_parents_release(site):
    await site.deploy(shop("a"))
    early, late = await site.start("parent"), await site.start("parent")
    await site.go(early)
    await site.deploy(shop("b"))
    assert await site.go(late, await site.start("parent"), seconds=70) == ["b"] * 5
    assert await site.outcome(early) == await site.outcome(late) == ["a"] * 5
    assert (ledger.count("a"), ledger.count("b")) == (8, 5)  # one parent had cached prices


async def test_a_workflow_is_pinned_by_its_first_claim_or_cached_result(site):
    await site.deploy(shop("a"))
    claimed = await flows.flow.start()
    await site.wait(1)
    await site.client.queues.pause("default")
    cached = await flows.flow.start()
    await site.deploy(shop("b"))
    await site.client.queues.resume("default")
    await site.wait(50)
    assert await claimed.result() == await cached.result() == ["a"] * 3


async def test_a_node_that_was_ready_before_the_first_claim_follows_its_workflow(site):
    own = release_of(agent := shop("a"), "a", pins=True)
    async with site.keeper.work(agent, own, queues=["default"]):
        run = await flows.wide.start()
        await site.wait(1)
    site.cluster.work(shop("plain"))
    await site.wait()
    await site.deploy(shop("b"))
    await run.result()
    assert ledger == ["a"] * 3


async def test_another_application_gets_its_own_children_and_nodes(site):
    billing, agent = Agent(queue="billing"), Agent()

    @billing.task()
    async def bill() -> str:
        return "billed"

    @billing.workflow()
    def billed():
        return bill.node()

    @agent.task()
    async def reply(ctx: Context) -> list[str]:
        return [await ctx.call(bill), await ctx.call(billed)]

    site.cluster.work(billing)
    await site.deploy(agent)
    assert await site.outcome(await site.start()) == ["billed"] * 2


async def test_only_workers_that_pin_get_a_pinned_run_until_it_is_unpinned(site):
    old = await site.deploy(shop("a"))
    task = await site.start()
    await site.deploy(shop("b"), pins=False)
    site.cluster.work(shop("b"))
    assert await site.go(task) == "READY"
    assert not await site.client.tasks.claim(["default"])
    assert "needs a worker with --pin-releases" in (await site.client.tasks.explain(task)).summary
    await site.run(f"coord deployment move {old} --unpin")
    await site.wait()
    assert await site.outcome(task) == ["a", "b"]


@pytest.mark.parametrize(
    "receive",
    [
        Context.receive,
        lambda ctx: ctx.receive(timeout_ms=days(1)),
        lambda ctx: ctx.receive_batch(quiet_ms=100, max_wait_ms=500),
        lambda ctx: asyncio.wait(
            [asyncio.ensure_future(one) for one in (ctx.receive(), ctx.sleep(days(1)))],
            return_when="FIRST_COMPLETED",
        ),
    ],
    ids=["plain", "timeout", "batch", "race"],
)
async def test_each_turn_gets_the_code_that_runs_when_its_first_message_arrives(site, receive):
    for release in "abcd":
        await site.deploy(shop(release, receive=receive))
        await site.client.mailboxes.send("chat/ann", "hello")
        await site.wait()
    assert ledger == [*"aacc"]


async def test_the_check_of_a_move_counts_only_that_releases_runs_as_fitting(site):
    old = await site.deploy(shop("a"))
    await site.client.tasks.submit("other", b"", type="remote")  # the check needs every queue
    await site.start()
    await site.deploy(agent := shop("b", prompt="edited"))
    await site.start()
    report = await checked(site.client, agent, moved=[old, "mistyped"])
    assert report.counts.total() == 2
    said = check_text(report, ["default"], "app.py")
    assert f"Fitting this code: 0 of 1 run of {old}." in said
    assert "Fitting this code: 0 of 0 runs of mistyped." in said


async def test_a_move_takes_one_run_or_all_and_leaves_those_that_do_not_fit(site):
    old = await site.deploy(shop("a"))
    await site.client.tasks.submit("other", b"", type="remote")  # the check needs every queue
    one, other, misfit, last = [await site.start() for _ in range(4)]
    edited = await site.deploy(agent := shop("b", prompt="edited"))
    assert (await checked(site.client, agent, moved=[old])).counts == {"behind": 4}
    await site.run(f"coord deployment move {old} {edited} --task {misfit}")
    assert await site.go(misfit) == ["a", "a"]

    new = await site.deploy(agent := shop("c"))
    assert await verdicts(site.client, agent) == {"skipped": 3}
    assert (await checked(site.client, agent, moved=[old])).counts == {"continue": 3}
    await site.run(f"coord deployment move {old} {new} --task {one}")
    assert [await site.go(one), await site.go(other)] == [["a", "c"], ["a", "a"]]
    await site.run(f"coord deployment move {old} {new}")
    await site.deploy(shop("d"))
    await site.wait(60)  # only the move still needs its target
    assert await site.go(last) == ["a", "c"]
    with pytest.raises(CoordError, match="release '0000000000000000' is unknown"):
        await site.client.deployments.move("0" * 16, new)


async def test_a_run_returns_from_a_target_that_is_no_longer_deployed(site):
    old = await site.deploy(shop("a"))
    task = await site.start()
    await site.client.deployments.move(old, await site.deploy(shop("b", prompt="edited")))
    await site.deploy(shop("c"))
    assert await site.go(task) == ["a", "a"]


async def test_a_dead_run_gets_a_fix_only_by_a_move(site):
    old = await site.deploy(shop("a", is_broken=True))
    task = await site.start()
    assert await site.go(task) == "DEAD"
    new = await site.deploy(shop("b"))
    for command in f"explain {task}", f"retry {task}", "redrive default":
        assert "--latest" in await site.run(f"coord task {command}")
        await site.wait()
        assert await site.outcome(task) == "DEAD"
    fork = (await site.client.tasks.fork(task, after=1)).task_id
    assert await site.go(fork) == "DEAD"
    await site.client.deployments.move(old, new, task_id=task)
    assert "pinned" not in await site.run(f"coord task retry {task}")
    await site.wait()
    assert await site.outcome(task) == ["a", "b"]


async def test_a_failed_workflow_gets_a_fix_only_by_a_move(site):
    old = await site.deploy(shop("a", is_broken=True))
    run = await flows.flow.start()
    new = await site.deploy(shop("b"))
    await site.wait(30)
    retry = f"coord workflow retry {run.workflow_id} slow"
    for command in f"coord workflow explain {run.workflow_id}", retry:
        assert f"move {old} NEW --workflow" in await site.run(command)
    await site.wait(30)
    await site.run(f"coord deployment move {old} {new} --workflow {run.workflow_id}")
    await site.run(retry)
    assert await run.result() == ["a", "b", "b"]


async def test_a_workflow_that_fails_again_after_a_move_needs_another(site):
    old = await site.deploy(shop("a"))
    run = await flows.flow.start()
    await site.client.deployments.move(old, new := await site.deploy(shop("b", is_broken=True)))
    await site.wait(30)
    assert f"move {new} NEW" in await site.run(f"coord workflow explain {run.workflow_id}")


async def test_without_pinning_the_later_nodes_of_a_workflow_get_the_new_code(site):
    await site.deploy(shop("a"), pins=False)
    run = await flows.flow.start()
    await site.wait(1)
    await site.deploy(shop("b"), pins=False)
    assert await run.result() == ["a", "b", "b"]


async def test_a_retired_release_parks_its_runs_until_they_are_moved(site):
    old = await site.deploy(shop("a"))
    task = await site.start()
    new = await site.deploy(shop("b", prompt="edited"))
    assert "may be parked" in await site.run(f"coord deployment retire {old}")
    assert "an operator has retired it" in await site.go(task)
    assert "payload" not in await site.run(f"coord task explain {task}")
    assert "when it next wakes up" in await site.run(f"coord deployment move {old} {new}")
    await site.wait()
    assert "the replay differs" in await site.outcome(task)
    await site.client.tasks.resolve(task, keep=True)
    await site.wait()
    assert await site.outcome(task) == ["a", "b"]


async def test_a_resolved_run_stays_on_its_release(site):
    await site.deploy(shop("a"))
    task = await site.start()
    settings["tone"] = "!"
    await site.deploy(shop("b"))
    assert "the replay differs" in await site.go(task)
    await site.client.tasks.resolve(task, keep=True)
    await site.wait()
    assert await site.outcome(task) == ["a", "a"]


@pytest.mark.parametrize("is_replaced", [True, False])
async def test_a_pinned_run_is_not_told_to_roll_back_its_code(site, is_replaced):
    await site.deploy(shop("a"))
    task = await site.start()
    settings["tone"] = "!"
    if is_replaced:
        await site.deploy(shop("b"))
    reason = await site.go(task)
    assert "`coord task retry ID --latest`" in reason
    assert "ctx.patched" not in reason
    for command in "explain", "get":
        said = await site.run(f"coord task {command} {task}")
        assert "once any changed setting or library is restored" in said
        assert not re.search("roll ?back|change to the code", said, re.IGNORECASE)


async def test_a_pinned_run_whose_handler_raises_is_not_told_to_roll_back(site):
    agent = Agent()

    @agent.task()
    async def reply(ctx: Context) -> None:
        assert settings.get("tone") != "!"
        await ctx.step(str, "hello")
        await ctx.wait("go")

    await site.deploy(agent)
    task = await site.start(max_attempts=1)
    settings["tone"] = "!"
    assert "the handler raises" in await site.go(task)
    said = await site.run(f"coord task explain {task}")
    assert f"coord task retry {task} --latest" in said
    assert not re.search("roll ?back", said, re.IGNORECASE)


async def test_a_rejected_payload_pins_nothing(site):
    await site.deploy(shop("a"))
    agent = Agent()

    @agent.task()
    async def slow(count: int) -> str:
        return "accepted"

    task = (await slow.submit(1)).task_id
    await site.wait()
    assert (await site.client.tasks.get(task)).parked
    await site.deploy(agent)
    assert await site.outcome(task) == "accepted"


async def test_other_libraries_are_reported_and_park_nothing(site):
    await site.deploy(shop("a"), packages={"sdk": "0.40"}, python="3.9")
    task = await site.start()
    await site.deploy(shop("b"), packages={"sdk": "1.0"})
    said = await site.run(f"coord task explain {task}")
    assert "sdk 0.40 is now 1.0" in said
    assert "Python 3.9 is now" in said
    assert await site.go(task) == ["a", "a"]


async def test_rotation_encrypts_a_release_again(site):
    await site.deploy(shop("a"))
    task = await site.start()
    await site.deploy(shop("b"), keys=["the next key"])
    assert "no key in COORD_RELEASE_KEY" in await site.go(task)
    await site.client.queues.pause("default")
    await site.deploy(shop("b"), keys=["the next key", KEY])
    await site.deploy(shop("c"), keys=["the next key"])
    await site.client.queues.resume("default")
    await site.wait()
    assert await site.outcome(task) == ["a", "a"]


@pytest.mark.parametrize("key", [KEY, "a key that the old worker lacks"])
async def test_an_old_worker_never_runs_a_new_parents_child(site, key):
    await site.deploy(shop("a"))
    own = release_of(agent := shop("b"), "b", keys=[key])
    site.keeper.work(agent, own, slots=1, labels={"new": "yes"})
    tasks = [await site.start("parent", requires=["new=yes"]) for _ in range(4)]
    assert await site.go(*tasks, seconds=120) == ["b"] * 5
    assert set(ledger) == {"b"}


@pytest.mark.slow
async def test_runs_on_eight_old_releases_progress_together(site):
    tasks = []
    for release in "abcdefgh":
        await site.deploy(shop(release))
        tasks.append(await site.start())
    await site.deploy(shop("newest"))
    await site.go(*tasks, seconds=1)
    assert [await site.outcome(one) for one in tasks] == [[one] * 2 for one in "abcdefgh"]
    assert len(site.keeper.running) == 8


async def test_explain_reports_a_move_that_was_refused(site):
    old = await site.deploy(shop("a", is_broken=True))
    task = await site.start()
    assert await site.go(task) == "DEAD"
    new = await site.deploy(shop("b", prompt="edited"))
    await site.client.deployments.move(old, new)
    assert "refused" not in await site.run(f"coord task explain {task}")
    await site.client.tasks.retry(task)
    await site.wait()
    assert f"its move to {new} was refused" in await site.run(f"coord task explain {task}")
