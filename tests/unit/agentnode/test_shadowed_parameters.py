"""An option must not take the value that the function's own parameter was meant to get."""

import functools
import warnings

import pytest

from agentnode import Agent, DefinitionWarning
from tests.support.strict import act, app, claiming_as_last_release, world  # noqa: F401

agent = Agent()


@agent.task()
async def smooth(item: int, window: int = 0, *, batch: int = 0, tolerate: int = 0) -> int:
    return window


@agent.workflow()
def report(item: int, window: int = 0, abandon: bool = True, id: str = ""):  # noqa: A002
    return smooth.node(item, window)


def flow_of(function):
    return Agent().workflow(name="flow")(function)


@pytest.mark.parametrize(
    ("function", "said"),
    [
        (lambda: smooth.map([1], window=3), r"window= is an option of map\(\).* by position$"),
        (lambda: smooth.map([1], tolerate=0), "'tolerate' of 'smooth' .*rename the parameter$"),
        (lambda: smooth.map([1], batch=1), "'batch' of 'smooth'"),
        (lambda: report.map([1], window=100), "'window' of 'report'"),
        (lambda: report.node(1, abandon=False), r"abandon= is an option of node\(\)"),
    ],
)
def test_a_node_is_refused(function, said):
    with pytest.raises(TypeError, match=said):
        _ = flow_of(function).definition


async def test_a_start_is_refused():
    with pytest.raises(TypeError, match=r"id= is an option of start\(\)"):
        await report.start(1, id="a")


async def test_a_parameter_can_be_passed_by_position(cluster):
    cluster.work(agent)
    mapped = await flow_of(lambda: smooth.map([1], 3, window=5)).start()
    assert list(await mapped.result()) == [3]
    assert await (await report.start(1, 4, True, "own", id="run")).result() == 4


def produce(value: str, key: str = "default", repeatable: bool = False) -> str:
    return act("produce", value, key)


@pytest.mark.parametrize(
    ("args", "options", "name"), [((), {}, "key"), (("own",), {"repeatable": True}, "repeatable")]
)
async def test_an_effect_is_refused(app, args, options, name):  # noqa: F811
    async def body(ctx):
        await ctx.once(produce, "a", *args, key="k", **options)

    await app.deploy(body)
    assert f"{name}= is an option of ctx.once" in await app.error()
    assert world.ledger == []


async def test_an_effect_gets_its_key_from_a_partial(app):  # noqa: F811
    async def body(ctx):
        return await ctx.once(functools.partial(produce, key="own"), "a", key="k")

    await app.deploy(body)
    assert await app.result() == "produce a own"


async def test_a_run_of_the_last_release_is_spared(app):  # noqa: F811
    async def body(ctx):
        with warnings.catch_warnings(record=True, action="always") as warned:
            _ = flow_of(lambda: smooth.map([1], window=3)).definition
        assert [one.category for one in warned] == [DefinitionWarning]
        return await ctx.once(produce, "a", key="k")

    with claiming_as_last_release():
        await app.deploy(body)
    assert await app.result() == "produce a default"
