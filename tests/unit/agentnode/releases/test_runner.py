"""How a worker continues the runs of earlier releases, also those from `--keep-releases`."""

import asyncio

import pytest

from agentnode import Agent, Context, Retry, days
from agentnode.releases.turns import MAX_PROCESSES
from coord.client import InvalidArgumentError, TaskSpec
from coord.client.deployment_types import RELEASE_LABEL
from coord.client.diagnosis.releases import PREFIX
from coord.common.released_messages import STAYS
from tests.support.offline import checked, verdicts
from tests.support.pages import Shell
from tests.support.releases import KEY, Site, release_of

ledger: list[str] = []
settings: dict[str, str] = {}


def note(text: str) -> str:
    ledger.append(text)
    return text


def shop(prompt, *, name="reply", then=None, **options):
    """Return an agent whose run drafts, waits for "go", and sends."""
    agent = Agent(events_topic="events")

    @agent.task(name=name, retention_ms=days(1), **options)
    async def reply(ctx: Context) -> str:
        await ctx.step(note, prompt + settings.get("tone", ""))
        await ctx.wait("go")
        if then is not None:
            await then(ctx)
        return await ctx.step(sent, prompt)

    return agent


async def sent(prompt: str) -> str:
    return note(f"sent {prompt}")


@pytest.fixture
def site(cluster):
    ledger.clear()
    settings.clear()
    found = Site(cluster)
    with found.keeper.patch:
        yield found


@pytest.mark.parametrize("pins", [True, False], ids=["pinned", "kept"])
async def test_a_run_that_does_not_fit_continues_on_its_release_without_being_parked(site, pins):
    old = await site.deploy(shop("brief"), pins=pins)
    task = await site.start()
    await site.deploy(new := shop("warm"))
    # Without the key, the check cannot replay a pinned run with its own code.
    assert await verdicts(site.client, new) == {"skipped" if pins else "behind": 1}
    assert old in (await site.client.tasks.explain(task)).summary
    assert [one.task_id for one in (await site.client.tasks.search(release=old)).tasks] == [task]

    assert await site.go(task) == "sent brief"
    assert ledger == ["brief", "sent brief"]
    assert (await site.client.tasks.get(task)).attempt == 1
    assert "parked" not in [one.key for one in await site.client.journal.read(task)]
    assert not await site.client.topics.list()  # no event was published
    assert await site.go(await site.start()) == "sent warm"
    await site.wait(25)
    assert not site.keeper.running
    assert old not in await site.stored()


async def test_a_renamed_task_continues_but_a_submitter_cannot_name_a_release(site):
    old = await site.deploy(shop("brief"))
    task = await site.start()
    await site.deploy(shop("warm", name="respond"))
    forged = await site.start(labels={RELEASE_LABEL: old})
    required = await site.start(requires=[f"{RELEASE_LABEL}={old}"])
    assert await site.go(task) == "sent brief"
    assert await site.outcome(forged) == "no handler has the name or alias 'reply'"
    assert await site.outcome(required) == "READY"
    assert ledger == ["brief", "sent brief"]


def family(unit, *, child="pay", pause_ms=0):
    """The parent passes an amount in `unit`, which both signatures accept."""
    agent = Agent()

    @agent.task(name=child)
    async def pay(ctx: Context, amount: int) -> str:
        if pause_ms:
            await ctx.sleep(pause_ms)
        return f"{amount} {unit}"

    @agent.workflow()
    def payout(amount: int):
        return pay.node(amount)

    @agent.task()
    async def reply(ctx: Context) -> list[str]:
        await ctx.step(note, unit)
        await ctx.wait("go")
        amount = {"cents": 500, "euros": 5}[unit]
        return [await ctx.call(pay, amount), await ctx.call(payout, amount)]

    return agent


@pytest.mark.slow
@pytest.mark.parametrize(("child", "pins"), [("pay", False), ("renamed", False), ("renamed", True)])
async def test_later_children_get_the_code_of_their_parent(site, child, pins):
    await site.deploy(family("cents"), pins=pins)
    task = await site.start()
    await site.deploy(family("euros", child=child), slots=1)
    assert await site.go(task) == ["500 cents", "500 cents"]
    await site.wait(25)
    assert len(await site.stored()) == 1


async def test_later_children_keep_that_code_after_they_have_waited(site):
    await site.deploy(family("cents", pause_ms=60_000))
    task = await site.start()
    await site.deploy(new := family("euros", pause_ms=60_000))
    await site.go(task)
    assert await verdicts(site.client, new) == {"skipped": 2}
    await site.wait(130)
    assert await site.outcome(task) == ["500 cents", "500 cents"]


async def test_renamed_children_get_that_code_while_old_workers_are_draining(site):
    old = release_of(agent := family("cents"), "old")
    async with site.keeper.work(agent, old):
        task = await site.start()
    site.keeper.work(agent, old, queues=["elsewhere"])  # it is connected, but claims none of these
    await site.deploy(family("euros", child="renamed"))
    assert await site.go(task) == ["500 cents", "500 cents"]


async def test_a_later_node_of_another_application_gets_its_own_code(site):
    billing = Agent()

    @billing.task(queue="billing")
    async def bill() -> str:
        return note("billed")

    @billing.workflow()
    def billed():
        return bill.node()

    site.keeper.work(billing, release_of(billing, "billing", entry="billing", keys=["its own key"]))
    await site.deploy(shop("brief", then=lambda ctx: ctx.call(billed)))
    task = await site.start()
    await site.deploy(shop("warm"))
    assert await site.go(task) == "sent brief"
    assert ledger == ["brief", "billed", "sent brief"]


async def test_a_workflow_keeps_the_release_of_a_node_that_is_renamed_before_it_starts(site):
    def flow(name):
        agent = Agent()

        @agent.task()
        async def first() -> str:
            return "first"

        @agent.task()
        async def second(ctx: Context, text: str) -> str:
            await ctx.sleep(60_000)
            return text

        @agent.task(name=name)
        async def third(text: str) -> str:
            return f"{text}, {name}"

        @agent.workflow()
        def steps():
            return third.node(second.node(first.node()))

        return agent, steps

    agent, steps = flow("old")
    await site.deploy(agent)
    run = await steps.start()
    await site.wait(1)
    await site.deploy(flow("new")[0])
    await site.wait(70)
    assert await run.result(timeout_ms=1_000) == "first, old"


async def test_an_endless_run_moves_to_the_new_code_at_its_restart(site):
    def counter(prompt):
        agent = Agent()

        @agent.task()
        async def reply(ctx: Context, turns: int = 0) -> None:
            await ctx.step(note, f"{prompt} {turns}")
            await ctx.wait("go")
            ctx.restart(turns + 1)

        return agent

    await site.deploy(counter("old"))
    task = await site.start()
    new = await site.deploy(counter("new"))
    await site.go(task)
    assert ledger == ["old 0", "new 1"]
    assert (await site.client.tasks.get(task)).release == new


async def test_a_run_keeps_its_lock_on_the_way_to_its_release(site):
    def locking(prompt):
        agent = Agent()

        @agent.task()
        async def reply(ctx: Context) -> str:
            async with ctx.lock("desk"):
                await ctx.step(note, prompt)
                await ctx.wait("go")
                return await ctx.step(sent, prompt)

        return agent

    await site.deploy(locking("brief"))
    holder = await site.start()
    await site.deploy(locking("warm"))
    waiter = await site.start()
    assert await site.go(holder, waiter) == "sent warm"
    assert ledger == ["brief", "sent brief", "warm", "sent warm"]


async def test_a_dead_run_keeps_its_release_for_a_retry_and_a_fork(site):
    async def fail(ctx):
        await ctx.step(outage)

    def outage() -> None:
        if "down" in settings:
            raise ConnectionError("down")

    settings["down"] = "yes"
    old = await site.deploy(shop("brief", then=fail, retry=Retry(1)))
    task = await site.start()
    assert await site.go(task) == "DEAD"
    await site.deploy(new := shop("warm", then=fail, retry=Retry(1)))
    await site.wait(60)
    assert old in await site.stored()
    assert (report := await checked(site.client, new)).is_safe
    assert report.dead.counts == {"skipped": 1}

    settings.clear()
    fork = (await site.client.tasks.fork(task, after=1)).task_id
    await site.client.tasks.retry(task)
    assert await site.go(fork) == await site.outcome(task) == "sent brief"


@pytest.mark.slow
async def test_a_changed_setting_parks_the_run_until_it_is_restored(site):
    await site.deploy(shop("brief"))
    task = await site.start()
    settings["tone"] = "!"
    await site.deploy(new := shop("warm"), workers=3)
    assert "restore any library or setting" in await site.go(task)
    revision = (await site.client.tasks.get(task)).mod_revision
    await site.wait(120)
    assert (await site.client.tasks.get(task)).mod_revision == revision
    settings.clear()
    await site.deploy(new)
    assert await site.outcome(task) == "sent brief"


async def test_a_retired_kept_release_parks_its_runs_for_an_operator_to_resolve(site):
    old = await site.deploy(shop("brief"), pins=False)
    task = await site.start()
    await site.deploy(new := shop("warm"))
    await site.client.deployments.retire(old)
    assert await verdicts(site.client, new) == {"parked": 1}
    assert "the replay differs" in await site.go(task)
    assert not site.keeper.processes
    await site.client.tasks.resolve(task, keep=True)
    await site.wait()
    assert await site.outcome(task) == "sent warm"
    with pytest.raises(InvalidArgumentError, match="16 hex digits"):
        await site.client.deployments.retire("latest")


@pytest.mark.slow
@pytest.mark.parametrize("release", [{"python": "3.11"}, {"packages": {"pydantic": "1.10.2"}}])
async def test_a_release_starts_with_another_python_or_library(site, release):
    await site.deploy(shop("brief"), **release)
    task = await site.start()
    await site.deploy(shop("warm"))
    assert await site.go(task) == "sent brief"


@pytest.mark.slow
async def test_a_release_that_must_not_start_parks_its_runs_after_one_try(site):
    await site.deploy(shop("brief"), keys=["another key"])
    tasks = [await site.start() for _ in range(3)]
    await site.deploy(shop("warm"))
    assert "no key in COORD_RELEASE_KEY has signed it" in await site.go(*tasks, seconds=90)
    assert (len(site.keeper.processes), ledger) == (1, ["brief"] * 3)


@pytest.mark.slow
@pytest.mark.parametrize("tampering", ["altered", "swapped", "deleted"])
async def test_a_user_who_writes_blobs_cannot_change_the_code_of_a_run(site, tampering):
    old = await site.deploy(shop("brief"))
    task = await site.start()
    new = await site.deploy(shop("warm"))
    blobs = site.client.blobs
    if tampering == "deleted":
        await blobs.delete(PREFIX + old)
    else:
        other = await blobs.get(PREFIX + (old if tampering == "altered" else new))
        await blobs.put(PREFIX + old, other + b"x" * (tampering == "altered"))
    await blobs.put(PREFIX + new, b"junk")
    expected = {"altered": "altered", "swapped": "another release", "deleted": "was deleted"}
    assert expected[tampering] in await site.go(task, seconds=15)
    assert await blobs.get(PREFIX + new) != b"junk"


async def test_a_rollback_restores_a_release_that_is_deleted_while_it_starts(site):
    own = release_of(agent := shop("brief"), "1")
    site.keeper.work(agent, own, workers=2)
    await site.wait(1)
    await site.client.blobs.delete(PREFIX + own.archive.manifest.name)
    await site.wait(2)
    assert await site.stored() == {own.archive.manifest.name}


async def test_a_kept_release_is_signed_again_when_the_key_is_rotated(site):
    await site.deploy(shop("brief"), pins=False)
    task = await site.start()
    await site.deploy(shop("warm"), keys=["the next key", KEY])
    await site.deploy(shop("kind"), keys=["the next key"])
    assert await site.go(task) == "sent brief"


async def test_another_application_on_the_queue_is_left_alone(site):
    await site.deploy(shop("billing", name="bill"), entry="billing")
    task = await site.start("bill")
    await site.deploy(shop("brief"))
    assert await site.go(task, seconds=60) == "READY"
    await site.deploy(shop("new billing", name="bill"), entry="billing")
    assert await site.outcome(task) == "sent billing"


async def test_a_holder_cannot_send_a_task_without_a_release_behind(site):
    await site.client.tasks.submit_many([TaskSpec("default", b"", type="reply")])
    [claim] = await site.client.tasks.claim(["default"])
    await site.client.tasks.release(claim, reason=STAYS)
    await site.deploy(shop("brief"))
    assert await site.go(claim.task_id) == "sent brief"


async def test_a_crash_on_the_release_returns_there(site):
    async def slow(ctx):
        await ctx.step(asyncio.sleep, 20)

    await site.deploy(shop("brief", then=slow))
    task = await site.start()
    await site.deploy(shop("warm"))
    assert await site.go(task) == "CLAIMED"
    site.workers.kill()
    await site.wait(60)
    assert await site.outcome(task) == "sent brief"


@pytest.mark.slow
@pytest.mark.parametrize("count", [MAX_PROCESSES + 2, pytest.param(50, marks=pytest.mark.long)])
async def test_many_releases_take_turns_in_a_few_processes(site, count):
    peaks = []

    async def busy(ctx):
        peaks.append(len(site.keeper.running))
        await ctx.step(asyncio.sleep, 3)

    tasks = []
    for number in range(count):
        await site.deploy(shop(f"prompt {number}", then=busy))
        tasks += [await site.start() for _ in range(2)]
    await site.deploy(shop("newest"), slots=8)
    assert not site.keeper.processes
    await site.go(*tasks, seconds=3 * count)
    assert [await site.outcome(one) for one in tasks[::2]] == [
        f"sent prompt {n}" for n in range(count)
    ]
    assert max(peaks) == MAX_PROCESSES


def locking(prompt, *, before="plan"):
    agent = Agent()

    @agent.task(retention_ms=days(1))
    async def reply(ctx: Context) -> str:
        await ctx.step(note, before)
        async with ctx.lock("repo"):
            await ctx.step(note, "clone")
            await ctx.step(note, prompt)
            await ctx.wait("go")
            return await ctx.step(sent, prompt)

    return agent


async def locked_out(site):
    """Return a cancelled run whose lock has had another holder since."""
    task = await site.start()
    await site.client.tasks.cancel(task)
    assert await site.go(await site.start()) == "sent brief"
    ledger.clear()
    return task


@pytest.mark.slow
async def test_a_lost_lock_is_reported_in_place_of_a_difference_inside_its_block(site):
    await site.deploy(locking("brief"))
    task, run = await locked_out(site), Shell(site.client.endpoints).run
    await site.client.tasks.retry(task)
    assert "no longer holds lock" in await site.go(task)

    await site.deploy(new := locking("warm"))
    report = await checked(site.client, new)
    assert (report.counts, report.is_safe) == ({"parked": 1}, False)
    report = await checked(site.client, new, keep=True)
    assert "--keep does not help" in report.excluded[task]
    summary = (await site.client.tasks.explain(task)).summary
    assert summary.startswith(f"Task {task}: it is parked because the run no longer holds lock")
    assert not any(one in summary for one in ("argument", "setting", "rollback"))

    await run(f"coord task resolve {task} --rerun --yes")
    await site.wait()
    assert await site.go(task) == "sent brief"
    assert ledger == ["clone", "brief", "sent brief"]


async def test_a_check_does_not_promise_a_release_to_a_run_without_its_lock(site):
    await site.deploy(locking("brief"), pins=False)
    task = await locked_out(site)
    await site.workers.stop()
    await site.client.tasks.retry(task)
    assert await verdicts(site.client, locking("warm")) == {"undecided": 1}
