"""Dependencies that are stored, and those that `setup` rebuilds."""

import asyncio
import platform
from pathlib import Path

import anyio
import pytest

from agentnode import Retry
from tests.support.workspaces import append, contents, shell, world


def commands(*lines, name=None, **options):
    """Return a handler that runs shell commands. None among them is a wait."""

    async def body(ctx):
        async with ctx.workspace(name, **options) as root:
            for line in lines:
                await (ctx.wait("go") if line is None else ctx.step(shell, root, line))
            return await ctx.step(contents, root)

    return body


@pytest.mark.parametrize("ignore", [..., [..., "dist/"]])
async def test_dependencies_are_stored_without_a_setup(fleet, ignore):
    folders = ".venv", "ui/node_modules/uuid/dist", "shop.egg-info"
    lines = [f"mkdir -p {one}; touch {one}/a" for one in (*folders, ".venv/__pycache__")]
    await fleet.signal(handle := await fleet.start(commands(*lines, None, ignore=ignore)))
    assert await fleet.result(handle) == {f"{one}/a": "" for one in folders}


NPM = "mkdir node_modules; touch node_modules/.package-lock.json"


@pytest.mark.slow
@pytest.mark.parametrize("keeps", [False, True])
async def test_stored_dependencies_wait_for_their_platform(fleet, monkeypatch, keeps):
    handle = await fleet.start(body := commands(NPM, None, "true", None))
    needed = platform.machine()
    monkeypatch.setattr(platform, "machine", lambda: "vax")
    await fleet.signal(handle)
    assert needed in await fleet.parked(handle)
    if keeps:
        await fleet.tasks.resolve(handle.task_id, keep=True)
    else:
        monkeypatch.setattr(platform, "machine", lambda: needed)
        await fleet.deploy(body)
    await fleet.run()
    await fleet.signal(handle)
    assert list(await fleet.result(handle)) == ["node_modules/.package-lock.json"]


async def test_a_later_setup_leaves_stored_dependencies_whole(fleet):
    later = fleet.task(commands("touch node_modules/b", None, name="a", setup=str), "later")
    await fleet.start(commands(NPM, name="a"))
    await fleet.signal(handle := await fleet.start(later))
    assert "node_modules/b" in await fleet.result(handle)


async def test_an_emptied_environment_needs_no_interpreter(fleet):
    line = "mkdir -p .venv/bin; touch .venv/pyvenv.cfg .venv/bin/python"
    await fleet.signal(handle := await fleet.start(commands(line, "rm -r .venv/*", None)))
    assert await fleet.result(handle) == {}


@pytest.mark.parametrize("is_upgraded", [False, True])
async def test_a_later_run_needs_the_interpreter_of_its_environment(fleet, tmp_path, is_upgraded):
    (python := tmp_path / "python").touch()
    line = f"mkdir -p .venv/bin; touch .venv/pyvenv.cfg; ln -sf {python} .venv/bin"
    await fleet.result(await fleet.start(task := fleet.task(commands(line, name="chat"))))
    python.rename(tmp_path / "python3.99")
    if is_upgraded:
        python.symlink_to("python3.99")
    assert "the Python that its pyvenv.cfg names" in await fleet.parked(await fleet.start(task))


async def test_setup_adds_files_but_changes_none(fleet):
    def setup(root):
        shell(root, "echo new > lock; rm a b; mkdir b; touch b/c; printf 1 >> version")

    body = commands("printf old > lock; touch a b", None, "true", None, setup=setup)
    await fleet.signal(handle := await fleet.start(body))
    await fleet.signal(handle)
    assert await fleet.result(handle) == {"a": "", "b": "", "lock": "old", "version": "1"}


INSTALL = "cmp manifest lock && mkdir -p node_modules && cd node_modules && touch $(cat ../lock)"
ADD = "echo {} >> manifest; cp manifest lock; " + INSTALL
HALF_EDITED = [ADD.format("a"), ADD.format("b"), "echo c >> manifest", "mkdir node_modules/.cache"]
LEFT = {"manifest": "a\nb\nc\n", "lock": "a\nb\n", "node_modules/a": "", "node_modules/b": ""}


def install(root: Path) -> None:
    world.outages["registry"] -= 1
    shell(root, "false" if world.outages["registry"] >= 0 else INSTALL)


@pytest.mark.slow
@pytest.mark.parametrize("outages", [0, 4])
async def test_setup_survives_a_half_edited_manifest(fleet, outages):
    world.outages["registry"] = outages
    handle = await fleet.start(commands(*HALF_EDITED, None, "true", None, setup=install))
    await fleet.signal(handle)
    await fleet.signal(handle)
    assert await fleet.result(handle) == LEFT


@pytest.mark.slow
async def test_later_runs_survive_it_too(fleet):
    later = fleet.task(commands(name="chat", setup=install), "later")
    await fleet.start(commands(*HALF_EDITED, name="chat", setup=install))
    for _ in range(2):
        assert await fleet.result(await fleet.start(later)) == LEFT


async def test_one_failure_of_setup_does_not_build_older_files(fleet):
    def setup(root):
        install(root)
        shell(root, "cp source node_modules/.out; printf new > server.pid")

    world.outages["registry"] = 1
    lines = "touch source server.pid", ADD.format("a"), "printf fixed > source", None
    await fleet.signal(handle := await fleet.start(commands(*lines, setup=setup)))
    found = await fleet.result(handle)
    assert (found["node_modules/.out"], found["server.pid"]) == ("fixed", "new")


async def with_timeout(work):
    async with asyncio.timeout(30):
        return await work


async def with_deadline(work):
    with anyio.fail_after(30):
        return await work


@pytest.mark.slow
@pytest.mark.parametrize("limit", [with_timeout, with_deadline, lambda w: asyncio.wait_for(w, 30)])
@pytest.mark.parametrize("step_s", [29, 31])
async def test_a_timeout_counts_the_step_but_not_the_restore(fleet, limit, step_s):
    async def both(ctx):
        await asyncio.gather(*[ctx.step(asyncio.sleep, step_s, one) for one in "ab"])

    async def body(ctx):
        async with ctx.workspace(setup=lambda root: asyncio.sleep(45)) as root:
            await ctx.step(append, root, "a", "1")
            await ctx.sleep(5_000)
            try:
                result = await limit(both(ctx))
            except TimeoutError:
                result = "late"
            await ctx.sleep(5_000)
            return result

    handle = await fleet.start(body, seconds=200)
    assert await fleet.result(handle) == ("late" if step_s > 30 else None)


def ask() -> None:
    world.outages["model"] -= 1
    if world.outages["model"] >= 0:
        raise ConnectionError


@pytest.mark.slow
@pytest.mark.parametrize(
    ("backoff_s", "timeout_s", "restores"), [(60, 0, 0), (100, 0, 2), (60, 90, 2)]
)
async def test_a_short_backoff_keeps_the_directory(fleet, backoff_s, timeout_s, restores):
    def body(ctx):
        policy = Retry(3, backoff_initial_ms=backoff_s * 1_000, backoff_max_ms=backoff_s * 1_000)
        with ctx.workspace(setup=lambda root: world.ran.append("setup")) as root:
            ctx.step(append, root, "a", "1")
            with ctx.retrying(policy):
                ctx.step(ask)

    world.outages["model"] = 2
    task = fleet.task(body, attempts=1, attempt_timeout_ms=timeout_s * 1_000)
    await fleet.result(await fleet.start(task, seconds=300))
    assert world.ran.count("setup") == restores
