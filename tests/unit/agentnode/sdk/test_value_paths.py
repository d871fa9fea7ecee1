"""Generated values on every path that serializes: they arrive equal, or are refused."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, make_dataclass

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from pydantic import SecretStr

from agentnode import Agent, Context, Registry, Result, Results, Retry, wait_for
from coord.client import OutputChunk, TaskFailedError, WorkflowFailedError
from coord.client.serializer.plain import FieldError
from coord.testing import LocalCluster
from tests.support.generated_values import CASES, Kind, same


@dataclass
class Approve:
    order: int


@dataclass
class Reject:
    order: int


def typed(function, **annotations):
    """Annotate a function with types that are known only at run time."""
    function.__annotations__ = {name.removesuffix("_"): one for name, one in annotations.items()}
    return function


class Paths:
    """Tasks that carry one value. `seen` collects what arrives."""

    def __init__(self, annotation, value):
        self.agent, self.value, self.seen = Agent(), value, []
        # Signals and items have no annotation at the sender, so they travel in a dataclass.
        box = make_dataclass("Box", [("value", annotation)])
        self.boxed = box(value)
        see, task = self.seen.append, self._task
        make = typed(lambda: value, return_=annotation)

        async def step(ctx):
            see(await ctx.step(make, key="step"))
            await ctx.sleep(1_000)  # the second pass reads the journal

        def effect(ctx):
            see(ctx.once(make, key="effect"))
            ctx.sleep(1_000)

        async def wait(ctx):
            see((await ctx.wait("go", returns=box)).value)

        self.take = task("take", typed(lambda x: see(x) or 0, x=annotation))
        self.named = task("named", typed(lambda n, x: see(x), n=int, x=annotation))
        self.unbox = task("unbox", typed(lambda x: see(x.value), x=box))
        self.make = task("make", make)
        self.each = task("each", typed(lambda n: value, n=int, return_=annotation))
        self.collect = task(
            "collect", typed(lambda x: self.seen.extend([*x]), x=Results[annotation])
        )
        self.step, self.effect = task("step", step), task("effect", effect)
        self.wait = task("wait", wait)
        self.number = task("number", lambda: Result(1, items=[1]))
        self.items = task("items", lambda: Result(1, items=[self.boxed]))
        self.signals = task("signals", lambda: Result(1, signals={"go": self.boxed}))
        self.annotation = annotation

    def _task(self, name, function):
        return self.agent.task(name=name, retry=Retry(1))(function)

    async def flow(self, function, *args):
        return await self.agent.workflow(name="flow")(function).start(*args)

    async def signalled(self, started):
        handle = await started
        await handle.signal("go", self.boxed)
        return handle

    def senders(self):
        value, flow = self.value, self.flow
        return {
            "argument": lambda: self.take.submit(value),
            "named argument": lambda: self.named.submit(1, value),
            "result": self.make.submit,
            "step": self.step.submit,
            "effect": self.effect.submit,
            "signal": lambda: self.signalled(self.wait.submit()),
            "workflow input": lambda: flow(
                typed(lambda x: self.named.node(1, x), x=self.annotation), value
            ),
            "node argument": lambda: flow(lambda: self.named.node(1, value)),
            "part of an input": lambda: flow(lambda: self.named.node(self.number.node(), value)),
            "node result": lambda: flow(lambda: self.take.node(self.make.node())),
            "map results": lambda: flow(
                lambda: self.collect.node(self.each.map(self.number.node().items))
            ),
            "item": lambda: flow(lambda: self.unbox.map(self.items.node().items)),
            "workflow signal": lambda: self.signalled(
                flow(lambda: self.unbox.node(wait_for("go")))
            ),
            "committed signal": lambda: flow(
                lambda: self.unbox.node(wait_for("go").after(self.signals.node()))
            ),
        }


async def travel(kind, value):
    paths = Paths(kind.annotation, value)
    async with LocalCluster() as cluster, paths.agent.connect(cluster.client):
        cluster.work(paths.agent)
        for name, send in paths.senders().items():
            if name == "map results" and value is None:
                continue  # None stands for a missing result there
            paths.seen.clear()
            try:
                result = await (await send()).result()
            except (TypeError, FieldError, TaskFailedError, WorkflowFailedError) as error:
                refusal = error
            else:
                refusal = None
                paths.seen += [result] if name == "result" else []
                assert paths.seen, name
            assert refusal is None or kind.lossy, (name, refusal)
            assert all(same(one, value) for one in paths.seen), (name, paths.seen)


@pytest.mark.slow
@settings(max_examples=6)
@given(CASES)
@example((Kind(SecretStr, st.none()), SecretStr("open sesame")))
@example((Kind(Approve | Reject, st.none(), lossy=True), Reject(7)))
def test_generated_values_on_every_path(case):
    asyncio.run(travel(*case))


async def test_a_result_is_checked_before_it_is_committed():
    agent, registry = Agent(), Registry()
    wrong = typed(lambda: {"order": "seven"}, return_=Approve)
    agent.task(name="wrong", queue="sdk")(wrong)
    registry.task("wrong")(wrong)
    registry.task("unknown")(typed(lambda: 1, return_="Nowhere"))
    async with LocalCluster() as cluster:
        cluster.work(agent)
        cluster.work(registry)
        tasks = cluster.client.tasks
        for queue in ("sdk", "default"):
            submitted = await tasks.submit(queue, b"", type="wrong")
            with pytest.raises(TaskFailedError, match=r'valid integer.* at \["order"\]'):
                await tasks.result(submitted.task_id)
        submitted = await tasks.submit("default", b"", type="unknown")
        assert await tasks.result(submitted.task_id) == b"1"


async def test_a_signal_is_not_taken_for_another_class():
    agent = Agent()

    @agent.task()
    async def decide(ctx: Context) -> str:
        return repr(await ctx.wait("decision", returns=Approve | Reject))

    async with LocalCluster() as cluster, agent.connect(cluster.client):
        cluster.work(agent)
        handle = await decide.submit()
        await handle.signal("decision", Reject(7))
        with pytest.raises(TaskFailedError, match="Approve or a Reject"):
            await handle.result()


async def test_dataclasses_as_output():
    agent = Agent()

    @agent.task()
    async def talk(ctx: Context) -> None:
        ctx.emit([Approve(7)])
        await asyncio.sleep(1)

    async with LocalCluster() as cluster, agent.connect(cluster.client):
        cluster.work(agent)
        events = [event async for event in (await talk.submit()).stream()]
    chunks = [one.value for one in events if isinstance(one, OutputChunk)]
    assert chunks == [[{"order": 7}]]
