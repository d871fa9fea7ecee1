"""The scan for a set of strings whose order reaches a durable call."""

import importlib.util
import textwrap

import pytest
from structlog.testing import capture_logs

from agentnode import TaskFailedError
from agentnode.handler.nondeterminism.scan import findings_in

APP = """
import asyncio, json
from agentnode import Agent, Context

agent = Agent()

async def find() -> list[str]:
    return ["a", "b", "a"]

async def act(*data): ...

def unique(items):
    return list(set(items))

@agent.task()
async def job(ctx: Context, tags: list[str], ids: list[int], other):
{}
"""
MISTAKES = [
    "topics = list(set(await ctx.step(find)))\nawait ctx.approve('review', {'topics': topics})",
    "await ctx.step(act, ', '.join(set(tags) - set(other)))",
    "await ctx.step(act, json.dumps([*{one.lower() for one in tags}]))",
    "await ctx.step(act, [f'#{one}' for one in frozenset(other.split())])",
    "await ctx.step(act, f'Topics: {unique(tags)}')",
    "seen: set[str] = set()\nseen.update(other)\nawait ctx.step(act, tuple(seen))",
    "for one in {'a', 'b'}:\n    await ctx.step(act, one)",
    "for one in unique(tags):\n    found = await ctx.step(act, one)",
    "return {one: await ctx.step(act, one) for one in set(tags)}",
]
HARMLESS = [
    "await ctx.step(act, set(tags), {one for one in set(tags)})",
    "await ctx.step(act, list(set(ids)), list(set(other)), list({'a'}))",
    "await ctx.step(act, sorted(set(tags)), sorted(unique(tags)), len(unique(tags)))",
    "await ctx.step(act, 'a' in unique(tags), set(unique(tags)), max(unique(tags)))",
    "await ctx.step(act, sum(len(one) for one in set(tags)), min(one for one in set(tags)))",
    "topics = unique(tags)\ntopics.sort()\nawait ctx.step(act, topics)",
    "topics = set(tags)\nif other:\n    topics = sorted(topics)\nawait ctx.step(act, list(topics))",
    "topics = unique(tags)\nprint(topics)\nawait ctx.step(act)",
    "topics = unique(tags)\nawait ctx.step(act)\nreturn topics",
    "await asyncio.gather(*[ctx.step(act, one) for one in set(tags)])",
    "for one in set(tags):\n    other.create_task(ctx.step(act, one))\n    await asyncio.sleep(0)",
    "for one in set(tags):\n    await ctx.step(act)",
    "for one in set(tags):\n    if one == 'a':\n        await ctx.step(act, one)",
    "for one in set(tags):\n    if one != 'a':\n        continue\n    await ctx.step(act, one)",
    "for one in sorted(set(tags)):\n    await ctx.step(act, one)",
    "await ctx.step(act, list(set(tags)))  # agentnode: ignore",
]


@pytest.fixture
def load(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONHASHSEED", "random")

    def module_of(body):
        (path := tmp_path / "app.py").write_text(APP.format(textwrap.indent(body, "    ")))
        spec = importlib.util.spec_from_file_location("app", path)
        spec.loader.exec_module(module := importlib.util.module_from_spec(spec))
        return module

    return module_of


def mistakes_of(module):
    """A scan that crashes finds nothing, which must not count as a pass."""
    with capture_logs() as logs:
        (findings,) = map(findings_in, module.agent.registry)
    assert not logs
    return findings.mistakes


@pytest.mark.parametrize("body", MISTAKES)
def test_an_order_that_reaches_a_call_is_a_mistake_unless_the_seed_is_fixed(
    load, monkeypatch, body
):
    (mistake,) = mistakes_of(module := load(body))
    assert "iterates over a set of strings" in mistake
    monkeypatch.setenv("PYTHONHASHSEED", "7")
    assert not mistakes_of(module)


@pytest.mark.parametrize("body", HARMLESS)
def test_other_sets_are_not_reported(load, body):
    assert not mistakes_of(load(body))


async def test_the_task_fails_before_anyone_is_asked(load, cluster):
    module = load(MISTAKES[0])
    cluster.work(module.agent)
    with pytest.raises(TaskFailedError, match=r"its order reaches ctx\.approve"):
        await (await module.job.submit([], [], None)).result()
