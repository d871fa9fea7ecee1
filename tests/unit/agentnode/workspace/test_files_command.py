"""`coord task files`, and how the other commands show a run with a workspace."""

import asyncio
import json
import os

import pytest

from agentnode import Context, PermanentError
from coord.cli.exits import CommandError
from tests.support.pages import Shell
from tests.support.workspaces import append, append_slowly, contents, world


@pytest.fixture
def shell(cluster):
    return Shell(cluster.client.endpoints).run


@pytest.fixture
def files(shell, tmp_path):
    folders = (tmp_path / f"out/{number}" for number in range(1_000))

    async def written(handle, options=""):
        await shell(f"coord task files {handle.task_id} {(folder := next(folders))} {options}")
        return contents(folder)

    return written


@pytest.fixture
def refusal(shell):
    async def message(command):
        with pytest.raises(CommandError) as raised:
            await shell(f"coord task files {command}")
        return str(raised.value)

    return message


@pytest.mark.slow
async def test_each_entry_has_the_files_that_its_call_left(fleet, files, shell):
    async def body(ctx):
        async def outer(root):
            await ctx.step(append, root, "log", "5")

        async with ctx.workspace() as root:
            await ctx.step(len, "")
            await ctx.step(append, root, "log", "1")
            await asyncio.gather(*(ctx.step(append_slowly, root, n, n, 1) for n in "ab"))
            await ctx.step(abs, 0)
            await ctx.once(append, root, "log", "4", key="publish")
            await ctx.once(outer, root, key="outer")
            await ctx.step(append, root, "log", "6")
            await ctx.wait("go")

    handle = await fleet.start(body)

    async def at(name):
        return [await files(handle, f"--at {one}") for one in await fleet.entries(handle, name)]

    both = {"a": "a", "b": "b"}
    assert await at("len") == [{}]
    assert await at("append_slowly") == [{**both, "log": "1"}] * 2
    assert await at("abs") == [{**both, "log": "1"}]
    assert (await at("publish"))[0] == {**both, "log": "14"}
    assert (await at("outer"))[0] == {**both, "log": "145"}
    table = await shell(f"coord task journal {handle.task_id}")
    assert table.count("(changed") == 6
    assert "commit" not in table
    await fleet.signal(handle)
    assert await files(handle) == {**both, "log": "1456"}
    assert "commit" not in await shell(f"coord history get {handle.task_id}")


@pytest.mark.slow
async def test_only_the_steps_that_count_are_in_the_latest_files(fleet, files, refusal, shell):
    async def body(ctx):
        async with ctx.workspace() as root:
            for text in "123":
                await ctx.step(append, root, "log", text)

    world.outages["3"] = 9
    handle = await fleet.start(fleet.task(body, attempts=1))
    _, second, failed = await fleet.entries(handle, "append")
    assert await files(handle) == {"log": "12"}
    assert await files(handle, f"--at {failed}") == {"log": "123"}
    assert "commit" not in await shell(f"coord task explain {handle.task_id}")

    await fleet.workers.stop()
    fork = await fleet.tasks.fork(handle.task_id, after=second - 1)  # it ends with a commit
    assert await files(fork) == {"log": "1"}
    await fleet.tasks.retry(handle.task_id, from_entry=second)
    assert await files(handle) == {"log": "1"}
    assert "was discarded" in await refusal(f"{handle.task_id} unused --at {second}")
    assert "has no entry 99" in await refusal(f"{handle.task_id} unused --at 99")

    world.outages.clear()
    fleet.cluster.work(fleet.agent)
    await fleet.run()
    assert await files(handle) == await files(fork) == {"log": "123"}


async def test_a_failed_step_is_taken_out_of_its_group(fleet, files):
    async def body(ctx):
        async with ctx.workspace() as root:
            steps = [ctx.step(append_slowly, root, name, name, 1) for name in "ab"]
            if any(failures := await asyncio.gather(*steps, return_exceptions=True)):
                raise failures[1]

    world.outages["b"] = 1
    handle = await fleet.start(fleet.task(body, attempts=1))
    assert await files(handle) == {"a": "a"}


@pytest.mark.slow
async def test_workspaces_are_chosen_and_no_file_is_replaced(
    fleet, files, refusal, shell, tmp_path
):
    def odd(root):
        (root / os.fsdecode(b"\xff")).write_text("x")
        (root / "link").symlink_to(os.fsdecode(b"\xff"))

    async def body(ctx, names):
        for name in names:
            async with ctx.workspace(name) as root:
                await (ctx.step(append, root, "log", name) if name else ctx.step(odd, root))
        raise PermanentError("the end")

    task = fleet.task(body)
    none, one, two = [await fleet.start(task, names) for names in ([], ["chat"], [None, "chat"])]
    assert "has stored no files" in await refusal(f"{none.task_id} unused")
    assert await files(one) == {"log": "chat"}
    assert "one of '' (its own), 'chat'" in await refusal(f"{two.task_id} unused")
    assert "no files in workspace 'x'" in await refusal(f"{two.task_id} unused --workspace x")
    assert await files(two, "--workspace chat") == {"log": "chatchat"}

    (folder := tmp_path / "mine").mkdir()
    printed = await shell(f"coord task files {two.task_id} {folder} --workspace '' -o json")
    assert (json.loads(printed)["files"], json.loads(printed)["bytes"]) == (2, 1)
    for taken in (folder, folder / "link"):
        assert "not an empty folder" in await refusal(f"{one.task_id} {taken}")
    assert "cannot write the files" in await refusal(f"{one.task_id} {folder}/link/below")
    assert contents(folder) == {"link": "x", os.fsdecode(b"\xff"): "x"}


async def test_the_history_does_not_keep_files(fleet, refusal, tmp_path):
    async def body(ctx: Context, _: None):
        async with ctx.workspace() as root:
            await ctx.step(append, root, "log", "1")

    handle = await fleet.start(fleet.agent.task(name="brief", retention_ms=1_000)(body))
    assert "are no longer stored" in await refusal(f"{handle.task_id} {tmp_path}/out")
    assert not (tmp_path / "out").exists()
