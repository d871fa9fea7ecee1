"""A request with an ID is repeated after a deploy has added optional fields."""

import asyncio
import dataclasses

import pytest
from pydantic import BaseModel, Field

from agentnode import Agent, Context
from coord.client import FailedPreconditionError
from tests.support.deployments import checked_cluster


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        yield running


@dataclasses.dataclass
class OldSource:
    url: str


@dataclasses.dataclass
class NewSource:
    url: str
    depth: int = 1


class Old(BaseModel):
    question: str
    words: int = 100
    sources: list[OldSource] = []


class Appended(Old):
    language: str = "en"
    tags: list[str] = Field(default_factory=list)


class Inserted(BaseModel):
    question: str
    language: str = "en"
    words: int = 100
    sources: list[OldSource] = []


class Nested(Old):
    sources: list[NewSource] = []


def request(kind, question="why", **fields):
    return kind(question=question, sources=[{"url": "a"}, {"url": "b"}], **fields)


def release(kind, *, parameter=False):
    agent = Agent()

    async def plain(request: kind) -> str:
        return request.question

    async def with_parameter(request: kind, urgent: bool = False) -> str:
        return request.question

    return agent, agent.task(name="research")(with_parameter if parameter else plain)


def conflict():
    return pytest.raises(
        FailedPreconditionError, check=lambda e: e.reason == "IDEMPOTENCY_CONFLICT"
    )


@pytest.mark.slow
@pytest.mark.parametrize("has_completed", [False, True])
@pytest.mark.parametrize(
    ("kind", "parameter"),
    [(Appended, False), (Inserted, False), (Nested, False), (Old, True), (Nested, True)],
)
async def test_a_task_is_found_again(cluster, kind, parameter, has_completed):
    (agent, old), (_, new) = release(Old), release(kind, parameter=parameter)
    first = await old.options(idempotency_key="k").submit(request(Old))
    if has_completed:
        async with cluster.work(agent):
            await first.result()
    keyed = new.options(idempotency_key="k")
    again = await keyed.submit(request(kind))
    assert (again.task_id, again.existed) == (first.task_id, True)
    for other in request(kind, "how"), request(kind, words=5):
        with conflict():
            await keyed.submit(other)
    with conflict():
        await keyed.options(priority=3).submit(request(kind))
    assert len(await cluster.client.tasks.list("default")) == 1


@pytest.mark.parametrize("has_completed", [False, True])
async def test_a_value_for_the_new_field_is_other_content(cluster, has_completed):
    (agent, old), (_, new) = release(Old), release(Appended, parameter=True)
    first = await old.options(idempotency_key="k").submit(request(Old))
    if has_completed:
        async with cluster.work(agent):
            await first.result()
    changed_in_place = request(Appended)
    changed_in_place.tags.append("new")
    for arguments in (
        [request(Appended, language="de")],
        [changed_in_place],
        [request(Appended), True],
    ):
        with conflict():
            await new.options(idempotency_key="k").submit(*arguments)


async def test_a_field_that_the_repeat_lacks_is_other_content(cluster):
    await release(Appended)[1].options(idempotency_key="k").submit(request(Appended, language="de"))
    with conflict():
        await release(Old)[1].options(idempotency_key="k").submit(request(Old))


async def test_an_argument_is_not_mistaken_for_another(cluster):
    agent = Agent()

    @agent.task(name="count")
    async def old(start: int = 0) -> None: ...

    @Agent().task(name="count")
    async def new(start: int = 0, stop: int = 9) -> None: ...

    async with cluster.work(agent):
        await (await old.options(idempotency_key="k").submit(5)).result()
    with conflict():
        await new.options(idempotency_key="k").submit(stop=5)
    assert (await new.options(idempotency_key="k").submit(5)).existed


async def test_a_run_is_found_again(cluster):
    (before, old), (after, new) = release(Old), release(Appended)
    assert await asyncio.to_thread(before.run, old, request(Old), id="r") == "why"
    assert await asyncio.to_thread(after.run, new, request(Appended), id="r") == "why"
    assert len(await cluster.client.tasks.list("default")) == 1
    with pytest.raises(ValueError, match="different arguments"):
        await asyncio.to_thread(after.run, new, request(Appended, language="de"), id="r")


async def test_a_completed_workflow_is_found_again(cluster):
    def flow_of(kind):
        agent, task = release(kind)

        @agent.workflow()
        def flow(request: kind):
            return task.node(request)

        return agent, flow

    (agent, old), (_, new) = flow_of(Old), flow_of(Appended)
    async with cluster.work(agent):
        await (await old.start(request(Old), id="w")).result()
    assert (await new.start(request(Appended), id="w")).existed
    with conflict():
        await new.start(request(Appended, language="de"), id="w")


@pytest.mark.parametrize("kind", [Appended, Inserted, Nested])
@pytest.mark.parametrize("call", ["topics.publish", "mailboxes.send"])
async def test_a_message_is_a_duplicate(cluster, kind, call):
    service, method = call.split(".")
    send = getattr(getattr(cluster.client, service), method)
    first = await send("inbox", request(Old), message_id="m")
    again = await send("inbox", request(kind), message_id="m")
    assert (again.offset, again.duplicate) == (first.offset, True)
    for other in request(kind, words=5), request(Appended, language="de"), b"\xff", {"a": 1}:
        with conflict():
            await send("inbox", other, message_id="m")


async def test_a_handlers_message_is_a_duplicate(cluster):
    agent = Agent()

    @agent.task()
    async def forward(ctx: Context) -> bool:
        return (await ctx.send("inbox", request(Appended), message_id="m")).duplicate

    await cluster.client.mailboxes.send("inbox", request(Old), message_id="m")
    async with cluster.work(agent):
        assert await (await forward.submit()).result()


async def test_text_that_only_plain_json_can_hold_is_still_a_conflict(cluster):
    await cluster.client.topics.publish("notes", "\ud800 first", message_id="m")
    with pytest.raises(FailedPreconditionError) as refused:
        await cluster.client.topics.publish("notes", "\ud800 second", message_id="m")
    assert refused.value.reason == "IDEMPOTENCY_CONFLICT"
