"""The warning and the error about a step that adds messages to a library's object."""

# ruff: noqa: F811
import sys
from contextlib import nullcontext
from types import ModuleType

import pytest
from structlog.testing import capture_logs

from agentnode.replay.journal.conversations import Conversations
from tests.support.strict import app, claiming_as_last_release  # noqa: F401

HELLO = {"role": "user", "content": "hello"}
sys.modules["agentkit"] = ModuleType("agentkit")
sys.modules["agentkit"].__file__ = "/site-packages/agentkit.py"


class Assistant:
    """It replaces its list, which does not exist before the first turn."""

    __module__ = "agentkit"
    __hash__ = None

    def __init__(self):
        self._sessions = {"app": {}, "cycle": self}

    def __call__(self, message) -> None:
        self._sessions["app"]["user"] = [*self._sessions["app"].get("user", ()), message]

    def __eq__(self, other):
        raise AssertionError("a library's object was compared")


def ask(assistant, message) -> None:
    assistant(message)


FORMS = {
    "argument": lambda ctx, one, message: ctx.step(ask, one, message, key="ask"),
    "method": lambda ctx, one, message: ctx.step(one.__call__, message),
    "callable": lambda ctx, one, message: ctx.step(one, message),
    "closure": lambda ctx, one, message: ctx.step(lambda: one(message), key="ask"),
}


async def warnings_of(app, form, message):
    async def work(ctx):
        await FORMS[form](ctx, Assistant(), message)
        await ctx.sleep(30_000)
        return "done"

    with capture_logs() as logs:
        await app.deploy(work)
    assert await app.result() == "done"
    return [one for one in logs if "adds messages to the Assistant" in str(one)]


@pytest.mark.parametrize("form", FORMS)
async def test_the_first_execution_warns(app, form):
    assert len(await warnings_of(app, form, HELLO)) == 1


@pytest.mark.parametrize("item", ["a connection", {"role": "admin", "name": "ann"}])
async def test_another_list_may_grow(app, item):
    assert await warnings_of(app, "argument", item) == []


def test_messages_that_were_there_before_do_not_count():
    (assistant := Assistant())(HELLO)
    assert Conversations([assistant]).warning("step") == ""


@pytest.mark.parametrize(("depth", "is_found"), [(10, True), (10_000, False)])
def test_the_search_is_bounded(depth, is_found):
    first = last = Assistant()
    for _ in range(depth):
        last.inner = last = Assistant()
    conversations = Conversations([first])
    last(HELLO)
    assert bool(conversations.warning("step")) is is_found


class FileSessionManager: ...


def strands_agent(monkeypatch, **attributes):
    """Return a stand-in for an agent of Strands, which certainly continues its conversation."""
    monkeypatch.setitem(sys.modules, "strands", sys.modules["agentkit"])
    vars(found := type("Agent", (Assistant,), {"__module__": "strands"})()).update(attributes)
    return found


@pytest.mark.parametrize("resumes", [False, True])
@pytest.mark.parametrize("form", FORMS)
async def test_a_later_step_cannot_use_a_known_agent(app, monkeypatch, form, resumes):
    async def work(ctx):
        assistant = strands_agent(monkeypatch)
        await FORMS[form](ctx, assistant, HELLO)
        if resumes:
            await ctx.sleep(30_000)
        await FORMS[form](ctx, assistant, HELLO)

    await app.deploy(work)
    assert "has added messages. A resumed run would continue without them" in await app.error()


@pytest.mark.parametrize("kind", ["new", "unknown", "stored", "global", "unchanged", "spared"])
async def test_an_agent_that_may_be_right_is_accepted(app, monkeypatch, kind):
    monkeypatch.setitem(globals(), "shared", strands_agent(monkeypatch))

    async def work(ctx):
        one = {
            "unknown": Assistant(),
            "stored": strands_agent(monkeypatch, manager=FileSessionManager()),
            "global": globals()["shared"],
        }.get(kind) or strands_agent(monkeypatch)
        for _ in range(2):
            one = strands_agent(monkeypatch) if kind == "new" else one
            await ctx.step(ask, one, "no message" if kind == "unchanged" else HELLO)
        return "done"

    with claiming_as_last_release() if kind == "spared" else nullcontext():
        await app.deploy(work)
    assert await app.result() == "done"
