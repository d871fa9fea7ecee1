"""Deep Agents on a workspace, with a scripted model and real files and commands."""

import asyncio

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph", "deepagents-tests")

from deepagents import create_deep_agent
from deepagents.backends import CompositeBackend, FilesystemBackend, LocalShellBackend
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessage
from langchain_core.outputs import ChatGeneration, ChatResult
from langgraph.types import interrupt

from agentnode import current_context
from coord.integrations.langgraph import durable_backend, run_graph
from coord.testing import crash_everywhere
from tests.support.pages import Page
from tests.support.workspaces import Fleet, contents

pytestmark = pytest.mark.slow

APPROVED = {"decisions": [{"type": "approve"}]}


class Scripted(BaseChatModel):
    """For each request of a user, `scripts` has rounds of tool calls. `$FIRST` in a command stands
    for the thread's first tool output. The final answer has all outputs for the request."""

    scripts: dict

    @property
    def _llm_type(self):
        return "scripted"

    def bind_tools(self, tools, **options):
        return self

    def _generate(self, messages, *args, **options):
        start = max(at for at, one in enumerate(messages) if one.type == "human")
        rounds = self.scripts[messages[start].text][sum(o.type == "ai" for o in messages[start:]) :]
        first = next((one.text.split("\n")[0] for one in messages if one.type == "tool"), "")
        calls = [
            {"name": name, "id": f"call-{len(messages)}-{at}", "args": _with(arguments, first)}
            for at, (name, arguments) in enumerate(rounds[0] if rounds else ())
        ]
        text = "" if calls else "|".join(o.text for o in messages[start:] if o.type == "tool")
        return ChatResult(generations=[ChatGeneration(message=AIMessage(text, tool_calls=calls))])


def _with(arguments, first):
    return {name: one.replace("$FIRST", first) for name, one in arguments.items()}


def shell(command):
    return "execute", {"command": command}


def write(path, content):
    return "write_file", {"file_path": path, "content": content}


class OwnBackend(LocalShellBackend):
    """A class of the application, whose instances have a random ID."""


def on_workspace(root):
    return durable_backend(OwnBackend(root_dir=root))


def handler(scripts, backend_on=on_workspace, tools_on=lambda backend: [], **options):
    async def body(ctx):
        async with ctx.workspace() as root:
            backend = backend_on(root)
            model = Scripted(scripts=scripts)
            graph = create_deep_agent(model, tools_on(backend), backend=backend, **options)
            state = await run_graph(ctx, graph, {"messages": [("user", "work")]})
            return [state["messages"][-1].text, await ctx.step(contents, root)]

    return body


GROW = "edit_file", {"file_path": "/a.txt", "old_string": "x", "new_string": "xy"}
SCRIPTS = {
    "work": [
        [write("/a.txt", "x"), write("/old.txt", "old"), shell("echo 1 >> log")],
        [GROW, ("task", {"description": "help", "subagent_type": "general-purpose"})],
        [("delete", {"file_path": "/old.txt"}), shell("echo 1 >> log")],
        [("read_file", {"file_path": "/a.txt"}), ("grep", {"pattern": "xy"})],
        [("ls", {"path": "/"}), ("glob", {"pattern": "*.txt"})],
    ],
    "help": [[shell("echo 2 >> log")], [shell("echo 2 >> log")]],
}


@pytest.mark.parametrize("sample", [1, pytest.param(None, marks=pytest.mark.long)])
@pytest.mark.timeout(900)
async def test_any_crash_leaves_the_result_of_an_undisturbed_run(disk, sample):
    answers = set()

    async def scenario(cluster):
        fleet = Fleet(cluster)
        handle = await fleet.start(handler(SCRIPTS, interrupt_on={"delete": True}), seconds=200)
        await handle.signal("resume", APPROVED)
        answer, files = await handle.result()
        assert files == {"a.txt": "xy", "log": "1\n2\n2\n1\n"}
        assert "Error" not in answer
        answers.add(answer)
        assert len(answers) == 1

    await crash_everywhere(scenario, sample=sample)


@pytest.mark.parametrize("call", [write("/a.txt", "x"), shell("echo 1 >> log")], ids=["file", "sh"])
async def test_a_plain_backend_is_stopped_with_the_remedy(fleet, call):
    handle = await fleet.start(handler({"work": [[call]]}, LocalShellBackend))
    assert "durable_backend(backend)" in await fleet.error(handle)


async def test_a_tool_that_asks_keeps_its_equal_calls_and_its_bytes(fleet):
    def tools(backend):
        async def publish() -> str:
            """Publish the log."""
            await backend.aupload_files([("/raw", b"\xff\x00")])
            for _ in range(2):
                await backend.aexecute("echo 1 >> log")
            (raw,) = await backend.adownload_files(["/raw"])
            await backend.adelete("/raw")
            interrupt("Publish?")
            return repr(raw.content)

        return [publish]

    handle = await fleet.start(handler({"work": [[("publish", {})]]}, tools_on=tools))
    await fleet.signal(handle, "resume")
    assert await fleet.result(handle) == [r"b'\xff\x00'", {"log": "1\n1\n"}]


async def test_each_ctx_exec_of_a_tool_runs_once_despite_an_interrupt(fleet):
    def tools(backend):
        async def publish() -> str:
            """Publish the log."""
            for _ in range(2):
                done = await current_context().exec("printf x >> log; cat log", cwd=backend.cwd)
            interrupt("Publish?")
            return done.stdout

        return [publish]

    handle = await fleet.start(handler({"work": [[("publish", {})]] * 2}, tools_on=tools))
    for _ in range(2):
        await fleet.signal(handle, (await handle.info()).waits_for[0])
    assert await fleet.result(handle) == ["xx|xxxx", {"log": "xxxx"}]


async def test_a_command_that_a_failing_tool_has_cancelled_is_applied_once(fleet, tmp_path):
    started = tmp_path / "started"

    def tools(backend):
        async def flaky() -> str:
            """Fail while the command runs."""
            if current_context().attempt > 1:
                return "fine"
            while not started.exists():  # noqa: ASYNC110 - time stands still while a thread runs
                await asyncio.sleep(0)
            raise ConnectionError("down")

        return [flaky]

    calls = [shell(f": > {started}; /bin/sleep 0.1; echo 1 >> log"), ("flaky", {})]
    handle = await fleet.start(handler({"work": [calls]}, tools_on=tools))
    assert (await fleet.result(handle))[1] == {"log": "1\n"}


async def test_the_guide_continues_a_thread_with_its_files_and_old_paths(cluster, disk):
    guide = Page("guides/frameworks/langgraph.md").module()
    scripts = {"one": [[shell("pwd")], [write("/a.txt", "x")]]}
    scripts["two"] = [[GROW], [shell("/bin/cat $FIRST/a.txt")]]
    guide.MODEL = Scripted(scripts=scripts)
    cluster.work(guide.agent)
    for text in scripts:
        handle = await guide.code.submit("ada", text)
        await handle.signal("resume", APPROVED)
        answer = await handle.result()
    assert answer.split("|")[1].startswith("xy")


async def test_outside_a_task_the_backend_works_as_usual(tmp_path):
    backend = durable_backend(durable_backend(FilesystemBackend(root_dir=tmp_path)))
    await backend.awrite("/a.txt", "x")
    assert contents(tmp_path) == {"a.txt": "x"}
    assert not hasattr(backend, "aexecute")
    for wrong in tmp_path, FilesystemBackend, CompositeBackend(backend, {}):
        with pytest.raises(TypeError, match="durable_backend"):
            durable_backend(wrong)
