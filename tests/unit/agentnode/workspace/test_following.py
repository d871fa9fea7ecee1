"""A step finds what the recorded steps have left."""

import asyncio
import gc
import sqlite3
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest

from agentnode import Agent, Context, FileSnapshot, Retry, TaskContext
from coord.testing import crash_everywhere
from tests.support.workspaces import (
    Fleet,
    append,
    append_slowly,
    contents,
    shell,
    world,
)


async def in_coroutine(ctx, waits=True):
    async with ctx.workspace() as root:
        await ctx.step(append, root, "a", "1")
        await ctx.once(append, root, "dir/b", "2", key="b", repeatable=True)
        if waits:
            await ctx.wait("go")
        await ctx.step(append, root, "a", "3")
        return await ctx.step(contents, root)


def in_thread(ctx, waits=True):
    with ctx.workspace() as root:
        ctx.step(append, root, "a", "1")
        ctx.once(append, root, "dir/b", "2", key="b", repeatable=True)
        if waits:
            ctx.wait("go")
        ctx.step(append, root, "a", "3")
        return ctx.step(contents, root)


both_kinds = pytest.mark.parametrize("body", [in_coroutine, in_thread])
FINAL = {"a": "13", "dir/b": "2"}


@both_kinds
async def test_files_follow_a_run_to_another_disk(fleet, body, disk, monkeypatch):
    handle = await fleet.start(body)
    assert not list(disk.iterdir())
    monkeypatch.setenv("AGENTNODE_WORKSPACE_DIR", str(disk / "a longer path"))
    await fleet.signal(handle)
    assert await fleet.result(handle) == FINAL
    assert world.ran == ["1", "2", "3"]


@pytest.mark.slow
@both_kinds
@pytest.mark.parametrize("sample", [8, pytest.param(None, marks=pytest.mark.long)])
async def test_a_crash_at_any_point_leaves_the_same_files(body, disk, sample):
    async def scenario(cluster):
        fleet = Fleet(cluster)
        assert await fleet.result(await fleet.start(fleet.task(body, attempts=9), False)) == FINAL

    assert await crash_everywhere(scenario, sample=sample) >= (sample or 11)


@pytest.mark.slow
@both_kinds
async def test_a_repeated_step_does_not_find_what_it_wrote(fleet, body):
    world.outages["3"] = 2
    assert await fleet.result(await fleet.start(body, False)) == FINAL


async def test_a_handled_failure_keeps_its_changes(fleet):
    async def body(ctx):
        async with ctx.workspace() as root:
            with pytest.raises(ConnectionError):
                await ctx.step(append, root, "a", "1")
            await ctx.step(append, root, "b", "2")
            await ctx.wait("go")
            return await ctx.step(contents, root)

    world.outages["1"] = 1
    await fleet.signal(handle := await fleet.start(body))
    assert await fleet.result(handle) == {"a": "1", "b": "2"}


async def test_a_step_that_timed_out_keeps_its_changes(fleet):
    async def body(ctx):
        async with ctx.workspace() as root:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(ctx.step(stuck, root), 5)
            await ctx.wait("go")
            return await ctx.step(contents, root)

    await fleet.signal(handle := await fleet.start(body))
    assert await fleet.result(handle) == {"a": "1"}


async def stuck(root):
    append(root, "a", "1")
    await asyncio.sleep(1_000)


@pytest.mark.slow
@pytest.mark.parametrize("after_ms", [10, 5_000])
@pytest.mark.parametrize("is_async", [True, False])
async def test_each_try_of_a_step_begins_with_the_same_files(fleet, after_ms, is_async):
    policy = Retry(5, backoff_initial_ms=after_ms)

    async def body(ctx):
        with ctx.retrying(policy):
            return await in_coroutine(ctx, False)

    def plain_body(ctx):
        with ctx.retrying(policy):
            return in_thread(ctx, False)

    world.outages.update({"1": 2, "3": 1})
    handle = await fleet.start(fleet.task(body if is_async else plain_body, attempts=1))
    assert await fleet.result(handle) == FINAL


async def test_a_retry_from_a_step_returns_to_its_files(fleet):
    world.outages["3"] = 1
    handle = await fleet.start(fleet.task(three_steps, attempts=1))
    await fleet.tasks.retry(handle.task_id, from_entry=(await fleet.entries(handle, "append"))[1])
    await fleet.run()
    assert await fleet.result(handle) == {"a": "123"}
    assert "".join(world.ran) == "12323"


async def three_steps(ctx):
    async with ctx.workspace() as root:
        for text in "123":
            await ctx.step(append, root, "a", text)
        return await ctx.step(contents, root)


@pytest.mark.slow
async def test_a_retry_from_a_step_keeps_the_files_of_a_later_effect(fleet):
    world.outages["3"] = 1
    handle = await fleet.start(fleet.task(in_coroutine, attempts=1), False)
    first = (await fleet.entries(handle, "append"))[0]
    preview = await fleet.tasks.preview_retry(handle.task_id, first)
    await fleet.tasks.retry(handle.task_id, from_entry=preview)
    await fleet.run()
    assert await fleet.result(handle) == FINAL
    assert "".join(world.ran) == "12313"


@pytest.mark.slow
async def test_a_fork_at_any_entry_has_the_files_of_that_point(fleet):
    handle = await fleet.start(in_coroutine, False)
    length = len(await fleet.entries(handle, ""))
    forks = [await fleet.tasks.fork(handle.task_id, after=at) for at in range(length + 1)]
    await fleet.run()
    for fork in forks:
        task = await fleet.tasks.get(fork.task_id)
        assert task.result == b'{"a":"13","dir/b":"2"}', task.parked or task.last_error


@dataclass
class Report:
    path: Path
    log: str


def build(root: Path) -> Report:
    append(root, "out", "1")
    return Report(root / "out", f"wrote {root}/out")


def fail_in(root: Path) -> None:
    raise ValueError(f"nothing in {root}")


def read(path: Path, *ignored: str) -> str:
    world.ran.append("read")
    return path.read_text()


async def test_paths_in_arguments_outcomes_and_keys_move_with_the_run(fleet, disk, monkeypatch):
    async def body(ctx):
        async with ctx.workspace() as root:
            report = await ctx.step(build, root)
            try:
                await ctx.step(fail_in, root)
            except ValueError as error:
                message = str(error)
            await ctx.step(read, report.path, report.log, message)
            await ctx.step(lambda: read(root / "out"), key="closure")
            await ctx.once(read, report.path, key=f"read {report.path}")
            await ctx.approve("log", report.log)
            assert (report.log, message) == (f"wrote {root}/out", f"nothing in {root}")
            return await ctx.step(read, report.path)

    handle = await fleet.start(body)
    monkeypatch.setenv("AGENTNODE_WORKSPACE_DIR", str(disk / "elsewhere"))
    await fleet.tasks.decide(handle.task_id, "log", approve=True)
    await fleet.run()
    assert await fleet.result(handle) == "1"
    assert world.ran == ["1", *["read"] * 4]


@pytest.mark.slow
async def test_a_replay_without_a_new_step_restores_nothing(fleet):
    async def body(ctx):
        async with ctx.workspace(setup=lambda root: world.ran.append("setup")) as root:
            await ctx.step(append, root, "a", "1")
            await ctx.wait("go")
            await ctx.uuid()
            await ctx.wait("go")
            return await ctx.step(contents, root)

    await fleet.signal(handle := await fleet.start(body))
    assert world.ran == ["1"]
    await fleet.signal(handle)
    assert (await fleet.result(handle), world.ran) == ({"a": "1"}, ["1", "setup"])


@pytest.mark.slow
async def test_setup_rebuilds_what_is_ignored(fleet):
    async def install(root):
        append(root, "node_modules/lib", "rebuilt from " + (root / "package").read_text())

    async def body(ctx):
        async with ctx.workspace(ignore=[..., "*.log"], setup=install) as root:
            for name in ("package", "node_modules/lib", "run.log"):
                await ctx.step(append, root, name, "1")
            await ctx.wait("go")
            return await ctx.step(contents, root)

    await fleet.signal(handle := await fleet.start(body))
    assert await fleet.result(handle) == {"package": "1", "node_modules/lib": "rebuilt from 1"}


async def test_all_blocks_without_a_name_share_their_files(fleet):
    async def body(ctx):
        for text in "12":
            async with ctx.workspace() as root:
                await ctx.step(append, root, "a", text)
            assert not await ctx.step(Path.exists, root)
        async with ctx.workspace() as root, ctx.workspace() as same:
            assert root == same
            return await ctx.step(contents, root)

    assert await fleet.result(await fleet.start(body)) == {"a": "12"}


@pytest.mark.slow
async def test_subprocesses_and_threads_use_the_directory(fleet):
    def body(ctx):
        with ctx.workspace() as root, ThreadPoolExecutor(3) as pool:
            ctx.step(shell, root, "echo 'echo hi' > run; chmod +x run; ln -s run link; mkdir empty")
            list(pool.map(lambda name: ctx.step(append, root, name, name), "xyz"))
            ctx.wait("go")
            return ctx.step(shell, root, "./link; cat x y z; ls -d empty")

    await fleet.signal(handle := await fleet.start(body))
    # Virtual time does not wait for the handler's own pool, so give it real time.
    while (await fleet.tasks.get(handle.task_id)).state.name in ("READY", "CLAIMED"):
        await asyncio.to_thread(time.sleep, 0.01)
        await fleet.run(0.01)
    assert await fleet.result(handle) == "hi\nxyzempty\n"


@pytest.mark.slow
async def test_inner_steps_record_their_changes_before_the_outer_one_ends(fleet):
    async def body(ctx):
        async def outer(root):
            await ctx.step(append, root, "a", "1")
            await ctx.step(append_slowly, root, "a", "2", 10)
            append(root, "a", "3")

        async with ctx.workspace() as root:
            await ctx.step(outer, root)
            await ctx.wait("go")
            return await ctx.step(contents, root)

    handle = await fleet.start(body, seconds=7)
    fleet.workers.kill()
    await fleet.run()
    await fleet.signal(handle)
    assert (await fleet.result(handle), "".join(world.ran)) == ({"a": "123"}, "1223")


@pytest.mark.slow
async def test_a_changed_step_does_not_run_on_the_files_of_later_ones(fleet):
    async def body(ctx, first="1"):
        async with ctx.workspace() as root:
            await ctx.step(append, root, "a", first)
            await ctx.step(append, root, "a", "2")
            await ctx.wait("go")
            return await ctx.step(contents, root)

    async def changed(ctx):
        return await body(ctx, "x")

    handle = await fleet.start(body)
    await fleet.deploy(changed)
    await fleet.signal(handle)
    assert await fleet.parked(handle)
    await fleet.tasks.resolve(handle.task_id, rerun=True)
    await fleet.run()
    await fleet.signal(handle)
    assert await fleet.result(handle) == {"a": "x2"}


async def test_a_direct_call_gets_a_temporary_directory():
    agent = Agent()

    @agent.task()
    async def coroutine(ctx: Context):
        return await in_coroutine(ctx, False)

    @agent.task()
    def plain(ctx: TaskContext):
        with ctx.workspace() as root:
            ctx.step(append, root, "a", "1")
            before = ctx.snapshot_files(root)
            ctx.step(append, root, "b", "2")
            ctx.restore_files(root, before)
            return ctx.step(contents, root)

    assert (await coroutine(), plain()) == (FINAL, {"a": "1"})


def refer(root: Path) -> None:
    append(root, "data", "1")
    (root / "link").symlink_to(root / "data")
    (root / "run").write_text(f"cat '{root}/data' link")
    (root / "run").chmod(0o500)


@pytest.mark.slow
async def test_paths_in_links_and_text_files_move_with_the_files(fleet, disk, monkeypatch):
    @fleet.agent.task()
    async def child(ctx: Context, files: FileSnapshot) -> str:
        async with ctx.workspace() as root:
            await ctx.restore_files(root, files)
            await ctx.step(append, root, "data", "3")
            return await ctx.step(shell, root, "./run")

    async def body(ctx):
        async with ctx.workspace("named") as root:
            await ctx.step(refer, root)
            await ctx.wait("go")
            await ctx.step(append, root, "data", "2")
            of_child = await ctx.call(child, await ctx.snapshot_files(root))
            return await ctx.step(shell, root, "./run"), of_child

    handle = await fleet.start(body)
    monkeypatch.setenv("AGENTNODE_WORKSPACE_DIR", str(disk / "elsewhere"))
    await fleet.signal(handle)
    assert await fleet.result(handle) == ["1212", "123123"]


def count_in_database(root: Path) -> int:
    with sqlite3.connect(root / "db") as database:  # this commits, but does not close
        database.executescript("pragma journal_mode=wal; create table if not exists t(a)")
        database.execute("insert into t values (1)")
        return database.execute("select count(*) from t").fetchone()[0]


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::ResourceWarning")
async def test_a_database_that_was_left_open_does_not_change_between_steps(fleet):
    async def body(ctx):
        async with ctx.workspace() as root:
            await ctx.step(count_in_database, root)
            gc.collect()
            return await ctx.step(count_in_database, root)

    assert await fleet.result(await fleet.start(body)) == 2


def copy_lock_file(root: Path) -> None:
    (root / "node_modules").mkdir(exist_ok=True)
    (root / "node_modules/installed").write_text((root / "lock").read_text())


def upgrade(root: Path) -> str:
    installed = (root / "node_modules/installed").read_text()
    (root / "node_modules/installed").write_text("12")
    append(root, "lock", "2")
    return installed


async def test_setup_runs_again_when_a_try_is_taken_back(fleet):
    async def body(ctx):
        async with ctx.workspace(setup=copy_lock_file) as root:
            await ctx.step(append, root, "lock", "1")
            await ctx.step(copy_lock_file, root)
            with ctx.retrying(Retry(2, backoff_initial_ms=10)):
                return await ctx.step(upgrade, root)

    world.outages["2"] = 1
    assert await fleet.result(await fleet.start(body)) == "1"


def run_false(root: Path) -> None:
    raise subprocess.CalledProcessError(1, ["false", root / "a"])


def locate(root: Path) -> Path:
    return root / "a"


async def test_a_replayed_path_looks_like_the_first_one(fleet):
    async def body(ctx):
        async with ctx.workspace() as root:
            paths = [root / "a", await ctx.step(locate, root)]
            try:
                await ctx.step(run_false, root)
            except subprocess.CalledProcessError as error:
                paths.append(error.cmd[1])
            await ctx.sleep(5_000)
            return [root.is_dir(), len(set(paths)), len(set(map(repr, paths)))]

    assert await fleet.result(await fleet.start(body)) == [True, 1, 1]


@pytest.mark.parametrize("in_branch", [False, True])
async def test_a_retried_step_does_not_run_on_files_that_were_cleaned_up(fleet, in_branch):
    def remove(root: Path) -> None:
        (root / "a").unlink()

    async def body(ctx):
        async with ctx.workspace() as root:
            await ctx.step(append, root, "a", "1")
            try:
                step = ctx.step(append, root, "a", "2")
                await (asyncio.gather(step) if in_branch else step)
                return await ctx.step(contents, root)
            finally:  # agentnode: ignore
                await ctx.step(remove, root)

    world.outages["2"] = 1
    handle = await fleet.start(body)
    assert "The failure of step 'append' is final" in await fleet.error(handle)
    assert world.ran == ["1", "2"]
    failure = (await fleet.entries(handle, "append"))[-1]
    preview = await fleet.tasks.preview_retry(handle.task_id, failure)
    await fleet.tasks.retry(handle.task_id, from_entry=preview)
    await fleet.run()
    assert await fleet.result(handle) == {"a": "12"}


async def test_a_branch_may_continue_before_the_cleanup_of_another_is_replayed(fleet):
    async def body(ctx):
        async def cleaning(root):
            try:
                await ctx.step(fail_in, root)
            except ValueError:
                await ctx.step(append, root, "a", "1")

        async def late(root):
            with ctx.retrying(Retry(2, backoff_initial_ms=30_000)):
                await ctx.step(append, root, "b", "2")

        async with ctx.workspace() as root:
            await asyncio.gather(late(root), cleaning(root))
            return await ctx.step(contents, root)

    world.outages["2"] = 1
    assert await fleet.result(await fleet.start(body)) == {"a": "1", "b": "2"}
