"""The files of workspaces on a real node's disk, and in its backups."""

from hashlib import sha256
from pathlib import Path
from random import Random

import pytest

from agentnode import Agent, Context, key
from agentnode.sdk.connections import provided
from coord.client import Client, TaskState
from coord.client.erasure.eraser import Eraser
from coord.client.erasure.planning import Selection
from coord.node.recovery.backups import restore_file
from coord.node.recovery.seed import Target
from tests.compat.in_flight import until, working
from tests.support.backups import real_nodes
from tests.support.people import files_with
from tests.support.workspaces import disk  # noqa: F401

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.usefixtures("disk")]

agent = Agent()


def write(root: Path, user: str) -> None:
    """Only the files have these texts. Noise keeps them from being compressed."""
    noise = Random(user).randbytes
    (root / f"{user}-name").write_bytes(noise(100_000) + f"{user}-text".encode() + noise(300_000))


def digests(root: Path) -> list[str]:
    return [sha256(one.read_bytes()).hexdigest() for one in root.iterdir()]


@agent.task(labels={"user": key("user")})
async def edit(ctx: Context, user: str) -> bool:
    async with ctx.workspace(user) as named:
        await ctx.step(write, named, user)
    async with ctx.workspace() as own:
        await ctx.step(write, own, user)
        before = await ctx.step(digests, own)
        await ctx.wait("go")
        async with ctx.workspace(user) as named:
            return [await ctx.step(digests, one) for one in (own, named)] == [before] * 2


async def waiting(client, user: str) -> str:
    with provided(lambda: client):
        handle = await edit.submit(user)

    async def is_waiting() -> bool:
        return (await client.tasks.get(handle.task_id)).state is TaskState.SUSPENDED

    async with working(client, agent):
        await until(is_waiting)
    return handle.task_id


async def test_erasure_leaves_no_byte_of_the_files(tmp_path):
    def found(user: str) -> list[bool]:
        return [bool(files_with(tmp_path / "n1", f"{user}-{part}")) for part in ("name", "text")]

    async with real_nodes(tmp_path, 1) as nodes, Client(nodes.endpoints) as client:
        for user in "annika", "bobby":
            await waiting(client, user)
        assert found("annika") == [True, True]
        eraser = Eraser(client._core, Selection({"user": "annika"}))
        await eraser.wait(await eraser.erase(0))
        assert (found("annika"), found("bobby")) == ([False, False], [True, True])


async def test_a_restored_backup_has_the_files_of_a_waiting_run(tmp_path):
    async with real_nodes(tmp_path / "old", 1) as nodes, Client(nodes.endpoints) as client:
        task_id = await waiting(client, "annika")
        await client.backups.create(tmp_path / "backups")
    (file,) = (tmp_path / "backups").glob("*.backup")
    restore_file(file, None, Target(tmp_path / "new" / "n1", "coord", "n1", False))
    async with real_nodes(tmp_path / "new", 1) as nodes, Client(nodes.endpoints) as client:
        await client.cluster.resume()
        await client.tasks.signal(task_id, "go")
        async with working(client, agent):
            (task,) = await client.tasks.wait([task_id])
    assert (task.state, task.result) == (TaskState.COMPLETED, b"true")
