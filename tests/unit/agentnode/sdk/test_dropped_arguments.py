"""A worker does not run a task if it would drop a field that a task function has sent."""

import json
from dataclasses import dataclass, replace

import pytest
from pydantic import AliasChoices, BaseModel, Field

from agentnode import Agent
from tests.support.offline import verdicts
from tests.support.strict import claiming_as_last_release


class Old(BaseModel):
    table: str


class New(Old):
    dry_run: bool = False


class Migrated(Old):
    preview: bool = Field(False, validation_alias=AliasChoices("preview", "dry_run"))


@dataclass
class Plain:
    table: str
    dry_run: bool


REQUEST = New(table="users", dry_run=True)


def release(kind, style="single"):
    agent = Agent()

    async def single(request: kind) -> str:
        return "listed" if True in dict(request).values() else "deleted"

    def named(request: kind, limit: int = 0) -> str:
        return "listed" if True in dict(request).values() else "deleted"

    return agent, agent.task(name="purge")(single if style == "single" else named)


async def parked_on_old_worker(cluster, kind=New, request=REQUEST, style="single"):
    cluster.work(release(Old, style)[0])
    handle = await release(kind, style)[1].submit(request)
    await cluster.advance(5)
    reason = (await cluster.client.tasks.get(handle.task_id)).parked
    assert "would drop the field 'dry_run' of the arguments of 'purge'" in reason
    assert "start a worker" in (await cluster.client.tasks.explain(handle.task_id)).summary
    return handle


@pytest.mark.parametrize(
    ("sent", "request_", "style", "fixed"),
    [(New, REQUEST, "single", New), (Plain, Plain("users", True), "named", Migrated)],
)
async def test_the_task_waits_for_a_worker_that_knows_the_field(
    cluster, sent, request_, style, fixed
):
    handle = await parked_on_old_worker(cluster, sent, request_, style)
    cluster.work(release(fixed, style)[0])
    assert await handle.result() == "listed"


async def test_an_operator_can_drop_the_field(cluster):
    handle = await parked_on_old_worker(cluster)
    await cluster.client.tasks.resolve(handle.task_id, keep=True)
    assert await handle.result() == "deleted"


async def test_check_foresees_it(cluster):
    await release(New)[1].submit(REQUEST)
    assert await verdicts(cluster.client, release(Old)[0]) == {"parked": 1}


async def test_other_programs_may_send_unknown_fields(cluster):
    agent, purge = release(Old)

    @agent.subscribe("purges", subscription="purges")
    async def subscriber(request: Old) -> None: ...

    foreign = replace(purge.spec(Old(table="")), payload=REQUEST.model_dump_json().encode())
    await cluster.client.tasks.submit_many([foreign])
    await purge.submit(REQUEST.model_dump())  # as a route forwards a webhook's event
    await cluster.client.topics.publish("purges", REQUEST)
    cluster.work(agent)
    await cluster.advance(5)
    assert [one.state.name for one in await cluster.client.tasks.list()] == ["COMPLETED"] * 3


async def test_a_spared_run_is_not_parked(cluster):
    with claiming_as_last_release():
        cluster.work(release(Old)[0])
        assert await (await release(New)[1].submit(REQUEST)).result() == "deleted"


@pytest.mark.parametrize("has_ended", [False, True])
async def test_a_key_still_finds_the_task_that_the_last_release_has_submitted(cluster, has_ended):
    agent, purge = release(New)
    purge, request = purge.options(idempotency_key="k"), New(table="users")
    spec, payload = purge.spec(request), b'{"table":"users","dry_run":false}'
    assert json.loads(spec.payload) == json.loads(payload)
    (first,) = await cluster.client.tasks.submit_many([replace(spec, payload=payload)])
    if has_ended:
        cluster.work(agent)
        await cluster.advance(5)
    assert (await purge.submit(request)).task_id == first.task_id
