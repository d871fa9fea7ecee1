"""What an operator is told about a run that has lost its lock, and how the run is recovered."""

from contextlib import suppress

import pytest

from agentnode import Agent, Context, Retry, hours
from coord.cli.exits import CommandError
from coord.client.diagnosis.locks import lost_lock_notice
from coord.common.released_messages import CHANGED, LOST_LOCK, SKIPPED_DECISION
from tests.support.pages import Shell

ledger: list[str] = []


def note(text: str) -> None:
    ledger.append(text)


class Site:
    """Runs a task whose entries begin with the step "plan", the lock and the step "clone"."""

    def __init__(self, cluster):
        self.cluster, self.tasks = cluster, cluster.client.tasks
        self.run, self.workers = Shell(cluster.client.endpoints).run, None

    async def deploy(self, *, asks=True, lock="repo"):
        agent = Agent()

        @agent.task(retry=Retry(1), retention_ms=hours(9))
        async def fix(ctx: Context) -> None:
            await ctx.step(note, "plan")
            async with ctx.lock(lock):
                await ctx.step(note, "clone")
                if asks:
                    with suppress(Exception):
                        await ctx.approve("merge", "diff")
                await ctx.step(note, "edit")
                if error := await ctx.wait("go"):
                    raise ValueError(error)
                await ctx.step(note, "push")
            await ctx.step(note, "report")
            await ctx.wait("end")

        if self.workers is not None:
            await self.workers.stop()
        self.fix, self.workers = fix, self.cluster.work(agent)

    async def start(self):
        handle = await self.fix.submit()
        await self.cluster.advance(1)
        return handle.task_id

    async def do(self, command):
        said = await self.run(f"coord task {command}")
        await self.cluster.advance(1)
        return said

    async def take_lock(self):
        await self.tasks.cancel(await self.start())

    async def parked(self, task):
        return (await self.tasks.get(task)).parked


@pytest.fixture
async def site(cluster):
    return Site(cluster)


async def test_one_named_rerun_resolves_a_lost_lock_and_a_skipped_rejection(site):
    await site.deploy()
    task = await site.start()
    await site.do(f"reject {task} merge")
    await site.do(f"cancel {task}")
    await site.take_lock()
    await site.deploy(asks=False)
    await site.do(f"retry {task}")
    reason = await site.parked(task)
    assert f"{LOST_LOCK} 'repo'" in reason
    assert "also skips step 'approve merge' of entry 4" in reason

    ledger.clear()
    with suppress(CommandError):
        await site.do("resolve --all --rerun --yes")
    assert (await site.parked(task), ledger) == (reason, [])

    said = await site.do(f"resolve {task} --rerun --yes")
    assert "discard the rejection" in said
    assert (await site.parked(task), ledger) == ("", ["clone", "edit"])


async def test_a_preview_names_the_calls(site):
    await site.deploy()
    first, task = await site.start(), await site.start()
    await site.do(f"cancel {first}")
    await site.do(f"approve {task} merge")
    await site.do(f"cancel {task}")
    said = await site.do(f"retry {task} --from 1 --dry-run")
    names = [line.partition("(")[2].partition(")")[0] for line in said.splitlines()[1:-1]]
    assert names == [
        "note",
        "lock repo",
        "wait for a lock",
        "note",
        *["approval merge"] * 2,
        "note",
    ]


async def test_a_lock_name_is_not_taken_for_a_skipped_decision(site):
    await site.deploy(asks=False, lock=SKIPPED_DECISION)
    await site.do(f"cancel {(task := await site.start())}")
    await site.take_lock()
    await site.do(f"retry {task}")
    await site.do(f"signal {task} go")
    assert "no longer holds its lock" in await site.do(f"resolve {task} --keep --dry-run")


async def test_an_error_is_not_taken_for_a_lock_that_has_had_another_holder(site):
    await site.deploy(asks=False)
    task = await site.start()
    await site.tasks.signal(task, "go", b'"a retry cannot continue in that block"')
    await site.cluster.advance(1)
    assert "cannot continue in that block" in (await site.tasks.explain(task)).summary
    assert await lost_lock_notice(site.cluster.client, task) == ""
    await site.take_lock()
    assert "--rerun" in await lost_lock_notice(site.cluster.client, task)


@pytest.mark.parametrize(
    ("command", "is_taken", "parks"),
    [
        ("retry {} --from 3 --yes", True, True),
        ("retry {} --from 3 --yes", False, False),
        ("retry {} --from 1 --yes", True, False),
        ("bulk retry --all --state dead --yes", True, True),
        ("bulk retry --all --state dead --yes", False, False),
        ("redrive default", True, True),
    ],
)
async def test_a_retry_warns_if_a_lost_lock_parks_the_run(site, capsys, command, is_taken, parks):
    await site.deploy(asks=False)
    task = await site.start()
    await site.do(f"signal {task} go --value boom")
    if is_taken:
        await site.take_lock()
    capsys.readouterr()
    await site.do(command.format(task))
    warning = capsys.readouterr().err
    assert (task in warning and "takes the lock again" in warning) == parks
    if "--from" in command:  # otherwise the replay fails again before it makes a new call
        assert (LOST_LOCK in await site.parked(task)) == parks


@pytest.mark.parametrize(("start", "parks"), [(1, False), (3, True), (-1, False)])
async def test_a_retry_from_a_block_that_has_ended_warns_too(site, capsys, start, parks):
    await site.deploy(asks=False)
    task = await site.start()
    await site.do(f"signal {task} go")
    await site.do(f"cancel {task}")
    steps = [one for one in await site.cluster.client.journal.read(task) if "note:" in one.key]
    await site.do(f"retry {task} --from {steps[-1].number if start < 0 else start} --yes")
    assert ("has released lock 'repo'" in capsys.readouterr().err) == parks
    assert (LOST_LOCK in await site.parked(task)) == parks


async def test_tables_show_a_lost_lock_as_parked_and_not_as_changed_code(site):
    await site.deploy(asks=False)
    await site.do(f"cancel {(task := await site.start())}")
    await site.take_lock()
    await site.do(f"retry {task}")
    await site.do(f"signal {task} go")
    for command in "list", "parked", f"get {task}":
        said = await site.do(command)
        assert LOST_LOCK in said
        assert CHANGED not in said
        assert CHANGED + LOST_LOCK in await site.do(f"{command} -o json")
    assert (await site.do("list --state ready")).splitlines()[1].split()[3] == "parked"
    assert '"state": "ready"' in await site.do("list -o json")


async def test_the_list_shows_a_run_that_waits_for_a_lock(site):
    await site.deploy()
    await site.start()
    await site.start()
    rows = (await site.do("list")).splitlines()[1:]
    assert ["waiting for a lock" in row for row in rows] == [False, True]
