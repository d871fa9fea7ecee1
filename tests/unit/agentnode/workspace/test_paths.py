"""A workspace keeps its path, unless an earlier execution may still write there."""

import asyncio
import contextlib
import functools
import os
import shutil
import subprocess
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from agentnode import Context
from agentnode.replay.journal.lease_paths import Directories
from agentnode.workspace import open_files
from agentnode.workspace.disk import LeaseDirectory
from coord.common.findings import Move
from coord.testing import crash_everywhere
from tests.support.workspaces import Fleet, append, contents, shell, world


def visit(root: Path) -> None:
    world.ran.append(str(root))
    (root / "where").write_text(str(root))


async def two_visits(ctx, name=None):
    async with ctx.workspace(name) as root:
        await ctx.step(visit, root)
        await ctx.wait("go")
        assert await ctx.step(contents, root) == {"where": str(root)}
        await ctx.step(visit, root)


async def moves(fleet, run):
    """Return the causes that `explain` gives for changes of the path."""
    why = await fleet.tasks.explain(run.task_id)
    found = [one for one in Move if one.explanation in why.summary]
    assert ("WORKSPACE_MOVED" in why.reasons) == bool(found)
    return found


async def test_only_runs_of_one_named_workspace_share_a_path(fleet):
    task = fleet.task(two_visits)
    for name in ("chat", None, "chat", "other", None):
        await fleet.signal(handle := await fleet.start(task, name))
        await fleet.result(handle)
        assert await moves(fleet, handle) == []
    assert [world.ran.index(one) for one in world.ran] == [0, 0, 2, 2, 0, 0, 6, 6, 8, 8]


async def in_coroutine(ctx, name=None):
    async with ctx.workspace(name) as root:
        await ctx.step(visit, root)
        await ctx.step(visit, root)


def in_thread(ctx, name=None):
    with ctx.workspace(name) as root:
        ctx.step(visit, root)
        ctx.step(visit, root)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("body", "name"), [(in_coroutine, None), (in_thread, None), (in_coroutine, "a")]
)
async def test_no_crash_changes_the_path(disk, body, name):
    async def scenario(cluster):
        world.ran.clear()
        fleet = Fleet(cluster)
        await fleet.result(handle := await fleet.start(body, name))
        assert (len(set(world.ran)), await moves(fleet, handle)) == (1, [])

    assert await crash_everywhere(scenario) >= 6


async def test_a_fork_has_its_own_path(fleet):
    handle = await fleet.start(two_visits)
    fork = await fleet.tasks.fork(handle.task_id, after=len(await fleet.entries(handle, "")))
    await fleet.tasks.signal(fork.task_id, "go")
    await fleet.run()
    assert len(set(world.ran)) == 2
    assert (await moves(fleet, handle), await moves(fleet, fork)) == ([], [Move.COPIED])


@pytest.mark.parametrize("name", [None, "chat"])
async def test_each_change_of_the_base_is_logged_and_explained(fleet, disk, monkeypatch, name):
    async def body(ctx):
        async with ctx.workspace(name) as root:
            for _ in range(4):
                await ctx.step(visit, root)
                await ctx.wait("go")

    handle, warned = await fleet.start(body), []
    for base in (disk / "other", disk / "other", disk, disk):
        monkeypatch.setenv("AGENTNODE_WORKSPACE_DIR", str(base))
        await fleet.run(600)  # a worker limits the rate of each warning
        with capture_logs() as logs:
            await fleet.signal(handle)
        warned.append(sum(world.ran[-1] in one["event"] for one in logs))
    await fleet.result(handle)
    assert (warned, await moves(fleet, handle)) == ([1, 0, 1, 0], [Move.BASE])


async def test_a_named_workspace_reports_the_path_of_an_earlier_run(fleet, disk, monkeypatch):
    task, found = fleet.task(in_coroutine), []
    for base in (disk, disk / "other", disk / "other"):
        monkeypatch.setenv("AGENTNODE_WORKSPACE_DIR", str(base))
        found.append(await moves(fleet, await fleet.start(task, "chat")))
    assert found == [[], [Move.COPIED], []]


async def test_a_record_without_its_base_is_no_change(fleet, monkeypatch):
    with monkeypatch.context() as patch:  # as release 0.8.0 writes it
        item = Directories._item
        patch.setattr(Directories, "_item", lambda *given: item(*given[:3]))
        handle = await fleet.start(two_visits)
    await fleet.signal(handle)
    await fleet.result(handle)
    assert await moves(fleet, handle) == []


async def test_output_that_is_cut_inside_the_path_replays(fleet):
    async def body(ctx):
        async with ctx.workspace() as root:
            output = await ctx.step(shell, root, "pwd")
            await ctx.step(append, root, "a", output[-30:] + output[:-20])
            await ctx.sleep(5_000)
            return await ctx.step(contents, root)

    assert [(await fleet.result(await fleet.start(body)))["a"]] == world.ran


async def test_a_resume_does_not_rewrite_the_path_of_another_run(fleet):
    @fleet.agent.task()
    async def child(ctx: Context) -> str:
        async with ctx.workspace() as root:
            return await ctx.step(shell, root, "echo failed in $(pwd)")

    async def body(ctx):
        async with ctx.workspace() as root:
            await ctx.step(append, root, "report", await ctx.call(child))
            await ctx.sleep(5_000)
            return await ctx.step(contents, root)

    assert [(await fleet.result(await fleet.start(body)))["report"]] == world.ran


@contextlib.contextmanager
def process(*arguments, **options):
    with subprocess.Popen(["sh", "-c", "read x", *arguments], stdin=subprocess.PIPE, **options):
        yield


@contextlib.contextmanager
def frozen_worker(root):
    directory = LeaseDirectory(str(root.parent))
    yield
    directory.remove()


PREDECESSORS = {
    "lock": frozen_worker,
    "cwd": lambda root: process(cwd=root, start_new_session=True),
    "argument": process,
    "file": lambda root: (root / "log").open("w"),
}


@pytest.mark.slow
@pytest.mark.parametrize("kind", PREDECESSORS)
async def test_a_run_moves_away_from_a_predecessor_and_stays_there(cluster, disk, kind):
    async def body(ctx):
        await two_visits(ctx)
        await two_visits(ctx)

    fleet = Fleet(cluster)
    handle = await fleet.start(fleet.task(body, attempts=1))
    os.makedirs(root := Path(world.ran[0]))
    with PREDECESSORS[kind](root):
        await fleet.signal(handle)
    await fleet.signal(handle)
    await fleet.result(handle)
    assert [world.ran.index(one) for one in world.ran] == [0, 1, 1, 1]
    assert await moves(fleet, handle) == [Move.IN_USE]


@pytest.mark.slow
async def test_a_step_that_outlives_its_attempt_does_not_write_into_the_next(fleet):
    async def body(ctx):
        async with ctx.workspace() as root:

            async def slow():
                await asyncio.sleep(20)
                with open(f"{root}/late", "a") as file:  # noqa: ASYNC230
                    file.write("x")

            await asyncio.gather(ctx.step(slow, key="slow"), ctx.step(append, root, "a", "1"))
            return await ctx.step(contents, root)

    world.outages["1"] = 1
    assert await fleet.result(await fleet.start(body)) == {"a": "1", "late": "x"}


@pytest.mark.slow
async def test_two_workspaces_do_not_move_in_turn(fleet):
    with contextlib.ExitStack() as files:

        def leak(root):
            files.enter_context((root / "log").open("a"))

        async def body(ctx):
            async with ctx.workspace(setup=leak) as own, ctx.workspace("b") as named:
                await ctx.step(lambda: leak(own) or leak(named), key="leak")
                await ctx.sleep(5_000)
                return await ctx.step(contents, named)

        assert await fleet.result(await fleet.start(body)) == {"log": ""}


async def test_a_cached_file_of_an_earlier_run_is_not_reused(fleet):
    with contextlib.ExitStack() as files:
        log = functools.cache(lambda root: files.enter_context((root / "log").open("a")))

        async def body(ctx, text):
            world.ran.append(text)
            async with ctx.workspace("chat") as root:
                await ctx.step(lambda: print(text, file=log(root), flush=True), key="print")
                return await ctx.step(contents, root)

        task = fleet.task(body)
        handles = [await fleet.start(task, one) for one in "ab"]
        assert await fleet.result(handles[1]) == {"log": "a\nb\n"}
        assert world.ran == ["a", "b"]


async def test_a_named_path_is_free_between_two_blocks_of_a_run(fleet):
    async def body(ctx, pause_s):
        for _ in range(2):
            async with ctx.workspace("chat") as root:
                await ctx.step(visit, root)
            await asyncio.sleep(pause_s)

    task = fleet.task(body)
    handles = [await fleet.start(task, 20, seconds=1), await fleet.start(task, 0)]
    assert [await fleet.result(one) for one in handles] == [None, None]
    assert world.ran == world.ran[:1] * 4


async def test_a_binary_file_with_a_former_path_is_reported(fleet, disk, monkeypatch, capsys):
    async def body(ctx):
        async with ctx.workspace() as root:
            await ctx.step(append, root, "index.db", f"\0{root}/a")
            await ctx.wait("go")
            await ctx.step(visit, root)

    handle = await fleet.start(body)
    monkeypatch.setenv("AGENTNODE_WORKSPACE_DIR", str(disk / "other"))
    await fleet.signal(handle)
    assert "'index.db' is binary and still has the old one" in capsys.readouterr().out


@pytest.mark.parametrize("has_proc", [True, False])
def test_open_files_are_found_with_their_mode(tmp_path, monkeypatch, has_proc):
    if not (os.path.exists("/proc/self") if has_proc else shutil.which("lsof")):
        pytest.skip("needs /proc and lsof")
    monkeypatch.setattr(open_files, "has_proc", lambda: has_proc)
    with (tmp_path / "log").open("w"), (tmp_path / "db").open("w+"), process(cwd=tmp_path):
        found = {one[2:] for one in open_files.open_files(str(tmp_path))}
    root = str(tmp_path)
    assert found == {(f"{root}/log", False, True), (f"{root}/db", True, True), (root, False, False)}
