"""Pinned runs get the latest libraries and settings, and `agentnode check` predicts the result."""

import asyncio
import json
import os
import subprocess
import sys
from contextlib import AsyncExitStack, suppress

import psutil
import pytest

from coord.client import Client
from tests.integration.test_kept_releases import KEY, reaches
from tests.support.agent_processes import agent
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.timeout(300)]

APP = """
import os
import time
import provider
from agentnode import Agent, Context
from coord.client.sync import Client

agent = Agent()
print("loading", flush=True)
version = provider.VERSION
assert version != 3, "unknown option"
if version == 4:
    os._exit(7) if os.fork() else time.sleep(600)
if version == 5:
    Client().kv.put("imported", b"")
if version == 6:
    os.symlink(str(os.getpid()), "../importing")
    while os.path.islink("../importing"):
        time.sleep(0.05)


@agent.task()
async def dumped(ctx: Context) -> None:
    await ctx.step(str, [provider.Usage(tokens=5).model_dump(), os.getenv("TOKENS")])
    await ctx.wait("go")


@agent.task()
async def whole(ctx: Context) -> None:
    await ctx.step(str, [provider.Usage(tokens=5), __file__])
    await ctx.wait("go")
"""
EDITED = APP.replace("provider.VERSION", "0").replace("tokens=5", "tokens=6")
EDITED = EDITED.replace("async def ", "async def renamed_")
PROVIDER = "import pydantic\nclass Usage(pydantic.BaseModel):\n    tokens: int\n"
ADDED_FIELD = "    cached: int | None = None\n"


def deploy(client, base, version, app=APP):
    """Return the folder and the environment of a deploy with a version of the library."""
    about = f"Metadata-Version: 2.1\nName: provider\nVersion: {version}\n"
    added = ADDED_FIELD if version > 1 else ""
    files = {
        "app/app.py": app,
        "site-packages/provider.py": f"VERSION = {version}\n{PROVIDER}{added}",
        f"site-packages/provider-{version}.dist-info/METADATA": about,
        f"site-packages/provider-{version}.dist-info/RECORD": "provider.py,,\n",
    }
    for name, text in files.items():
        (base / name).parent.mkdir(parents=True, exist_ok=True)
        (base / name).write_text(text)
    own = {"COORD_RELEASE_KEY": KEY, "COORD_ENDPOINTS": ",".join(client.endpoints)}
    return base / "app", {**os.environ, **own, "PYTHONPATH": str(base / "site-packages")}


async def check(folder, env, *options):
    command = [sys.executable, "-m", "agentnode", "check", "app.py", *options]
    return await asyncio.to_thread(
        subprocess.run, command, cwd=folder, env=env, stdout=subprocess.PIPE, text=True
    )


@pytest.fixture
async def waiting(tmp_path):
    """A function that stops the cluster, a client, and two runs that wait on version 1."""
    async with AsyncExitStack() as running:
        node = await running.enter_async_context(local_node())
        client = await running.enter_async_context(Client(node.address))
        folder, env = deploy(client, tmp_path / "old", 1)
        kinds = "dumped", "whole"
        ids = [(await client.tasks.submit("default", b"", type=one)).task_id for one in kinds]
        async with agent(folder, "run", "app.py", "--pin-releases", env=env):
            for one in ids:
                await reaches(client, one, lambda task: task.waits_for)
        yield running.aclose, client, ids


@pytest.mark.parametrize(
    ("app", "other"), [(APP, "continue"), (EDITED, "behind")], ids=["same", "edited"]
)
async def test_check_finds_and_keeps_the_runs_that_an_upgrade_would_park(
    tmp_path, waiting, app, other
):
    _, client, ids = waiting
    folder, env = deploy(client, tmp_path / "new", 2, app)
    upgraded = await check(folder, env, "--output=json")
    report = json.loads(upgraded.stdout)
    (cause,) = [one for one in report["causes"] if one["verdict"] == "parked"]
    assert (upgraded.returncode, cause["task_ids"], report[other]) == (1, ids[:1], 1)

    assert (await check(folder, env, "--keep", "--yes")).returncode == 0
    async with agent(folder, "run", "app.py", "--pin-releases", env=env):
        for one in ids:
            await client.tasks.signal(one, "go")
            task = await reaches(client, one, lambda task: task.finished or task.parked)
            assert (task.parked, task.result) == ("", b"null")


async def test_check_replays_pinned_runs_with_the_new_settings(tmp_path, waiting):
    _, client, ids = waiting
    folder, env = deploy(client, tmp_path / "new", 1, EDITED)
    done = await check(folder, {**env, "TOKENS": "7"}, "--output=json")
    report = json.loads(done.stdout)
    (cause,) = [one for one in report["causes"] if one["verdict"] == "parked"]
    assert (done.returncode, cause["task_ids"], report["behind"]) == (1, ids[:1], 1)


async def test_check_says_why_it_has_not_replayed_a_release(tmp_path, waiting):
    _, client, _ = waiting
    edited = await check(*deploy(client, tmp_path / "edited", 1, EDITED))
    assert "2 would stay on an earlier release" in edited.stdout
    assert "To see a difference" not in edited.stdout

    folder, env = deploy(client, tmp_path / "skipped", 1, EDITED)
    skipped = await check(folder, {**env, "COORD_RELEASE_KEY": ""}, "--strict")
    assert skipped.returncode == 1
    assert "Checked 0 of 2 runs in default.\n2 skipped\n" in skipped.stdout

    folder, env = deploy(client, tmp_path / "keyless", 2, EDITED)
    keyless = await check(folder, {**env, "COORD_RELEASE_KEY": ""}, "--output=json")
    assert json.loads(keyless.stdout)["undecided"] == 2
    assert "provider 1 is now 2" in keyless.stdout

    for version, problem in (3, "unknown option"), (4, "code 7"), (5, "write"):
        adapted = await check(*deploy(client, tmp_path / str(version), version, EDITED))
        assert adapted.returncode == 1
        assert "2 would be parked" in adapted.stdout
        assert problem in adapted.stdout
    assert await client.kv.get("imported") is None


async def test_a_release_checks_the_runs_that_do_not_fit_new_code(tmp_path, waiting):
    _, client, ids = waiting
    options = "--move-from", (await client.tasks.get(ids[0])).release, "--output=json"
    edited = APP.replace("provider.VERSION", "0").replace("tokens=5", "tokens=6")
    for version, parked in (2, 1), (3, 2):  # the release cannot import version 3
        done = await check(*deploy(client, tmp_path / str(version), version, edited), *options)
        report = json.loads(done.stdout)
        assert (done.returncode, report["parked"]) == (1, parked), report["causes"]
        assert report.get("behind", 0) == 2 - parked


@pytest.mark.parametrize("lost", ["check", "cluster"])
async def test_an_interrupted_check_gives_no_verdict_and_leaves_no_process(tmp_path, waiting, lost):
    stop_cluster, client, _ = waiting
    folder, env = deploy(client, tmp_path / "new", 6, EDITED)
    importing = folder.parent / "importing"
    checking = asyncio.create_task(check(folder, env))
    await eventually(importing.is_symlink, 60)
    release = psutil.Process(int(importing.readlink().name))
    if lost == "check":
        release.parent().kill()
    else:
        await stop_cluster()
        importing.unlink()
    done = await checking
    assert (done.returncode, done.stdout) == (-9 if lost == "check" else 3, "loading\n")
    with suppress(psutil.NoSuchProcess):
        await eventually(lambda: release.status() == psutil.STATUS_ZOMBIE, 30)


async def test_a_child_that_its_parents_release_lacks_is_checked_with_the_new_code(tmp_path):
    call = 'ctx.call(TaskSpec("default", type="renamed_whole"))'
    parent = "from coord.client import TaskSpec" + APP.replace('ctx.wait("go")', call)
    async with local_node() as node, Client(node.address) as client:
        folder, env = deploy(client, tmp_path / "old", 1, parent)
        task = await client.tasks.submit("default", b"", type="whole")
        async with agent(folder, "run", "app.py", "--pin-releases", env=env):
            await reaches(client, task.task_id, lambda task: task.waits_for)
        done = await check(*deploy(client, tmp_path / "new", 2, EDITED), "--output=json")
        report = json.loads(done.stdout)
        assert (done.returncode, report["behind"], report["continue"]) == (0, 1, 1)
