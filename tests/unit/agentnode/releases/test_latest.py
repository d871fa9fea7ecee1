"""`coord task retry --latest` gives a failed run the deployed fix."""

import asyncio
import json
from contextlib import AsyncExitStack, nullcontext
from types import FunctionType
from unittest import mock

import pytest

from agentnode import Agent, Context, Retry
from coord.cli.exits import CommandError
from coord.client import Client, CoordError, PermissionDeniedError, UnavailableError
from coord.client.bulk import bulk
from coord.client.diagnosis.latest import retry_latest
from coord.core.deployments import commands, moving, state
from coord.security.credentials import Credentials
from coord.testing import LocalCluster
from tests.support.pages import Shell
from tests.support.releases import Site, release_of

ledger: list[str] = []
RELEASE = ""


async def record(what: str) -> str:
    if what == "pay" and RELEASE.startswith("bad"):
        raise ValueError("a bug")
    ledger.append(f"{what} {RELEASE}")
    return RELEASE


def shop(release, *, quote="quote", **options):  # noqa: C901 - one application
    agent = Agent(**options)
    note = FunctionType(record.__code__, globals() | {"RELEASE": release})
    task = agent.task(retry=Retry(1))

    @task
    async def order(ctx: Context) -> list[str]:
        return [await ctx.step(note, quote), await ctx.step(note, "pay")]

    @task
    async def ship(ctx: Context, earlier: list[str]) -> list[str]:
        return [*earlier, await ctx.step(note, "ship")]

    @task
    async def parent(ctx: Context) -> list[str]:
        return await ctx.call(ship, await ctx.call(order))

    @agent.workflow()
    def flow():
        return ship.node(order.node())

    @agent.workflow()
    def outer():
        return ship.node(flow.node())

    @agent.workflow()
    def asking():
        return ship.node(order.options(on_exhausted="ask").node())

    @task
    async def late(ctx: Context) -> str:
        await ctx.sleep(8_000)
        return await ctx.step(note, "pay")

    @task
    async def both(ctx: Context) -> list:
        return await asyncio.gather(ctx.call(order), ctx.call(late))

    @task
    async def caller(ctx: Context) -> list[str]:
        return await ctx.call(flow)

    @task
    async def starter(ctx: Context) -> None:
        await ctx.start(waiter)
        await ctx.step(note, "pay")

    @task
    async def waiter(ctx: Context) -> str:
        await ctx.wait("go")
        return await ctx.step(note, "wait")

    @task
    async def tidy(ctx: Context) -> None:
        await ctx.on_exit(order)

    @agent.task(retry=Retry(1), clean_up_after_ms=0)
    async def cleaned(ctx: Context) -> None:
        await ctx.on_exit(ship, [])
        await ctx.step(note, "pay")

    @agent.mailbox("chat", retry=Retry(1))
    async def chat(ctx: Context) -> None:
        await ctx.receive()
        await ctx.step(note, quote)
        await ctx.step(note, "pay")
        ctx.restart()

    shop.flows, shop.order = {"flow": flow, "outer": outer, "asking": asking}, order
    return agent


@pytest.fixture
def site(cluster, capsys):
    async def run(command, *, fails=False):
        running = Shell(cluster.client.endpoints).run(command)
        if fails:
            with pytest.raises((CommandError, CoordError)) as caught:
                await running
            printed = f"{caught.value} {getattr(caught.value, 'reason', '')}"
        else:
            printed = await running
        await found.wait()
        return " ".join((printed + capsys.readouterr().err).split())

    ledger.clear()
    found = Site(cluster, pins=True)
    found.run = run
    with found.keeper.patch:
        yield found


async def failed(site, kind="order", **changes):
    """Let a run fail, deploy the fix, and return the ID of its task."""
    site.old = await site.deploy(shop("bad"))
    task = await site.start(kind, max_attempts=1)
    site.new = await site.deploy(shop("good", **changes))
    return task


async def only(site, kind):
    (task,) = [one for one in (await site.client.tasks.search()).tasks if one.type == kind]
    return task.task_id


async def standing(site, task_id):
    task = await site.client.tasks.get(task_id)
    return task.state.name, task.release


@pytest.mark.parametrize("pins", [True, False])
@pytest.mark.parametrize("kind", ["order", "parent", "caller"])
async def test_a_run_and_its_failed_descendants_get_the_fix(site, kind, pins):
    site.pins = pins
    task = await failed(site, kind)
    said = await site.run(f"coord task retry {task} --latest")
    assert (f"from release {site.old} to {site.new}" in said) == pins
    assert await site.outcome(task) == ["bad", "good"] + ["good"] * (kind != "order")
    assert ledger[:2] == ["quote bad", "pay good"]
    assert not any(one.retired for one in await site.client.deployments.releases())


@pytest.mark.parametrize("pins", [True, False])
@pytest.mark.parametrize("name", ["flow", "outer", "asking"])
async def test_a_node_resumes_its_workflow_on_the_fix(site, name, pins):
    await site.deploy(shop("bad"), pins=pins)
    run = await shop.flows[name].start()
    await site.wait()
    await site.deploy(shop("good"), pins=pins)
    await site.run(f"coord task retry {await only(site, 'order')} --latest")
    assert await run.result() == ["bad", "good", "good"] + ["good"] * (name == "outer")


@pytest.mark.parametrize("kind", ["order", "parent"])
async def test_a_plain_retry_after_a_deploy_prints_the_command_for_the_fix(site, kind):
    await site.deploy(shop("bad"))
    task = await site.start(kind, max_attempts=1)
    bulk_retry = f"coord task bulk retry --all --type {kind} --yes"
    for command in f"coord task retry {task}", bulk_retry:
        assert "old code" not in await site.run(command)
    await site.deploy(shop("good"))
    assert "old code again. To give them" in await site.run(bulk_retry)
    said = await site.run(f"coord task retry {task}")
    assert "runs its old code" in said
    assert await site.outcome(task) == "DEAD"
    await site.run(said.split("`")[1])
    assert (await site.outcome(task))[:2] == ["bad", "good"]


async def test_a_called_child_that_still_runs_moves_only_once_it_has_failed(site):
    task = await failed(site, "both")
    await site.run(f"coord task retry {task} --latest")
    assert await standing(site, await only(site, "late")) == ("DEAD", site.old)
    await site.run(f"coord task retry {task} --latest")
    await site.wait(10)
    assert await site.outcome(task) == [["bad", "good"], "good"]


async def test_a_cleanup_gets_the_fix(site):
    await failed(site, "tidy")
    await site.run(f"coord task retry {await only(site, 'order')} --latest")
    assert ledger == ["quote bad", "pay good"]


async def test_a_mailbox_agent_finishes_its_turn_on_the_fix(site):
    await site.deploy(shop("bad"))
    await site.client.mailboxes.send("chat/ann", "hello")
    await site.wait()
    task = await only(site, "chat")
    await site.deploy(shop("good"))
    await site.run(f"coord task retry {task} --latest")
    assert ledger == ["quote bad", "pay good"]


@pytest.mark.parametrize("small_family", [0, 64])
async def test_healthy_descendants_and_other_runs_stay(site, monkeypatch, small_family):
    monkeypatch.setattr(moving, "_SMALL_FAMILY", small_family)
    old = await site.deploy(shop("bad"))
    task, other = await site.start("starter"), await site.start("order")
    await site.deploy(shop("good"))
    await site.run(f"coord task retry {task} --latest")
    assert ledger[-1] == "pay good"
    assert await site.go(await only(site, "waiter")) == "bad"
    assert await standing(site, other) == ("DEAD", old)


async def test_a_child_on_another_release_than_its_parent_moves_too(site):
    await site.deploy(shop("bad"))
    task = await site.start("parent")
    await site.deploy(shop("bad again"))
    await site.run(f"coord task retry {await only(site, 'order')} --latest")
    await site.deploy(shop("good"))
    await site.run(f"coord task retry {task} --latest")
    assert await site.outcome(task) == ["bad", "good", "good"]


@pytest.mark.parametrize("pins", [True, False])
async def test_a_child_in_another_application_gets_that_ones_release(site, pins):
    front = Agent(queue="front")

    @front.task(retry=Retry(1))
    async def checkout(ctx: Context) -> list[str]:
        return await ctx.call(shop.order)

    await site.deploy(shop("bad"))
    site.keeper.work(front, release_of(front, "front", entry="front", pins=pins))
    task = (await checkout.submit()).task_id
    await site.wait()
    await site.deploy(shop("good"))
    await site.run(f"coord task retry {task} --latest")
    assert await site.outcome(task) == ["bad", "good"]


@pytest.mark.parametrize("kind", ["parent", "caller"])
async def test_a_retry_from_a_step_moves_the_callers_that_it_retries(site, kind):
    task = await failed(site, kind)
    child = await only(site, "order")
    step = next(one for one in await site.client.journal.read(child) if "record" in one.key)
    await site.run(f"coord task retry {child} --latest --from {step.number} --yes")
    assert await site.outcome(task) == ["good"] * 3


@pytest.mark.parametrize("remedy", ["resolve", "deploy"])
async def test_a_run_that_does_not_fit_is_parked_instead_of_returning(site, remedy):
    task = await failed(site, quote="estimate")
    await site.run(f"coord task retry {task} --latest")
    assert "the replay differs" in await site.outcome(task)
    assert f"coord task resolve {task}" in await site.run(f"coord task explain {task}")
    assert not site.keeper.processes
    if remedy == "resolve":
        await site.client.tasks.resolve(task, keep=True)
    else:
        await site.deploy(shop("good"))
        await retry_latest(site.client, task)
    await site.wait()
    assert await site.outcome(task) == ["bad", "good"]


@pytest.mark.parametrize(
    "command", ["retry {}", "bulk retry --all --yes", "bulk retry --all --dry-run"]
)
async def test_two_current_releases_or_none_change_nothing(site, command):
    task = await failed(site)
    command = f"coord task {command.format(task)} --latest"
    other = release_of(agent := shop("other"), "other", pins=True)
    async with site.keeper.work(agent, other):
        await site.wait()
        said = await site.run(command, fails=True)
    assert site.new in said
    assert other.archive.manifest.name in said
    await site.deploy(shop("good"), pins=False)
    assert "no current release" in await site.run(command, fails=True)
    assert await standing(site, task) == ("DEAD", site.old)


@pytest.mark.parametrize("option", ["", "--latest"])
@pytest.mark.parametrize(
    ("kind", "reason"), [("cleaned", "TASK_CLEANED_UP"), ("waiter", "TASK_NOT_FINISHED")]
)
async def test_a_refused_retry_moves_nothing_and_advises_no_move(site, kind, reason, option):
    task = await failed(site, kind)
    said = await site.run(f"coord task retry {task} {option}", fails=True)
    assert reason in said
    assert "pinned" not in said
    assert (await site.client.tasks.get(task)).release == site.old


async def test_repeating_the_command_completes_an_interrupted_one(site):
    task = await failed(site)
    outage = UnavailableError("connection lost", "UNAVAILABLE")
    with (
        mock.patch.object(site.client.tasks, "retry", side_effect=outage),
        pytest.raises(CoordError, match=f"has moved to release {site.new}"),
    ):
        await retry_latest(site.client, task)
    await site.wait(60)
    assert await standing(site, task) == ("DEAD", site.new)
    assert "already on the current release" in await site.run(f"coord task retry {task} --latest")
    assert ledger == ["quote bad", "pay good"]


async def test_a_bulk_retry_moves_only_what_matches(site, monkeypatch):
    monkeypatch.setattr(bulk, "_BATCH", 2)
    old = await site.deploy(shop("bad"))
    other, *tasks = [await site.start(kind) for kind in ["order"] + ["parent"] * 5]
    new = await site.deploy(shop("good"))
    command = "coord task bulk retry --all --type parent --latest -o json"
    assert f"get release {new}. Those that" in await site.run(f"{command} --dry-run")
    assert await standing(site, tasks[0]) == ("DEAD", old)
    done, _ = json.JSONDecoder().raw_decode(await site.run(f"{command} --yes"))
    assert (done["changed"], done["skipped"]) == (5, 0)
    assert [await site.outcome(one) for one in tasks] == [["bad", "good", "good"]] * 5
    assert await standing(site, other) == ("DEAD", old)


async def test_a_bulk_retry_moves_parked_runs(site):
    await site.deploy(shop("bad"))
    *tasks, dead = [await site.start("order", max_attempts=1) for _ in range(3)]
    parent = await site.start("parent")
    await site.deploy(shop("bad again", quote="estimate"))
    for one in *tasks, parent:
        await site.run(f"coord task retry {one} --latest")
    await site.deploy(shop("good"))
    command = "coord task bulk retry --all --yes"
    assert "only with --latest" in await site.run(f"{command} --state parked", fails=True)
    command += " --latest"
    assert "1 task to retry" in await site.run(f"{command} --state dead --dry-run")
    assert "0 tasks to retry" in await site.run(f"{command} --error absent")
    said = await site.run(f"{command} --dry-run")
    assert "4 tasks to retry" in said
    assert "includes 3 parked tasks" in said
    assert "the replay differs" in await site.outcome(tasks[0])

    assert "3 tasks retried" in await site.run(f"{command} --state parked --error DIFFERS")
    assert [await site.outcome(one) for one in tasks] == [["bad", "good"]] * 2
    assert await site.outcome(parent) == ["bad", "good", "bad again"]  # only its child was parked
    assert await site.outcome(dead) == "DEAD"


@pytest.mark.parametrize(
    ("role", "pins", "is_allowed"),
    [
        ("submitter", False, True),
        ("submitter", True, False),
        ("worker", True, False),
        ("operator", True, True),
    ],
)
async def test_only_a_pinned_run_needs_the_right_to_move(role, pins, is_allowed):
    async with LocalCluster(roles=["worker", "submitter"]) as cluster:
        site = Site(cluster, pins=pins)
        task = await failed(site, "parent")
        await site.client.auth.put_user("ann", [role])
        token = (await site.client.auth.create_token("ann")).text
        async with Client(site.client.endpoints, credentials=Credentials(token)) as ann:
            with nullcontext() if is_allowed else pytest.raises(PermissionDeniedError):
                await retry_latest(ann, task)
        await site.wait()
        expected = ("COMPLETED", site.new) if is_allowed else ("DEAD", site.old)
        assert await standing(site, task) == expected


@pytest.mark.parametrize("kind", ["dead", "parked", "workflow"])
async def test_nothing_moves_without_the_right_to_retry(kind):
    async with LocalCluster(roles=["worker", "submitter"]) as cluster, AsyncExitStack() as stack:
        site, auth = Site(cluster, pins=True), cluster.client.auth
        stack.enter_context(site.keeper.patch)
        await failed(site, "caller" if kind == "workflow" else "order", quote="estimate")
        task = await only(site, "order")
        if kind == "parked":
            await retry_latest(site.client, task)
            await site.wait()
        await site.deploy(shop("good"))
        before = await standing(site, task)
        assert before[0] == ("READY" if kind == "parked" else "DEAD")
        await auth.put_role("mover", ["manage queue"])
        await auth.put_user("ann", ["reader", "mover"])
        token = (await auth.create_token("ann")).text
        async with Client(site.client.endpoints, credentials=Credentials(token)) as ann:
            with pytest.raises(PermissionDeniedError):
                await retry_latest(ann, task)
            assert await standing(site, task) == before
            right = "manage workflow:flow" if kind == "workflow" else "submit queue:default"
            await auth.put_role("mover", ["manage queue", right])
            await retry_latest(ann, task)
        await site.wait()
        assert await site.outcome(task) == ["bad", "good"]


async def test_a_run_of_a_version_stays_and_the_command_says_so(site):
    site.cluster.work(shop("bad", version="1"))
    await site.wait()
    task = await site.start("order")
    assert "stays on its version" in await site.run(f"coord task retry {task} --latest")


async def test_an_unfinished_move_survives_a_snapshot(site, monkeypatch):
    task, moves = await failed(site, "caller"), []

    def through_a_row(ctx, tables, max_steps):
        moves.extend(
            (one, state._decode(json.loads(json.dumps(state._encode(*one)))))
            for one in tables.moves.items()
        )
        return 0  # leaves the move to later entries

    monkeypatch.setattr(commands, "continue_moves", through_a_row)
    await site.run(f"coord task retry {task} --latest")
    ((move, restored),) = moves
    assert move == restored
    assert await site.outcome(task) == ["bad", "good", "good"]
