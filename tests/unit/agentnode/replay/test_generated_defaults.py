"""A value that `default_factory` has generated for a task's input is the same in every run."""

import asyncio
import threading
import time
from dataclasses import dataclass, field
from typing import Any
from uuid import UUID, uuid4

import pytest
from pydantic import BaseModel, ConfigDict, Field, SecretStr, create_model, model_validator

from agentnode import Agent, Context, Registry, Retry, TaskContext
from coord.testing import crash_everywhere
from tests.support.offline import replayed


@dataclass(frozen=True)
class Line:
    item: str
    id: UUID = field(default_factory=uuid4)


class Audit(BaseModel):
    at: int = Field(default_factory=time.perf_counter_ns)
    trace: Any = Field(default_factory=uuid4)
    key: SecretStr = SecretStr("not recorded")


class Order(BaseModel):
    id: UUID = Field(default_factory=uuid4, alias="orderId")
    lines: list[Line] = Field(default_factory=list)
    tags: list[str] = Field(default_factory=lambda: [])  # noqa: PIE807
    url: str = ""

    @model_validator(mode="after")
    def _derive(self):
        self.url = f"/orders/{self.id}"
        return self


class Audited(Order):
    audit: Audit = Field(default_factory=Audit)
    gift: Line = Field(default_factory=lambda: Line("card"))


ORDER = b'{"lines": [{"item": "tea"}, {"item": "milk"}]}'


async def submit(cluster, payload, agent):
    cluster.work(agent)
    return (await cluster.client.tasks.submit("default", payload, type="work")).task_id


async def entries(cluster, task_id):
    journal = await cluster.client.journal.read(task_id)
    return [one for one in journal if one.key == "generated defaults"]


def sleeper(kind, seen):
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def work(ctx: Context, order: kind) -> None:
        seen.append(order)
        await ctx.wait("go")

    return agent


@pytest.mark.slow
async def test_a_payload_keeps_its_values_through_crashes_waits_and_retries():
    async def scenario(cluster):
        agent, seen = Agent(), []

        @agent.task(retry=Retry(2))
        async def work(ctx: Context, order: Audited) -> None:
            seen.append(order)
            await ctx.step(str, order.id)
            await ctx.sleep(5_000)
            if len(seen) < 3:
                raise ConnectionError

        task_id = await submit(cluster, ORDER, agent)
        await cluster.client.tasks.result(task_id, timeout_ms=600_000)
        (entry,) = await entries(cluster, task_id)
        assert b"not recorded" not in entry.outcome
        first = seen[0]
        assert len(seen) >= 3
        assert all(one == first and one.model_fields_set == {"lines", "url"} for one in seen)
        assert len({first.id, first.audit.trace, *[one.id for one in first.lines]}) == 4

    await crash_everywhere(scenario)


@pytest.mark.parametrize("form", ["thread", "named", "registry", "restart"])
async def test_other_forms_of_handlers(cluster, form):
    agent, seen = Registry() if form == "registry" else Agent(), []

    def thread(ctx: TaskContext, order: Order) -> None:
        seen.append(order)
        ctx.sleep(5_000)

    async def named(ctx: Context, lines: list[Line], token: UUID = Field(default_factory=uuid4)):  # noqa: B008
        seen.append((lines, token))
        await ctx.sleep(5_000)

    async def registry(order: Order, ctx) -> None:
        seen.append(order)
        await ctx.sleep(5_000)

    async def restart(ctx: Context, order: Order) -> None:
        if order.lines:
            await ctx.restart({})
        await registry(order, ctx)

    agent.task(name="work")(locals()[form])
    await cluster.client.tasks.result(await submit(cluster, ORDER, agent))
    assert len(seen) == 2
    assert seen[0] == seen[1]


@pytest.mark.parametrize(
    ("payload", "count"), [(b'{"orderId": "%b"}' % (b"0" * 32), 0), (ORDER, 1)]
)
async def test_only_a_generated_value_costs_a_write(cluster, payload, count):
    task_id = await submit(cluster, payload, sleeper(Order, []))
    await cluster.advance(60)
    await cluster.client.tasks.signal(task_id, "go")
    await cluster.client.tasks.result(task_id)
    assert len(await entries(cluster, task_id)) == count


async def test_secrets_and_objects_are_not_recorded(cluster):
    class Job(BaseModel):
        model_config = ConfigDict(arbitrary_types_allowed=True)
        key: SecretStr = Field(default_factory=lambda: SecretStr("from the environment"))
        done: threading.Event = Field(default_factory=threading.Event)

    task_id = await submit(cluster, b"{}", sleeper(Job, seen := []))
    await cluster.advance(60)
    assert seen[0].key.get_secret_value() == "from the environment"
    assert not await entries(cluster, task_id)


async def test_a_deploy_may_rename_the_class_and_add_a_field(cluster):
    seen, generated = [], (UUID, Field(default_factory=uuid4))
    workers = cluster.work(sleeper(create_model("Old", id=generated), seen))
    task_id = (await cluster.client.tasks.submit("default", b"{}", type="work")).task_id
    await cluster.advance(60)
    await workers.stop()
    agent, kind = Agent(), create_model("New", other=generated, id=generated)

    @agent.task()
    async def work(ctx: Context, order: kind) -> None:
        seen.append(order)
        await ctx.wait("go")
        await ctx.sleep(5_000)

    cluster.work(agent)
    await cluster.client.tasks.signal(task_id, "go")
    await cluster.client.tasks.result(task_id)
    old, new, again = seen
    assert new == again
    assert old.id == new.id != new.other


@pytest.mark.parametrize("payload", [None, b'{"tags": ["new"]}'])
async def test_a_fork_keeps_the_values_unless_it_has_another_payload(cluster, payload):
    task_id = await submit(cluster, ORDER, sleeper(Order, seen := []))
    await cluster.advance(60)
    await cluster.client.tasks.fork(task_id, after=1, payload=payload)
    await cluster.advance(60)
    source, fork = seen
    assert (fork.id == source.id) == (payload is None)


async def test_the_entry_does_not_make_a_patch_look_late(cluster):
    agent, answers, errors = Agent(), [], [ConnectionError()]

    @agent.task()
    async def work(ctx: Context, order: Order) -> None:
        if errors:
            raise errors.pop()
        answers.append(await ctx.patched("new"))

    await cluster.client.tasks.result(await submit(cluster, ORDER, agent))
    assert answers == [True]


async def test_an_offline_replay_sees_the_same_values(cluster):
    agent, seen = Agent(), []

    @agent.task()
    async def work(ctx: Context, order: Order) -> str:
        seen.append(order)
        return await ctx.step(repr, order.id)

    task_id = await submit(cluster, ORDER, agent)
    await cluster.client.tasks.result(task_id)
    assert (await replayed(cluster.client, agent, task_id)).endswith("returns the recorded result")
    assert seen[0] == seen[1]


async def test_a_node_keeps_the_values_for_an_upstream_result(cluster):
    agent, seen = Agent(), []

    @agent.task()
    async def source() -> Any:
        return {}

    @agent.task()
    async def work(ctx: Context, order: Order, count: int) -> None:
        seen.append(order)
        await ctx.sleep(5_000)

    flow = agent.workflow(name="flow")(lambda: work.node(source.node(), 1))
    cluster.work(agent)
    await (await flow.start()).result()
    assert seen[0] == seen[1]


@pytest.mark.slow
async def test_signals_messages_and_results_keep_their_values():
    async def scenario(cluster):
        agent, runs = Agent(), []

        @agent.task()
        async def child() -> Order:
            return {}

        @agent.task(retry=Retry(1))
        async def work(ctx: Context) -> None:
            for _ in range(3):
                await ctx.send("orders", {})
            message = await ctx.receive("orders", returns=Order)
            batch = await ctx.receive_batch("orders", returns=Order, quiet_ms=10)
            signals = await asyncio.gather(*[ctx.wait(one, returns=Order) for one in "ab"])
            result = await ctx.call(child)
            runs.append([message, *[one.value for one in batch], *signals, result])
            await ctx.sleep(5_000)

        cluster.work(agent)
        task = await work.submit()
        for name in "ab":
            await task.signal(name, {})
        await task.result()
        assert len({one.id for one in runs[0]}) == 6
        assert len(runs) >= 2
        assert all(one == runs[0] for one in runs)

    await crash_everywhere(scenario, sample=4)
