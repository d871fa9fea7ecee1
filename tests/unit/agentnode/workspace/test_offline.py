"""Local replays, deploy checks and the test tools, for runs with workspaces."""

import asyncio
import tempfile
from pathlib import Path

import pytest

from agentnode import Agent, Context, FileSnapshot, Retry
from agentnode.offline import commands
from coord.client.runs.files import encode_recording
from coord.client.runs.recordings import read_recording
from coord.testing import crash_everywhere, explore, replay
from coord.testing.exploring.faults import Kind
from tests.support.offline import checked, verdicts
from tests.support.workspaces import append, append_slowly, contents, world


def locate(root: Path, name: str) -> str:
    return f"found {root / name}"


def application(last="2"):
    agent = Agent(record_inputs=True)

    @agent.task(retention_ms=200_000)
    async def child(ctx: Context, files: FileSnapshot) -> FileSnapshot:
        async with ctx.workspace() as root:
            await ctx.restore_files(root, files)
            await ctx.step(append, root, "log", "c")
            return await ctx.snapshot_files(root)

    @agent.task(retention_ms=200_000, retry=Retry(1))
    async def parent(ctx: Context, name: str | None) -> str:
        async with ctx.workspace(name) as root:
            await ctx.step(append, root, "log", "1", key="first")
            found = await ctx.step(locate, root, "log")
            await ctx.restore_files(root, await ctx.call(child, await ctx.snapshot_files(root)))
            await ctx.step(append, root, "log", last)
            if await ctx.wait("go"):
                raise ValueError(found)
            return await ctx.step(str.upper, "x") + found

    return agent, parent


@pytest.fixture(autouse=True)
def temporary(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))


async def replayed(client, agent, task_id):
    return await commands._replay(agent.registry, await read_recording(client, task_id), client)


@pytest.mark.slow
@pytest.mark.parametrize("name", [None, "chat"])
async def test_a_replay_matches_and_restores_the_files(fleet, name, tmp_path, monkeypatch):
    client = fleet.cluster.client
    fleet.agent, parent = application()
    handle = await fleet.start(parent, name)
    monkeypatch.setenv("AGENTNODE_WORKSPACE_DIR", str(tmp_path / "on another machine"))

    assert await verdicts(client, fleet.agent) == {"continue": 1}
    answer = await replayed(client, fleet.agent, handle.task_id)
    assert answer.has_passed, answer.text
    assert contents(Path(answer.text.rpartition("where the journal ends: ")[2])) == {"log": "1c2"}

    answer = await replayed(client, application(last="3")[0], handle.task_id)
    (files,) = answer.json["files"]
    assert files["before"] == answer.json["difference"]["entry"] > 0
    assert contents(Path(files["path"])) == {"log": "1c"}
    changed = [one for one in answer.json["difference"]["diff"] if one[0] in "+-"]
    assert changed == ["-text: '2'", "+text: '3'"]

    await fleet.signal(handle)
    for task in await client.tasks.list():
        answer = await replayed(client, fleet.agent, task.task_id)
        assert "returns the recorded result" in answer.text, answer.text
    path = tmp_path / "run.json"
    path.write_bytes(encode_recording(await read_recording(client, handle.task_id)))
    await replay(fleet.agent, path)
    answer = await commands.replay_file(fleet.agent.registry, str(path))
    assert "not restored: an export does not contain them" in answer.text
    fleet.cluster.check_replays()

    await fleet.run(300)
    answer = await replayed(client, fleet.agent, handle.task_id)
    assert answer.has_passed
    assert "are no longer stored" in answer.text


@pytest.mark.slow
async def test_an_error_with_a_path_is_the_same_error(fleet):
    fleet.agent, parent = application()
    handle = await fleet.start(parent)
    await handle.signal("go", True)
    await fleet.run()
    answer = await replayed(fleet.cluster.client, fleet.agent, handle.task_id)
    assert "fails as the run did" in answer.text
    assert (await checked(fleet.cluster.client, fleet.agent)).is_safe


async def test_a_check_foresees_a_step_ahead_of_the_recorded_files(fleet):
    def version(first):
        async def body(ctx):
            async with ctx.workspace() as root:
                await ctx.step(append, root, "log", first)
                await ctx.step(append, root, "log", "2")
                await ctx.sleep(600_000)

        return body

    handle = await fleet.start(version("1"))
    await fleet.deploy(version("0"))
    report = await checked(fleet.cluster.client, fleet.agent, keep=True)
    assert (dict(report.counts), [*report.plans]) == ({"parked": 1}, [handle.task_id])
    await fleet.run(600)
    await fleet.parked(handle)


async def test_a_check_foresees_changes_that_cannot_be_taken_back(fleet):
    async def body(ctx):
        async with ctx.workspace() as root:
            steps = [ctx.step(append_slowly, root, "log", text, 1) for text in "ab"]
            if any(failures := await asyncio.gather(*steps, return_exceptions=True)):
                raise failures[1]

    world.outages["b"] = 1
    handle = await fleet.start(body)
    assert "runs again" in await fleet.parked(handle)
    assert await verdicts(fleet.cluster.client, fleet.agent) == {"parked": 1}
    assert "--keep" in (await replayed(fleet.cluster.client, fleet.agent, handle.task_id)).text


def explore_workers(scenario):
    return explore(scenario, seconds=120, without=set(Kind) - {Kind.CRASH, Kind.FREEZE})


@pytest.mark.slow
@pytest.mark.parametrize(
    "search", [crash_everywhere, pytest.param(explore_workers, marks=pytest.mark.long)]
)
async def test_each_worker_of_a_test_has_its_own_disk(disk, monkeypatch, search):
    monkeypatch.setattr("coord.testing.exploring.frontier._MOST_FAULTS", 1)
    agent = Agent()

    def read(root: Path) -> list[str]:
        world.ran.append(root)
        return [str(root), (root / "log").read_text()]

    @agent.task()
    async def work(ctx: Context) -> str:
        async with ctx.workspace() as root:
            await ctx.step(append, root, "log", "1")
            path, text = await ctx.step(read, root)
            await ctx.step(append, Path(path), "log", text)
            return (await ctx.step(read, root))[1]

    async def scenario(cluster):
        cluster.work(agent)
        assert await (await work.submit()).result() == "11"

    runs = await search(scenario)
    assert len(set(world.ran)) > runs > 5
    assert not list(disk.iterdir())
