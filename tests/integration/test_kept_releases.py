"""Pinned releases with real processes. Each deploy comes from a new directory, and the previous
one is deleted."""

import asyncio
import json
import os
import shutil
import signal
import subprocess
import sys
from contextlib import asynccontextmanager

import psutil
import pytest

from coord.client import Client
from tests.support.agent_processes import agent, children_of
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow]

APP = """
import asyncio, os, subprocess, sys
from pathlib import Path

from agentnode import Agent, Context

agent = Agent()
HERE = Path(__file__).parent
sys.path.insert(0, str(HERE / "lib"))
os.environ.setdefault("COORD_RELEASE_KEY", "from an environment file")
PROMPT = (HERE / "prompts" / "reply.txt").read_text()
if os.path.exists(os.environ["BROKEN"]) and PROMPT == "first":
    raise RuntimeError("the database has moved")


def draft(prompt: str) -> str:
    return prompt


async def finish(seconds: int) -> dict:
    import helper
    from shop import lazy

    await asyncio.sleep(seconds)
    try:
        import only_second as newer
    except ImportError:
        newer = None
    try:
        (HERE / "ledger.txt").write_text("paid")
    except PermissionError:
        pass
    show_key = ["sh", "-c", "echo ${COORD_RELEASE_KEY:-hidden}"]
    return {
        "lazy": lazy.NAME,
        "helper": helper.NAME,
        "prompts": sorted(os.listdir(HERE / "prompts")),
        "lost file": (HERE / "ledger.txt").exists(),
        "sees newer": newer is not None,
        "key": subprocess.check_output(show_key, text=True).strip(),
        "settings": (HERE / ".env").read_text(),
    }


@agent.task()
async def reply(ctx: Context) -> dict:
    text = await ctx.step(draft, PROMPT)
    seconds = await ctx.wait("go")
    return {"text": text, **await ctx.step(finish, seconds)}


if PROMPT == "first":
    agent.schedule("0 3 * * *", name="nightly")(reply)


async def main() -> None:
    async with agent.serve(pin_releases=True) as client:
        if PROMPT == "first":
            task = await reply.submit()
            while not (await client.tasks.get(task.task_id)).waits_for:
                await asyncio.sleep(0.05)
            print(task.task_id)
        else:
            await reply.handle(sys.argv[1]).signal("go", 0)
            print((await reply.handle(sys.argv[1]).result())["lazy"])


if __name__ == "__main__":
    asyncio.run(main())
"""
KEY = "a key for tests only"


def write_app(base, name):
    for old in base.glob("deploy-*"):
        shutil.rmtree(old)
    files = {
        "app.py": APP,
        "prompts/reply.txt": name,
        "shop/__init__.py": "",
        "shop/lazy.py": f"NAME = {name!r}",
        "lib/helper.py": f"NAME = {name!r}",
        f"prompts/{name}.txt": "",
        ".env": f"of {name}",
        f"only_{name}.py": "",
    }
    for path, text in files.items():
        (file := base / f"deploy-{name}" / path).parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    return base / f"deploy-{name}"


def environment(base, **more):
    (base / "tmp").mkdir(exist_ok=True)
    own = {"COORD_RELEASE_KEY": KEY, "BROKEN": str(base / "broken"), "TMPDIR": str(base / "tmp")}
    return {**os.environ, **own, **more}


@pytest.fixture
async def client():
    async with local_node() as node, Client(node.address) as opened:
        yield opened


@asynccontextmanager
async def deployed(client, base, name, *options):
    env = environment(base, COORD_ENDPOINTS=",".join(client.endpoints))
    folder = write_app(base, name)
    async with agent(folder, "run", "app.py", "--pin-releases", *options, env=env) as worker:
        yield worker


async def reaches(client, task_id, condition):
    async with asyncio.timeout(60):
        while not condition(task := await client.tasks.get(task_id)):  # noqa: ASYNC110
            await asyncio.sleep(0.05)
    return task


async def waiting_runs(client, base, count):
    async with deployed(client, base, "first"):
        tasks = [await client.tasks.submit("default", b"", type="reply") for _ in range(count)]
        for one in tasks:
            await reaches(client, one.task_id, lambda task: task.waits_for)
    return [one.task_id for one in tasks]


def release_processes(worker):
    found = children_of(worker.process.pid)
    return [one for one in found if "agentnode.releases.main" in one.cmdline()]


async def test_a_run_continues_on_source_that_is_on_no_disk(client, tmp_path):
    broken, done, slow = await waiting_runs(client, tmp_path, 3)
    await client.schedules.delete("nightly")

    (tmp_path / "broken").touch()
    async with deployed(client, tmp_path, "second"):
        await client.tasks.signal(broken, "go", b"0")
        task = await reaches(client, broken, lambda task: task.parked)
        assert "RuntimeError: the database has moved (at app.py:" in task.parked
    assert not unpacked(tmp_path)

    (tmp_path / "broken").unlink()
    async with deployed(client, tmp_path, "second") as worker:
        await client.tasks.signal(done, "go", b"0")
        for one in done, broken:
            task = await reaches(client, one, lambda task: task.finished)
            assert json.loads(task.result) == {
                "text": "first",
                "lazy": "first",
                "helper": "first",
                "prompts": ["first.txt", "reply.txt"],
                "lost file": False,
                "sees newer": False,
                "key": "hidden",
                "settings": "of second",
            }
        assert not await client.schedules.list()

        await client.tasks.signal(slow, "go", b"600")
        await reaches(client, slow, lambda task: task.worker)
        [process] = release_processes(worker)
        assert "COORD_RELEASE_KEY" not in process.environ()
        worker.signal(signal.SIGKILL)
        await eventually(lambda: has_exited(process))
    assert unpacked(tmp_path)
    await client.tasks.cancel(slow)
    async with deployed(client, tmp_path, "second"):
        await eventually(lambda: not unpacked(tmp_path), timeout_s=60)


def unpacked(base):
    return list(base.glob("tmp/*/*"))


def has_exited(process):
    try:
        return process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


@pytest.mark.long
@pytest.mark.timeout(300)
async def test_a_frozen_release_is_replaced(client, tmp_path):
    [task_id] = await waiting_runs(client, tmp_path, 1)
    async with deployed(client, tmp_path, "second", "--lease-ttl-ms", "5000") as worker:
        await client.tasks.signal(task_id, "go", b"3")
        await eventually(lambda: "release started" in worker.log, timeout_s=60)
        release_processes(worker)[0].suspend()
        [task] = await client.tasks.wait([task_id], timeout_ms=200_000)
    assert json.loads(task.result)["lazy"] == "first"


@pytest.mark.long
async def test_several_worker_processes_each_get_the_key(client, tmp_path):
    [task_id] = await waiting_runs(client, tmp_path, 1)
    async with deployed(client, tmp_path, "second", "--processes", "2"):
        await client.tasks.signal(task_id, "go", b"0")
        task = await reaches(client, task_id, lambda task: task.finished)
    assert json.loads(task.result).items() >= {("lazy", "first"), ("key", "hidden")}


def test_a_script_that_serves_on_the_embedded_store(tmp_path):
    env = environment(tmp_path, COORD_DIR=str(tmp_path / "store"), COORD_ENDPOINTS="")

    def script(name, *arguments):
        command, folder = [sys.executable, "app.py", *arguments], write_app(tmp_path, name)
        return subprocess.check_output(command, cwd=folder, env=env, text=True, timeout=60).strip()

    assert script("second", script("first")) == "first"


PATHS_APP = """
import subprocess, sys
from pathlib import Path

from agentnode import Agent, Context

agent = Agent()
HERE = Path(__file__).parent


def read(path) -> str:
    return Path(path).read_text()


def output(command) -> str:
    return subprocess.check_output(command, shell=isinstance(command, str), text=True)


@agent.task()
async def reply(ctx: Context) -> list[str]:
    found = []
    for signal in "first", "second":
        found.append(await ctx.step(read, HERE / "link.txt"))
        found.append(await ctx.step(output, f"cat {HERE}/prompts/reply.txt"))
        found.append((await ctx.exec(["cat", f"{HERE}/prompts/reply.txt"])).stdout)
        path = await ctx.step(str, HERE / "prompts/reply.txt")
        await ctx.wait(signal)
        found.append(await ctx.step(read, path))
    await ctx.step(output, [sys.executable, "-m", "shop.lazy"])
    return found
"""


async def test_a_pinned_run_passes_the_paths_of_its_files_to_steps(client, tmp_path):
    def deploy(name):
        folder = write_app(tmp_path / "josé", name)
        (folder / "app.py").write_text(PATHS_APP)
        (folder / "link.txt").symlink_to("prompts/reply.txt")
        env = environment(tmp_path, COORD_ENDPOINTS=",".join(client.endpoints))
        return agent(folder, "run", "app.py", "--pin-releases", env=env)

    task_id = (await client.tasks.submit("default", b"", type="reply")).task_id
    for name in "first", "second", "third":
        async with deploy(name) as worker:
            task = await reaches(client, task_id, lambda t: t.waits_for or t.parked or t.finished)
        assert not task.parked
        if task.waits_for:
            await client.tasks.signal(task_id, name)
    assert json.loads(task.result) == ["first"] * 8
    assert "reads the current deploy's file" in worker.log
    assert "shop/lazy.py" in worker.log


MOVED_APP = """
import os
from pathlib import Path

from agentnode import Agent, Context

agent = Agent()
HERE = Path(__file__).parent


def read(path) -> str:
    (HERE / "out").mkdir(exist_ok=True)
    (HERE / "out" / "app.py").touch()
    os.open("app.py", os.O_RDONLY, dir_fd=os.open(HERE / "out", os.O_RDONLY))
    return Path(path).read_text()


@agent.task()
async def reply(ctx: Context) -> list[str]:
    before = await ctx.exec(["cat", f"{HERE}/prompts/reply.txt"], cwd=HERE)
    await ctx.wait("go")
    after = await ctx.step(read, HERE / "prompts/reply.txt")
    await ctx.wait("end")
    return [before.stdout, after]


@agent.task()
def threaded(ctx) -> list[str]:
    before = ctx.step(read, f"{HERE}/prompts/reply.txt")
    ctx.wait("go")
    after = ctx.step(read, HERE / "prompts/reply.txt")
    ctx.wait("end")
    return [before, after]
"""


@pytest.mark.timeout(300)
async def test_a_run_with_paths_moves_to_a_release_in_another_folder(client, tmp_path):
    env = environment(tmp_path, COORD_ENDPOINTS=",".join(client.endpoints))

    def deploy(name):
        folder = write_app(tmp_path, name)
        (folder / "app.py").write_text(f"{MOVED_APP}# {name}")
        (folder / ".coordignore").write_text("out/")
        return agent(folder, "run", "app.py", "--pin-releases", env=env)

    async def advance(task_id, signal=""):
        if signal:
            await client.tasks.signal(task_id, signal)
        task = await reaches(client, task_id, lambda t: t.waits_for or t.parked or t.finished)
        assert not task.parked
        return task

    kinds = "reply", "reply", "threaded"
    ids = [(await client.tasks.submit("default", b"", type=one)).task_id for one in kinds]
    async with deploy("first"):
        [old] = {(await advance(one)).release for one in ids}
    async with deploy("second") as worker:
        folder = tmp_path / "deploy-second"
        command = [sys.executable, "-m", "agentnode", "check", "app.py", "--move-from", old]
        said = await asyncio.to_thread(subprocess.check_output, command, cwd=folder, env=env)
        assert f"Fitting this code: 3 of 3 runs of {old}.".encode() in said
        assert b"would stay" not in said
        await advance(ids[0], "go")
        [new] = [one.name for one in await client.deployments.releases() if one.name != old]
        for one in ids[1:]:
            await client.deployments.move(old, new, task_id=one)
            await advance(one, "go")
    assert "differs from its own copy" not in worker.log
    async with deploy("third"):
        results = [json.loads((await advance(one, "end")).result) for one in ids]
    assert results == [["first", "first"], ["first", "second"], ["first", "second"]]


DEFAULTS_APP = """
import os

from agentnode import Agent, Context

agent = Agent()
os.environ.setdefault("EMBEDDER", "NAME")
os.environ["TAGS"] += ",NAME"
REGION = os.environ.pop("REGION")


@agent.task()
async def reply(ctx: Context) -> list[str]:
    await ctx.wait("go")
    return [os.environ["EMBEDDER"], os.environ["TAGS"], REGION]
"""


@pytest.mark.parametrize("processes", ["1", pytest.param("2", marks=pytest.mark.long)])
async def test_a_release_does_not_inherit_the_variables_of_newer_code(client, tmp_path, processes):
    def deploy(name, region, *options):
        (folder := tmp_path / name).mkdir()
        (folder / "app.py").write_text(DEFAULTS_APP.replace("NAME", name))
        nodes = ",".join(client.endpoints)
        env = environment(tmp_path, COORD_ENDPOINTS=nodes, TAGS="shop", REGION=region)
        return agent(folder, "run", "app.py", "--pin-releases", *options, env=env)

    task_id = (await client.tasks.submit("default", b"", type="reply")).task_id
    async with deploy("small", "east"):
        await reaches(client, task_id, lambda task: task.waits_for)
    async with deploy("large", "west", "--processes", processes):
        await client.tasks.signal(task_id, "go")
        task = await reaches(client, task_id, lambda task: task.finished or task.parked)
    assert not task.parked
    assert json.loads(task.result) == ["small", "shop,small", "west"]
