"""docs/guides/frameworks/others.md with the real frameworks, which have their own environment:

scripts/lib/test-newest frameworks tests/frameworks --long"""

import os
import signal
import subprocess
import sys
import threading
from importlib import import_module
from importlib.util import find_spec

import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Context, current_context
from examples.frameworks import shop
from tests.frameworks.provider import Provider
from tests.support.pages import DOCS, Page

GUIDE = "guides/frameworks/others.md"
RECIPES = ["with_strands", "with_adk", "with_agent_framework"]
CALLS = ["tea", "price of tea", "tea 3", "tea 3 jam", "price of jam", "tea 3 jam 5"]
ANSWERS = ["tea 3", "tea 3 jam 5"]

# The frameworks warn about their own deprecations and unclosed clients.
pytestmark = [pytest.mark.timeout(900), pytest.mark.filterwarnings("ignore")]


@pytest.fixture
def provider(monkeypatch, tmp_path):
    if find_spec("strands") is None:
        pytest.skip("the frameworks are not installed: pip install --group frameworks")
    with Provider() as server:
        for name, value in {
            "OPENAI_BASE_URL": server.url,
            "OPENAI_API_KEY": "mock",
            "GOOGLE_GEMINI_BASE_URL": server.url,
            "GOOGLE_API_KEY": "mock",
            "GOOGLE_GENAI_USE_VERTEXAI": "false",
            "NO_PROXY": "127.0.0.1",
            "OTEL_SDK_DISABLED": "true",
            "AGENT_FRAMEWORK_USER_AGENT_DISABLED": "true",
            "AWS_EC2_METADATA_DISABLED": "true",
            "NO_GCE_CHECK": "true",
            "COORD_DIR": str(tmp_path / "store"),
        }.items():
            monkeypatch.setenv(name, value)
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


def run_to_end(provider, recipe, *questions, kill_during=()):
    """Restart the program after each kill. Return its answers and the number of kills."""

    def on_call(name):
        if is_fatal := name in kill_during and provider.calls.count(name) == 1:
            os.kill(process.pid, signal.SIGKILL)
        return not is_fatal

    provider.on_call = on_call
    command = [sys.executable, "-m", "tests.frameworks.program", recipe, *questions]
    for kills in range(len(CALLS) + 1):
        with subprocess.Popen(command, cwd=DOCS.parent, stdout=subprocess.PIPE) as process:
            try:
                output, _ = process.communicate(timeout=200)
            finally:
                process.kill()
        if process.returncode != -signal.SIGKILL:
            assert process.returncode == 0
            return output.decode().splitlines(), kills
    pytest.fail(f"the run makes no progress: {provider.calls}")


@pytest.mark.long
@pytest.mark.parametrize("recipe", RECIPES)
def test_a_kill_after_every_step_repeats_nothing(provider, recipe, monkeypatch):
    monkeypatch.setenv("KILL_AFTER_STEP", "1")
    assert run_to_end(provider, recipe, "tea", "jam") == (ANSWERS, len(CALLS))
    assert provider.calls == CALLS


@pytest.mark.long
@pytest.mark.parametrize("recipe", RECIPES)
def test_a_kill_repeats_only_the_call_in_flight(provider, recipe):
    """The second turn calls two tools in parallel."""
    killed = ["price of tea", "tea 3 jam jam 5 5"]
    seen = run_to_end(provider, recipe, "tea", "jam and jam", kill_during=killed)
    assert seen == (["tea 3", killed[1]], 2)
    once = ["tea", "tea 3", "tea 3 jam jam", "price of jam", "price of jam"]
    assert sorted(provider.calls) == sorted(once + killed * 2)


@pytest.mark.long
async def test_a_step_for_each_turn_keeps_the_conversation(provider, cluster):
    guide = Page(GUIDE, "A step for each turn").module()
    workers = cluster.work(guide.agent)
    handle = await guide.chat.submit()
    with capture_logs() as logs:
        for text in ("hello", "bye", ""):
            await cluster.advance(60)
            workers.kill()
            await handle.signal("customer", text)
        history = await handle.result()
    assert history[-1]["content"] == [{"text": "hello bye"}]
    assert provider.calls == ["hello", "hello bye"]
    assert "adds messages" not in str(logs)


async def replayed_answers(cluster, monkeypatch, recipe, tool):
    """Run a recipe with another tool, and replay it after a wait."""
    module, agent = import_module(f"examples.frameworks.{recipe}"), Agent()
    monkeypatch.setattr(module, "price", tool)

    @agent.task()
    async def work(ctx: Context) -> list[str]:
        answers = await module.chat.__wrapped__(["tea", "jam"])
        await ctx.sleep(60_000)
        return answers

    cluster.work(agent)
    return await (await work.submit()).result()


@pytest.mark.long
@pytest.mark.parametrize("recipe", RECIPES)
async def test_a_tool_can_have_an_effect(provider, cluster, monkeypatch, recipe):
    keys = []

    async def price(item: str) -> int:
        """Return a price."""
        keys.append(current_context().idempotency_key)
        return await current_context().once(shop.price, item, key=item)

    assert await replayed_answers(cluster, monkeypatch, recipe, price) == ANSWERS
    assert (len(keys), len(set(keys)), len(provider.calls)) == (2, 2, 4)


@pytest.mark.long
async def test_adks_state_survives_a_retry(provider, cluster, monkeypatch):
    executed = []

    def price(item: str, tool_context) -> int:
        """Return the total so far."""
        executed.append(item)
        if executed == ["tea", "jam"]:
            raise ConnectionError("the shop is down")
        tool_context.state["total"] = tool_context.state.get("total", 0) + shop.price(item)
        return tool_context.state["total"]

    answers = await replayed_answers(cluster, monkeypatch, "with_adk", price)
    assert (answers[-1], executed) == ("tea 3 jam 8", ["tea", "jam", "jam"])


def strands_agent():
    import strands
    from strands.models.openai import OpenAIModel

    return strands.Agent(OpenAIModel(model_id="gpt-5-mini")).invoke_async, {}


def adk_runner():
    from google.adk.agents import LlmAgent
    from google.adk.runners import InMemoryRunner

    return InMemoryRunner(LlmAgent(name="shop", model="gemini-2.5-flash")).run_debug, {}


def agent_framework_session():
    import agent_framework
    from agent_framework.openai import OpenAIChatCompletionClient

    assistant = agent_framework.Agent(OpenAIChatCompletionClient(model="gpt-5-mini"))
    return assistant.run, {"session": assistant.create_session()}


@pytest.mark.long
@pytest.mark.parametrize(
    ("build", "name"),
    [
        (strands_agent, "Agent"),
        (adk_runner, "InMemoryRunner"),
        (agent_framework_session, "AgentSession"),
    ],
)
async def test_an_agent_that_is_given_to_a_step_is_reported(provider, cluster, build, name):
    agent = Agent()

    async def ask(send, options) -> None:
        await send("hello", **options)

    @agent.task()
    async def work(ctx: Context) -> None:
        await ctx.step(ask, *build())

    cluster.work(agent)
    with capture_logs() as logs:
        await (await work.submit()).result()
    assert f"adds messages to the {name} " in str(logs)


def test_the_guide_shows_the_code_of_the_examples():
    blocks = Page(GUIDE, "A step for each model call and tool").blocks("python")
    for block, name in zip(blocks, ["steps", *RECIPES], strict=True):
        assert block in (DOCS.parent / f"examples/frameworks/{name}.py").read_text("utf-8")
