"""What a workspace rejects, and its limits."""

import contextlib
import contextvars
import errno
import os
import shutil
import sqlite3
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from agentnode import Context
from agentnode.replay.journal.lease_paths import MARK, base_directory
from agentnode.workspace.disk import LeaseDirectory, remove_leftovers, remove_own
from coord.client import CoordError
from coord.client.files.stored import TaskBlobs
from tests.support.workspaces import append, contents, world


@pytest.mark.slow
@pytest.mark.parametrize(
    "use",
    [
        lambda root: (root / "a").write_text("x"),
        lambda root: (root / "a").read_text(),
        lambda root: (root / "a").unlink(),
        lambda root: (root / "a").exists(),
        lambda root: (root / "a").stat(),
        lambda root: os.path.getsize(root / "a"),
        lambda root: sqlite3.connect(root / "a"),
        lambda root: os.system(f"echo x >> {root}/a"),
        lambda root: subprocess.run(["cat", str(root / "a")], check=False),
    ],
    ids=[
        "write",
        "read",
        "remove",
        "exists",
        "stat",
        "os.path",
        "database",
        "subprocess",
        "argument",
    ],
)
@pytest.mark.parametrize("has_later_step", [True, False])
async def test_using_a_file_outside_a_step_names_it(fleet, use, has_later_step):
    async def body(ctx):
        async with ctx.workspace() as root:
            await ctx.step(append, root, "a", "1")
            with contextlib.suppress(Exception):
                use(root)
                if has_later_step:
                    await ctx.step(append, root, "b", "2")

    error = await fleet.error(await fleet.start(body))
    assert "'a' in" in error
    assert "outside a step" in error
    assert world.ran == ["1"]


async def test_a_step_may_not_change_files_before_its_inner_step(fleet):
    async def body(ctx):
        async def outer(root):
            append(root, "dir/a", "1")
            await ctx.step(append, root, "b", "2")

        async with ctx.workspace() as root:
            await ctx.step(outer, root)

    assert "'dir/a' in the workspace" in await fleet.error(await fleet.start(body))


async def test_a_step_after_the_block_is_sent_back_into_it(fleet):
    async def body(ctx):
        async with ctx.workspace() as root:
            await ctx.step(append, root, "a", "1")
        await ctx.step(contents, root)

    error = await fleet.error(await fleet.start(body))
    assert "step 'contents' uses '.' in a workspace, but was called outside its" in error


@pytest.mark.parametrize("form", [lambda root: root, str], ids=["path", "text"])
async def test_a_child_gets_no_path_in_the_workspace(fleet, form):
    @fleet.agent.task()
    async def child(ctx: Context, path):
        raise AssertionError

    async def body(ctx):
        async with ctx.workspace() as root:
            await ctx.call(child, form(root))

    assert "ctx.snapshot_files" in await fleet.error(await fleet.start(body))


async def test_a_child_may_get_output_that_mentions_the_workspace(fleet):
    @fleet.agent.task()
    async def child(text: str, more: str) -> str:
        return "read"

    async def body(ctx):
        async with ctx.workspace() as root:
            return await ctx.call(child, f"{root}/a.py:3: error", f"rootdir: {root}")

    assert await fleet.result(await fleet.start(body)) == "read"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"name": ""}, "name of a workspace"),
        ({"name": 7}, "name of a workspace"),
        ({"name": "x" * 151}, "name of a workspace"),
        ({"ignore": None}, "list of patterns"),
        ({"setup": "make"}, "setup must be a function"),
    ],
)
async def test_a_wrong_argument_is_not_retried(fleet, options, message):
    async def body(ctx):
        world.ran.append("attempt")
        async with ctx.workspace(**options):
            pass

    assert message in await fleet.error(await fleet.start(body))
    assert world.ran == ["attempt"]


@pytest.mark.slow
@pytest.mark.parametrize(("limit", "value"), [("BYTES", "1KiB"), ("FILES", "2")])
async def test_a_tree_above_a_limit_loses_no_earlier_state(fleet, monkeypatch, limit, value):
    async def body(ctx):
        async with ctx.workspace() as root:
            await ctx.step(append, root, "a", "1")
            with contextlib.suppress(Exception):
                await ctx.step(append, root, "build/out", "x" * 2_000)
            return await ctx.step(contents, root)

    monkeypatch.setenv(variable := f"AGENTNODE_WORKSPACE_MAX_{limit}", value)
    error = await fleet.error(handle := await fleet.start(body))
    assert "build" in error
    assert variable in error
    monkeypatch.delenv(variable)
    await fleet.tasks.retry(handle.task_id)
    await fleet.run()
    assert await fleet.result(handle) == {"a": "1", "build/out": "x" * 2_000}
    assert world.ran.count("1") == 1


@pytest.mark.slow
async def test_a_run_waits_for_disk_space_without_using_attempts(fleet, monkeypatch):
    async def body(ctx):
        async with ctx.workspace() as root:
            await ctx.step(append, root, "a", "1")
            return await ctx.step(contents, root)

    with monkeypatch.context() as full:
        full.setattr(
            shutil, "disk_usage", lambda _, real=shutil.disk_usage: real("/")._replace(free=0)
        )
        handle = await fleet.start(fleet.task(body, attempts=1))
        assert "disk is too full" in str(await fleet.tasks.explain(handle.task_id))
    await fleet.run()
    assert (await fleet.result(handle), world.ran) == ({"a": "1"}, ["1"])


def fill(root):
    append(root, "a", "1")
    if world.outages["disk"] > 0:
        world.outages["disk"] -= 1
        raise OSError(errno.ENOSPC, "No space left on device")


async def test_a_step_that_keeps_filling_the_disk_parks_its_run(fleet):
    async def body(ctx):
        async with ctx.workspace() as root:
            with contextlib.suppress(OSError):
                await ctx.step(fill, root)
            return await ctx.step(contents, root)

    world.outages["disk"] = 4
    handle = await fleet.start(fleet.task(body, attempts=1))
    assert "3 steps ran out of space" in await fleet.parked(handle)
    await fleet.tasks.resolve(handle.task_id, keep=True)
    await fleet.run()
    assert (await fleet.result(handle), len(world.ran)) == ({"a": "1"}, 5)


def new_lease_path(number):
    return f"{base_directory()}/{MARK}{number:031x}"


async def test_a_new_worker_removes_only_the_directories_of_dead_ones(fleet, disk):
    live = LeaseDirectory(new_lease_path(1))
    os.makedirs(f"{new_lease_path(2)}/files/dir")
    (disk / "other").mkdir()
    await fleet.start(lambda ctx: None)
    assert set(disk.iterdir()) == {live.path, disk / "other"}


def wait_for_cleanups():
    for thread in threading.enumerate():
        if thread.name == "workspace-cleanup":
            thread.join()


def test_a_sweep_does_not_disturb_the_emptying_of_a_directory(disk, monkeypatch):
    def rename_after_a_sweep(source, target):
        remove_leftovers()
        wait_for_cleanups()
        source.rename(target)

    directory = LeaseDirectory(new_lease_path(1))
    (directory.path / "files").mkdir()
    monkeypatch.setattr("agentnode.workspace.disk.rename", rename_after_a_sweep)
    directory.clear(hangs_up=False, now=True)
    assert list(disk.rglob("*")) == [directory.path]


def test_a_process_that_exits_removes_its_directories_but_not_its_parents(disk, monkeypatch):
    inherited = LeaseDirectory(new_lease_path(1))
    wait_for_cleanups()  # the first directory starts a sweep
    monkeypatch.setattr(os, "getpid", lambda: -1)
    in_use = LeaseDirectory(new_lease_path(2))
    os.makedirs(in_use.path / "files" / "dir")
    remove_own()
    assert list(disk.iterdir()) == [inherited.path]


def cat(root):
    return subprocess.check_output(["cat", "a"], cwd=root)


@pytest.mark.slow
@pytest.mark.parametrize("read", [lambda root: (root / "a").read_text(), os.listdir, cat])
async def test_a_step_may_not_read_what_its_inner_step_then_changes(fleet, read):
    async def body(ctx):
        async def outer(root):
            world.ran.append(read(root))
            await ctx.step(append, root, "a", "2")

        async with ctx.workspace() as root:
            await ctx.step(append, root, "a", "1")
            await ctx.step(outer, root)

    error = await fleet.error(await fleet.start(body))
    assert "step 'outer' looked at 'a' in the workspace" in error


async def test_the_limit_on_stored_changes_is_not_retried(fleet, monkeypatch):
    async def body(ctx):
        async with ctx.workspace() as root:
            await ctx.step(append, root, "a", "1")

    async def refuse(*_, **__):
        raise CoordError("too many blobs", "LIMIT_EXCEEDED")

    monkeypatch.setattr(TaskBlobs, "link", refuse)
    assert "too many blobs" in await fleet.error(await fleet.start(body))
    assert world.ran == ["1"]


def installing(folder, **options):
    async def body(ctx):
        async with ctx.workspace(**options) as root:
            await ctx.step(append, root, "lock", "1")
            with contextlib.suppress(Exception):
                await ctx.step(append, root, f"{folder}/lib", "2")
            await ctx.sleep(5_000)
            return await ctx.step(contents, root)

    return body


@pytest.mark.slow
@pytest.mark.parametrize(
    ("folder", "ignore"), [(".venv", [".venv"]), ("ui/node_modules", [..., "node_*/"])]
)
async def test_ignored_dependencies_stop_the_run_until_it_has_a_setup(fleet, folder, ignore):
    handle = await fleet.start(installing(folder, ignore=ignore))
    for _ in range(2):
        assert f"{folder!r} in the workspace is ignored" in (error := await fleet.error(handle))
        assert "setup=" in error
        await fleet.tasks.retry(handle.task_id)
        await fleet.run()

    def setup(root):
        if "rebuild" in world.ran:
            append(root, f"{folder}/lib", "2")
        world.ran.append("rebuild")

    await fleet.deploy(installing(folder, ignore=ignore, setup=setup))
    await fleet.tasks.retry(handle.task_id)
    await fleet.run()
    assert await fleet.result(handle) == {"lock": "1", f"{folder}/lib": "2"}
    assert world.ran.count("1") == 1


@pytest.mark.parametrize("folder", ["__pycache__", ".pytest_cache"])
async def test_a_cache_needs_no_setup(fleet, folder):
    assert await fleet.result(await fleet.start(installing(folder))) == {"lock": "1"}


async def test_dependencies_in_an_empty_workspace_stop_the_run_despite_a_setup(fleet):
    async def body(ctx):
        async with ctx.workspace(setup=lambda root: append(root, ".venv/lib", "1")) as root:
            await ctx.step(append, root, ".venv/lib", "1")
            await ctx.sleep(5_000)
            return await ctx.step(contents, root)

    assert "no stored files" in await fleet.error(await fleet.start(body))


@pytest.mark.slow
@pytest.mark.parametrize("has_context", [True, False])
async def test_the_threads_of_a_step_need_its_context_to_make_steps(fleet, has_context):
    def body(ctx):
        def outer(root):
            run = (contextvars.copy_context() if has_context else contextvars.Context()).run
            with ThreadPoolExecutor(1) as pool:
                pool.submit(run, ctx.step, append, root, "a", "1").result()

        with ctx.workspace() as root:
            ctx.step(outer, root)
            return ctx.step(contents, root)

    handle = await fleet.start(body)
    if has_context:
        assert await fleet.result(handle) == {"a": "1"}
    else:
        assert "contextvars.copy_context().run" in await fleet.error(handle)
        assert world.ran == []
