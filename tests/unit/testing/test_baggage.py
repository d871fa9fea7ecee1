"""The request context that middleware attaches to a submit."""

import pytest

from agentnode import Agent, Context
from coord.core.base.traces import merged_trace

ODD = {"id": "a b,c=d;é\n%20", "=": ""}


class App:
    """Sets the baggage of the submits that `sets` names, and records that of each attempt."""

    def __init__(self, **sets):
        self.sets, self.got, self.agent = sets, [], Agent(middleware=[self.carry])

        @self.agent.task()
        async def leaf() -> None: ...

        self.leaf = leaf

    def carry(self, op):
        if op.kind == "submit":
            op.baggage = self.sets.get(op.name, op.baggage)
        elif op.kind == "attempt" and not op.replay:
            self.got.append(op.baggage)
        yield


@pytest.mark.slow
async def test_it_reaches_all_descendants_and_forks(cluster):
    app = App(outer=ODD, root=ODD)

    @app.agent.subscribe("news", subscription="reader")
    async def reader(value: int) -> None: ...

    @app.agent.workflow()
    def inner():
        return app.leaf.node()

    @app.agent.task()
    async def root(ctx: Context) -> None:
        await ctx.call(inner)
        await ctx.publish("news", 1)
        await app.leaf.options(idempotency_key=ctx.task_id).submit()

    @app.agent.workflow()
    def outer():
        return root.node()

    cluster.work(app.agent)
    task, flow = await root.submit(), await outer.start()
    await cluster.advance(60)
    await task.fork(after=0)
    await flow.fork("root")
    await cluster.advance(60)
    assert app.got == [ODD] * 16
    assert (await cluster.client.tasks.get(task.task_id)).trace_id == ""


async def test_it_passes_through_an_agent_without_middleware(cluster):
    app, plain = App(relay=ODD), Agent(queue="plain")

    async def relay(ctx: Context) -> None:
        await ctx.call(app.leaf)

    plain.task()(relay)
    cluster.work(plain)
    cluster.work(app.agent)
    submitter = Agent(queue="plain", middleware=[app.carry])
    await (await submitter.task()(relay).submit()).result()
    assert app.got == [ODD]


@pytest.mark.parametrize("own", [{}, {"id": "child"}])
async def test_a_child_can_have_its_own(cluster, own):
    app = App(root=ODD, leaf=own)

    @app.agent.task()
    def root(ctx: Context) -> None:
        ctx.call(app.leaf)

    cluster.work(app.agent)
    await (await root.submit()).result()
    assert app.got == [ODD, own]


async def test_it_is_not_part_of_an_idempotency_key(cluster):
    app = App()
    cluster.work(app.agent)
    for request in "12":
        app.sets["leaf"] = {"id": request}
        await (await app.leaf.options(idempotency_key="k").submit()).result()
    assert app.got == [{"id": "1"}]


async def test_what_the_cluster_would_drop_is_refused(cluster):
    with pytest.raises(TypeError, match="must be strings"):
        await App(leaf={"id": 7}).leaf.submit()
    with pytest.raises(ValueError, match="at most 256 bytes"):
        await App(leaf={"id": "x" * 254}).leaf.submit()
    app = App(leaf={"id": "x" * 253})
    cluster.work(app.agent)
    await (await app.leaf.submit()).result()
    assert app.got == [app.sets["leaf"]]


def test_spans_and_baggage_are_inherited_separately():
    assert merged_trace(9, "own", "parent\na=1") == "own\na=1"
    assert merged_trace(9, "\nb=2", "parent\na=1") == "parent\nb=2"
    assert merged_trace(8, "\nb=2", "parent") == "parent"
