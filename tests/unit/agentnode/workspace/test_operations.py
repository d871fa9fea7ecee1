"""Quotas, access rules, retention and erasure cover the files of a workspace."""

import asyncio
import json
from pathlib import Path
from random import Random

import pytest

from agentnode import Context, FileSnapshot, key
from coord.cli.exits import CommandError
from coord.client import Client
from coord.testing.cluster import _WORKER
from tests.compat.in_flight import working
from tests.support.blobs import assert_no_blobs, checked_state
from tests.support.deployments import checked_cluster
from tests.support.pages import Shell
from tests.support.workspaces import Fleet, append, contents
from tests.unit.testing.test_erase import erase


@pytest.fixture
def fleet(cluster, disk):
    return Fleet(cluster)


@pytest.fixture
async def secured(disk):
    async with checked_cluster(roles=["worker"]) as cluster:
        yield Fleet(cluster)


async def allow(fleet, *rules):
    await fleet.cluster.client.auth.put_role("narrow", rules)
    await fleet.cluster.client.auth.put_user(_WORKER, ["narrow"])


async def run(task, *arguments):
    return await (await task.submit(*arguments)).result()


def write_noise(root: Path, name: str, size: int) -> None:
    (root / name).write_bytes(Random(name).randbytes(size))


def names(root: Path) -> list[str]:
    return sorted(one.name for one in root.iterdir())


def turns(fleet):
    @fleet.agent.task(labels={"user": key("user")})
    async def turn(ctx: Context, user: str, name: str, text: str):
        async with ctx.workspace(name) as root:
            if text:
                await ctx.step(append, root, "notes", text)
            return await ctx.step(contents, root)

    fleet.workers = fleet.cluster.work(fleet.agent)
    return turn


def fixes(fleet, **options):
    @fleet.agent.task(**options)
    async def fix(ctx: Context, files: FileSnapshot, text: str) -> FileSnapshot:
        async with ctx.workspace() as root:
            await ctx.restore_files(root, files)
            await ctx.step(append, root, "code", text)
            await ctx.sleep(5_000)
            return await ctx.snapshot_files(root)

    return fix


async def first_version(ctx: Context) -> FileSnapshot:
    async with ctx.workspace() as root:
        await ctx.step(append, root, "code", "bug")
        return await ctx.snapshot_files(root)


async def read(ctx: Context, files: FileSnapshot):
    async with ctx.workspace() as root:
        await ctx.restore_files(root, files)
        return await ctx.step(contents, root)


# ---- access rules


@pytest.mark.slow
async def test_work_on_a_queue_covers_files_of_parents_and_children(secured):
    fix, admin = fixes(secured, queue="fixes"), secured.cluster.client

    @secured.agent.task(queue="main")
    async def parent(ctx: Context):
        files = await first_version(ctx)
        for text in "12":  # the second child gets the files of its sibling
            files = await ctx.call(fix.options(hedge_after_ms=1_000), files, text)
            await read(ctx, files)
        return await read(ctx, files)

    await allow(secured, "work queue:main", "read,submit queue:fixes")
    await admin.auth.put_role("fixer", ["work queue:fixes"])
    await admin.auth.put_user("fixer", ["fixer"])
    secured.cluster.work(secured.agent, queues=["main"])
    async with Client(token=(await admin.auth.create_token("fixer")).text) as client:
        only_fixes = Fleet(secured.cluster)
        fixes(only_fixes, queue="fixes")
        async with working(client, only_fixes.agent):
            handle = await parent.submit()
            await secured.run()
    assert await secured.result(handle) == {"code": "bug12"}


@pytest.mark.slow
async def test_files_of_another_queue_need_a_workflow_or_a_permission(secured):
    write = secured.agent.task(queue="private")(first_version)
    take = secured.agent.task(queue="public")(read)

    @secured.agent.workflow()
    def both():
        return take.node(write.node())

    async with secured.cluster.work(secured.agent, queues=["private"]):
        files, flow = await run(write), await both.start()
        await secured.run(1)
    await allow(secured, "work queue:public", "read workflow:both")
    secured.workers = secured.cluster.work(secured.agent, queues=["public"])
    assert await flow.result() == {"code": "bug"}
    assert "may not read" in await secured.error(await secured.start(take, files))
    await allow(secured, "work queue:public", "read queue:private")
    assert await secured.result(await secured.start(take, files)) == {"code": "bug"}


@pytest.mark.slow
@pytest.mark.parametrize("granted", [[], ["write lock:*"], ["write lock:*", "read key:*"]])
async def test_a_refusal_names_the_permissions_of_a_named_workspace(secured, granted):
    needed = ["read,write key:workspaces/chat%2F7/*", "write lock:workspaces/chat/7"]
    await allow(secured, "work queue:default", *granted)
    handle = await turns(secured).submit("ann", "chat/7", "a")
    await secured.run()
    assert "'{}' and '{}'".format(*needed) in await secured.error(handle)
    await allow(secured, "work queue:default", *needed)
    await secured.tasks.retry(handle.task_id)
    await secured.run()
    assert await secured.result(handle) == {"notes": "a"}


async def test_a_namespace_has_its_own_named_workspaces(secured):
    turn, admin = turns(secured), secured.cluster.client
    await run(turn, "ann", "chat", "default")
    await admin.auth.put_user("team", ["worker@team"])
    token = (await admin.auth.create_token("team")).text
    async with (
        Client(token=token, namespace="team") as worker,
        Client(namespace="team") as client,
        working(worker, secured.agent),
    ):
        payload = json.dumps({"user": "ann", "name": "chat", "text": "team"}).encode()
        handle = await client.tasks.submit("default", payload, type="turn")
        await secured.run()
        assert json.loads((await client.tasks.get(handle.task_id)).result) == {"notes": "team"}
        assert await client.blobs.list("team/workspaces/chat/")


# ---- quotas and retention


async def test_a_namespace_quota_stops_a_run_and_keeps_its_files(fleet):
    async def body(ctx):
        async with ctx.workspace() as root:
            for name in "ab":
                await ctx.step(write_noise, root, name, 60_000)
            return await ctx.step(names, root)

    quotas = fleet.cluster.client.cluster
    await quotas.set_namespace_quota("", limit_bytes=100_000)
    handle = await fleet.start(body)
    assert "would exceed its quota" in await fleet.error(handle)
    assert 60_000 < checked_state(fleet.cluster).task_tables.blobs.size < 70_000
    await quotas.set_namespace_quota("", limit_bytes=200_000)
    await fleet.tasks.retry(handle.task_id)
    await fleet.run()
    assert await fleet.result(handle) == ["a", "b"]


async def test_shared_files_count_once_and_leave_with_their_last_task(fleet):
    fix = fixes(fleet)

    @fleet.agent.task()
    async def parent(ctx: Context, _: None):
        async with ctx.workspace() as root:
            await ctx.step(write_noise, root, "data", 60_000)
            files = await ctx.snapshot_files(root)
            await asyncio.gather(*[ctx.call(fix, files, text) for text in "123"])

    await fleet.cluster.client.cluster.set_namespace_quota("", limit_bytes=120_000)
    await fleet.result(await fleet.start(parent))
    owned = await fleet.cluster.client.blobs.list(owned=True)
    assert len({one.task_id for one in owned if one.role == "files" and one.size > 50_000}) == 4
    await fleet.run(7_200)
    assert_no_blobs(fleet.cluster)


# ---- erasure


async def stored(fleet) -> set[str]:
    client = fleet.cluster.client
    keys = [one.key.decode() for one in await client.kv.get_prefix("workspaces/")]
    blobs = [one.name for one in await client.blobs.list("workspaces/")]
    assert {one.split("/")[1] for one in keys} == {one.split("/")[1] for one in blobs}
    return {one.split("/")[1] for one in keys}


@pytest.mark.slow
@pytest.mark.parametrize("seconds", [1, 7_200], ids=["kept", "purged"])
async def test_a_named_workspace_is_erased_with_its_only_writers(fleet, seconds):
    turn = turns(fleet)
    for user, name, text in [
        ("annika", "a/1", "hers"),
        ("annika", "a/1", "again"),
        ("bobby", "a/1", ""),  # reading does not make a writer
        ("bobby", "a", "his"),
        ("annika", "a", ""),
    ]:
        await run(turn, user, name, text)
    await fleet.run(seconds)
    assert (await erase(fleet.cluster))["threads_left"] == []
    assert await stored(fleet) == {"a"}
    assert await run(turn, "bobby", "a/1", "") == {}
    assert await run(turn, "bobby", "a", "") == {"notes": "his"}


@pytest.mark.slow
@pytest.mark.parametrize("loses_record", [False, True])
async def test_a_shared_workspace_is_reported_and_an_operator_deletes_it(fleet, loses_record):
    turn, shell = turns(fleet), Shell(fleet.cluster.client.endpoints)
    await run(turn, "bobby", "team", "his")
    if loses_record:
        await fleet.cluster.client.kv.delete("workspaces/team/writers")
    await run(turn, "annika", "team", "hers")
    with pytest.raises(CommandError, match="add --prefix workspaces/team/ to erase"):
        await erase(fleet.cluster)
    assert "workspaces/team/000-" in await shell.run("coord blob list workspaces/")
    await erase(fleet.cluster, "--prefix workspaces/team/")
    assert await stored(fleet) == set()
    await fleet.run(7_200)
    assert_no_blobs(fleet.cluster)
