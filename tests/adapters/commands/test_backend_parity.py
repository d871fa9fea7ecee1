"""In a task, the backends give the outcomes that their libraries give, for real commands."""

import asyncio
import os
from functools import wraps

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai", "langgraph", "deepagents-tests")

import anyio
import pydantic_ai
from deepagents.backends import LocalShellBackend
from pydantic_ai.models.test import TestModel as Model
from pydantic_ai.workspaces import LocalWorkspaceBackend

from agentnode import Agent, Context, Retry
from coord.integrations.langgraph import durable_backend
from coord.integrations.pydantic_ai import CoordDurability
from coord.integrations.pydantic_ai.workspace import _Backend
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow

ENV = {"PATH": os.defpath, "GREETING": "grüß dich"}
LINES = [
    *("", "true", "pwd; echo $0; env | sort", "missing-program", "kill -TERM $$", "echo \0"),
    r"printf 'a\r\nb\r'; printf ' c\nd\n' >&2; exit 3",
    r"printf 'a\377'",
    "cat; test -c /dev/stdin",  # ripgrep, for one, would search a pipe instead of the directory
    "seq 300000; seq 9 >&2; exit 1",
    "(sleep 0.1; echo late) & echo early",
]
STUCK = "trap 'echo trapped' TERM; echo out; echo err >&2; sleep 5"


@pytest.fixture
async def submit(monkeypatch):
    """Return a function that runs a coroutine function as a task, in real time."""
    agent, bodies = Agent(), []

    @agent.task(retry=Retry(1))
    async def work(ctx: Context) -> None:
        await bodies.pop()()

    async def start(body):
        bodies.append(body)
        return await work.submit()

    async with local_node() as node:
        monkeypatch.setenv("COORD_ENDPOINTS", node.address)
        async with agent.serve():
            yield start


async def outcomes(method, calls):
    started = [method(command, **options) for command, options in calls]
    found = await asyncio.gather(*started, return_exceptions=True)
    return [(type(one), getattr(one, "args", ()), vars(one)) for one in found]


async def in_task(submit, method, calls):
    found = []

    async def body():
        found.extend(await outcomes(method, calls))

    await (await submit(body)).result()
    return found


async def check_parity(submit, ours, theirs, calls):
    both = await asyncio.gather(in_task(submit, ours, calls), outcomes(theirs, calls))
    assert [call for call, one, other in zip(calls, *both, strict=True) if one != other] == []


async def test_pydantic_ai(submit, tmp_path):
    (root := tmp_path / "root").mkdir()
    (root / "text").touch()
    (root / "headless").touch(0o755)
    methods = _Backend(root, "", ENV).run, LocalWorkspaceBackend(root, env=ENV).run
    large = ["echo err >&2; yes", "seq 900000; seq 900000 >&2", "head -c 10485760 /dev/zero"]
    calls = [(one, {"shell": True}) for one in [*LINES, *large, "sleep 5 & echo left"]]
    calls += [(one, {}) for one in (["missing"], ["./text"], ["./headless"], "true")]
    calls += [(["echo", root, "a b", "", b"c"], {}), (["true"], {"shell": True})]
    calls += [(["env"], {"env": {"GREETING": "hi", "B": ""}}), (["true"], {"timeout": -1})]
    await check_parity(submit, *methods, calls)
    calls = [(STUCK, {"shell": True, "timeout": 3}), ("sleep 5 &", {"shell": True, "timeout": 2})]
    await check_parity(submit, *methods, calls)
    root.rename(tmp_path / "moved")
    await check_parity(submit, *methods, [(["true"], {})])


async def test_deep_agents(submit, tmp_path):
    calls = [(one, {}) for one in [*LINES, None, "(sleep 2.5; echo late) &"]]
    calls += [(STUCK, {"timeout": 1}), ("sleep 5 &", {"timeout": 1}), ("true", {"timeout": 0})]
    for options, some in [
        ({"env": ENV}, calls),
        ({"max_output_bytes": 3_000_000}, [("env", {}), ("seq 500000", {})]),
        ({"inherit_env": True}, [("env | sort | cksum", {})]),
        ({"timeout": 1}, [(STUCK, {})]),
        ({"root_dir": tmp_path / "missing"}, [("true", {})]),
    ]:
        backend = LocalShellBackend(**{"root_dir": tmp_path, **options})
        await check_parity(submit, durable_backend(backend).aexecute, backend.aexecute, some)


class Inherits(LocalShellBackend):
    pass


class Overrides(LocalShellBackend):
    @wraps(LocalShellBackend.execute)
    def execute(self, command):
        return super().execute(command)


class OverridesAsync(LocalShellBackend):
    async def aexecute(self, command):
        return await super().aexecute(command)


async def test_a_backend_with_its_own_execution_keeps_it(submit, tmp_path):
    backends = [kind(tmp_path) for kind in (Inherits, Overrides, OverridesAsync, Inherits)]
    backends[-1].execute = lambda command: backends[0].execute(command)  # noqa: PLW0108
    is_our_child = []
    for backend in map(durable_backend, backends):
        ((_, _, result),) = await in_task(submit, backend.aexecute, [("echo $PPID", {})])
        is_our_child.append(int(result["output"]) == os.getpid())
    assert is_our_child == [False, True, True, True]


async def test_a_cancelled_tool_can_still_clean_up(submit, tmp_path):
    async def body():
        backend = _Backend(tmp_path, "")
        try:
            await backend.run("touch started; sleep 100", shell=True)
        finally:
            await backend.run(["mv", "started", "cleaned"])

    handle = await submit(body)
    await eventually((tmp_path / "started").exists)
    await handle.cancel()
    await eventually((tmp_path / "cleaned").exists)


async def test_a_plain_tool_stays_in_a_thread_of_anyio(submit):
    def tool() -> str:
        return anyio.from_thread.run(asyncio.sleep, 0, "on the loop")

    agent = pydantic_ai.Agent(Model(), name="a", tools=[tool], capabilities=[CoordDurability()])
    ((_, _, result),) = await in_task(submit, agent.run, [("work", {})])
    assert "on the loop" in result["output"]


def test_a_local_shell_too_old_to_guard_is_refused(tmp_path, monkeypatch):
    monkeypatch.delattr(LocalShellBackend, "_execute")
    with pytest.raises(ImportError, match=r"pip install 'deepagents>=0\.7\.61'"):
        durable_backend(LocalShellBackend(root_dir=tmp_path))
