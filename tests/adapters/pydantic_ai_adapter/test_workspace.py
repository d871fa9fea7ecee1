"""`CoordWorkspace`: Pydantic AI's own suite for backends, and durable runs with files."""

import asyncio
import shutil
from pathlib import Path
from tempfile import mkdtemp

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai")

import pydantic_ai
from pydantic_ai import DeferredToolResults, RunContext
from pydantic_ai.capabilities import HandleDeferredToolCalls
from pydantic_ai.messages import ModelMessagesTypeAdapter, ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.workspaces.conformance import WorkspaceBackendSuite

from coord.integrations.pydantic_ai import CoordDurability, CoordWorkspace, resolve_external_event
from coord.integrations.pydantic_ai.workspace import _Backend
from coord.testing import crash_everywhere
from tests.support.pages import Page
from tests.support.workspaces import Fleet, contents

pytestmark = pytest.mark.slow

WorkspaceBackendSuite.pytestmark = []  # it asks for anyio's plugin


class TestConformance(WorkspaceBackendSuite):
    """The suite waits for real processes, so it runs without a cluster and its virtual time."""

    @pytest.fixture
    def fresh_backend(self, tmp_path):
        def create():
            root = Path(mkdtemp(dir=tmp_path))
            return _Backend(root, root.name)

        return create

    @pytest.fixture
    def backend(self, fresh_backend):
        return fresh_backend()

    @pytest.fixture
    def attach_backend(self, tmp_path):
        return lambda ref: _Backend(tmp_path / Path(ref.id).name, Path(ref.id).name, ref=ref)

    @pytest.fixture
    def destroy_environment(self):
        async def destroy(backend):
            shutil.rmtree(await backend.working_dir())

        return destroy


@pytest.fixture
def visible_work(monkeypatch):
    """The virtual clock waits for the threads of asyncio, but not for anyio's."""

    async def in_thread(function, *args, **options):
        return await asyncio.to_thread(function, *args)

    monkeypatch.setattr("pydantic_ai._utils.run_sync", in_thread)


def scripted(**scripts):
    """For each prompt, a model makes rounds of tool calls, and then answers with the last result.
    `$FIRST` stands for the first result in its history."""

    async def respond(messages, info):
        parts = [part for one in messages for part in one.parts]
        start = max(at for at, one in enumerate(parts) if one.part_kind == "user-prompt")
        results = [one.content for one in parts if one.part_kind == "tool-return"]
        done = sum(one.part_kind == "tool-call" for one in parts[start:])
        for calls in scripts[parts[start].content]:
            if (done := done - len(calls)) < 0:
                first = "".join(results[:1]).strip()
                return ModelResponse(
                    [
                        ToolCallPart(tool, {"command": text.replace("$FIRST", first)})
                        for tool, text in calls
                    ]
                )
        return ModelResponse([TextPart(results[-1])])

    return FunctionModel(respond)


async def shell(run: RunContext, command: str) -> str:
    return (await run.workspace.run(command, shell=True)).stdout


async def grow(run: RunContext, command: str) -> str:
    await run.workspace.write_bytes(command, await run.workspace.read_bytes(command) + b"y")
    return (await run.workspace.read_bytes(command)).decode()


def coder(model, *capabilities, **options):
    tools = [shell, grow, pydantic_ai.Tool(shell, name="risky", requires_approval=True)]
    capabilities = [CoordWorkspace(**options), *capabilities, CoordDurability()]
    return pydantic_ai.Agent(model, name="coder", tools=tools, capabilities=capabilities)


@pytest.mark.parametrize("sample", [1, pytest.param(None, marks=pytest.mark.long)])
@pytest.mark.timeout(600)
async def test_files_survive_an_approval_and_any_crash(disk, visible_work, sample):
    work = [
        [("shell", "pwd; printf x > a")],
        [("grow", "a"), ("shell", "echo 1 >> log")],
        [("risky", "echo 2 >> $FIRST/log; echo done")],
    ]

    async def scenario(cluster):
        inbox = []

        async def ask(run, requests, token):
            inbox.append((token, requests.approvals[0].tool_call_id))

        agent = coder(scripted(work=work), HandleDeferredToolCalls(ask))

        async def body(ctx):
            async with ctx.workspace() as root:
                result = await agent.run("work")
                await result.workspace.run("echo 3 >> log", shell=True)
                return await ctx.step(contents, root)

        handle = await Fleet(cluster).start(body, seconds=200)
        token, call = inbox[-1]
        approved = DeferredToolResults(approvals={call: True})
        await resolve_external_event(cluster.client, token, approved)
        assert await handle.result() == {"a": "xy", "log": "1\n2\n3\n"}

    await crash_everywhere(scenario, sample=sample)


async def test_a_later_run_continues_the_messages_with_their_files_and_paths(fleet, visible_work):
    one, two = [[("shell", "pwd; printf x > a")]], [[("grow", "$FIRST/a")]]
    agent = coder(scripted(one=one, two=two))

    async def turn(ctx, given):
        name, prompt, history = given
        async with ctx.workspace(name):
            messages = ModelMessagesTypeAdapter.validate_json(history)
            result = await agent.run(prompt, message_history=messages)
            return [result.output, result.all_messages_json().decode()]

    task = fleet.task(turn)
    _, history = await fleet.result(await fleet.start(task, ["chat", "one", "[]"]))
    assert (await fleet.result(await fleet.start(task, ["chat", "two", history])))[0] == "xy"
    assert "not open" in await fleet.error(await fleet.start(task, ["other", "two", history]))


async def test_a_run_outside_the_block_is_stopped_with_the_remedy(fleet):
    async def body(ctx):
        async with ctx.workspace():
            pass
        await coder(scripted()).run("work")

    assert "async with ctx.workspace()" in await fleet.error(await fleet.start(body))


@pytest.mark.parametrize("read_only", [False, True])
async def test_options(cluster, disk, visible_work, read_only):
    agent = coder(scripted(work=[[("shell", "echo $A")]]), env={"A": "b"}, read_only=read_only)

    async def body(ctx):
        async with ctx.workspace():
            return (await agent.run("work")).output

    fleet = Fleet(cluster)
    handle = await fleet.start(fleet.task(body, attempts=1))
    if read_only:
        assert "read-only" in await fleet.error(handle)
    else:
        assert await fleet.result(handle) == "b\n"


async def test_the_guide(cluster, disk, visible_work, monkeypatch):
    monkeypatch.setenv("OPENAI_API_KEY", "dummy")
    guide = Page("guides/frameworks/pydantic-ai.md").module()
    model = scripted(work=[[("shell", "echo 1 > a")], [("shell", "cat a")]])
    CoordDurability.from_agent(guide.coder).register_model("test", model)
    with guide.coder.override(model="test"):
        cluster.work(guide.app)
        assert await (await guide.code.submit("work")).result() == "1\n"


async def test_a_slow_model_delays_no_command_and_its_prompt_can_move(fleet, disk, monkeypatch):
    requests = []

    async def think(messages, info):
        requests.append(messages)
        return await asyncio.sleep(600, ModelResponse([TextPart("fixed")]))

    coder = pydantic_ai.Agent(FunctionModel(think), name="coder", capabilities=[CoordDurability()])

    async def body(ctx):
        async with ctx.workspace() as root:
            asking = asyncio.create_task(coder.run(f"Fix {root}/app.py"))
            await ctx.step(asyncio.sleep, 1)
            await asyncio.wait_for(ctx.exec("touch a", cwd=root), 300)
            answer = await asking
            await ctx.wait("go")
            return answer.output

    handle = await fleet.start(body, seconds=700)
    monkeypatch.setenv("AGENTNODE_WORKSPACE_DIR", str(disk / "other"))
    await fleet.signal(handle)
    assert (await fleet.result(handle), len(requests)) == ("fixed", 1)
