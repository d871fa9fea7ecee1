"""Deploys with work in flight: repeated starts, parked payloads, renamed tasks and upgrades."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Annotated

import pytest
from pydantic import AfterValidator, create_model

from agentnode import Agent, Context, Rate, Retry, wait_for
from agentnode.runners.fingerprint import fingerprint_of
from coord.client import FailedPreconditionError, TaskState, WorkflowState
from tests.support.deployments import check_state, checked_cluster, release


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        yield running


def mailer(attempts=1, version="", text=str, threaded=False, **fields):
    agent, draft = Agent(version=version), create_model("Draft", text=(text, ...), **fields)

    def in_a_thread(given) -> str:
        return given.text

    async def on_the_loop(given) -> str:
        return given.text

    function = in_a_thread if threaded else on_the_loop
    function.__annotations__["given"] = draft
    send = agent.task(name="send", retry=Retry(attempts))(function)

    def reply(given):
        return send.node(given).after(wait_for("go"))

    reply.__annotations__["given"] = draft
    return SimpleNamespace(agent=agent, Draft=draft, send=send, reply=agent.workflow()(reply))


GOOD = mailer()
HI = GOOD.Draft(text="hi")


async def claims_of(cluster):
    """Return a number that every claim raises."""
    return max([task.mod_revision for task in await cluster.client.tasks.list("default")])


# ---- the same id


async def test_the_same_id_returns_the_first_run_after_a_deploy(cluster):
    first = await GOOD.reply.start(HI, id="order-7")
    newer = mailer(attempts=5)
    assert (await newer.reply.start(newer.Draft(text="hi"), id="order-7")).existed
    assert (await first.info()).digest == GOOD.reply.definition.digest
    with pytest.raises(FailedPreconditionError, match="input"):
        await newer.reply.start(newer.Draft(text="bye"), id="order-7")
    with pytest.raises(FailedPreconditionError, match="definition"):
        await release("").flow.start(id="order-7")


async def test_the_same_arguments_are_a_repeat_after_defaults_were_added(cluster):
    await GOOD.reply.start(HI, id="field")
    newer = mailer(tone=(str, "warm"))
    assert (await newer.reply.start(newer.Draft(text="hi"), id="field")).existed
    for given, attributes in ({"tone": "cold"}, {}), ({}, {"a": 1}):
        with pytest.raises(FailedPreconditionError):
            await newer.reply.start(
                newer.Draft(text="hi", **given), id="field", attributes=attributes
            )
    describe = Agent().workflow(name="flow")
    await describe(lambda name: wait_for("go")).start("ann", id="parameter")
    wider = describe(lambda name, language="en": wait_for("go"))
    assert (await wider.start("ann", id="parameter")).existed
    with pytest.raises(FailedPreconditionError, match="input"):
        await wider.start("ann", "de", id="parameter")


# ---- payloads that do not fit


@pytest.mark.slow
@pytest.mark.parametrize("threaded", [False, True])
async def test_a_payload_that_does_not_fit_is_parked_until_a_rollback(cluster, threaded):
    bad = cluster.work(mailer(threaded=threaded, tone=(str, ...)).agent, workers=3)
    task, flow = await GOOD.send.submit(HI), await GOOD.reply.start(HI)
    await flow.signal("go")
    await cluster.advance(1)
    before = await claims_of(cluster)
    await cluster.advance(hours=1)
    assert await claims_of(cluster) == before
    assert (await task.info()).attempt == 0
    check_state(cluster)
    explained = await cluster.client.tasks.explain(task.task_id)
    assert explained.reasons == ("PARKED",)
    assert "is not valid for handler 'send'" in explained.summary
    assert "tone" in (await cluster.client.workflows.explain(flow.workflow_id)).nodes[0].reason
    worker = (await cluster.client.workers.list())[0]
    assert (
        "has rejected their payloads"
        in (await cluster.client.workers.explain(worker.session_id)).summary
    )
    await bad.stop()
    cluster.work(GOOD.agent)
    assert [await task.result(timeout_ms=10), await flow.result(timeout_ms=10)] == ["hi", "hi"]


async def test_in_a_mixed_fleet_each_payload_finds_a_worker_without_delay(cluster):
    numbers = mailer(text=int)
    for app in numbers, GOOD, numbers, GOOD:
        cluster.work(app.agent, slots=1)
    await cluster.settle()
    texts = await GOOD.send.map([HI] * 6)
    counts = await numbers.send.map([numbers.Draft(text=7)] * 6)
    await cluster.advance(0.1)
    assert [await one.result(timeout_ms=1) for one in texts] == ["hi"] * 6
    # Its handler returns the number as a string, so it has run if that is what fails.
    for one in counts:
        assert "the result of handler" in (await one.info()).last_error


async def test_a_fix_that_the_fingerprint_misses_is_found_too(cluster):
    accepts = set()

    def checked(text):
        if cluster.client.session_id not in accepts:
            raise ValueError("not here")
        return text

    agent = mailer(text=Annotated[str, AfterValidator(checked)]).agent
    cluster.work(agent, name="first")
    await cluster.settle()
    second = cluster.work(agent, name="second")
    task = await GOOD.send.submit(HI)
    await cluster.advance(60)
    assert await task.status() is TaskState.READY
    accepts.add((await cluster.client.workers.list())[0].session_id)
    await second.stop()
    assert await task.result(timeout_ms=10) == "hi"


def test_fingerprints_tell_signatures_and_validators_apart():
    def of(**options):
        return fingerprint_of(mailer(**options).agent.registry)

    lower, upper = (
        AfterValidator(lambda text: text.lower()),
        AfterValidator(lambda text: text.upper()),
    )
    options = [{}, {"tone": (str, ...)}, {"text": int}]
    options += [{"text": Annotated[str, one]} for one in (lower, upper)]
    found = [of(**one) for one in options]
    assert len(set(found)) == len(found)
    assert found == [of(**one) for one in options]


async def test_a_new_required_parameter_parks_a_node(cluster):
    old, new = Agent(), Agent()
    first = old.task(name="first")(lambda: 1)
    add = old.task(name="add")(lambda a, b: a + b)
    new.task(name="first")(lambda: 1)
    new.task(name="add")(lambda a, b, c: a + b + c)
    cluster.work(new)
    flow = await old.workflow(name="sum")(lambda: add.node(first.node(), 2)).start()
    await cluster.advance(600)
    assert (
        "'c' is missing"
        in (await cluster.client.workflows.explain(flow.workflow_id)).nodes[0].reason
    )
    cluster.work(old)
    assert await flow.result() == 3


async def test_a_version_that_rejects_a_payload_does_not_keep_the_run(cluster):
    cluster.work(mailer(version="2", tone=(str, ...)).agent)
    flow = await GOOD.reply.start(HI)
    await flow.signal("go")
    await cluster.advance(60)
    cluster.work(mailer(version="1").agent)
    assert await flow.result(timeout_ms=10) == "hi"
    assert (await flow.info()).version == "1"


async def test_a_malformed_payload_without_a_form_still_fails(cluster):
    cluster.work(GOOD.agent)
    task = await cluster.client.tasks.submit("default", b'{"txet": 1}', type="send")
    await cluster.advance(1)
    found = await cluster.client.tasks.get(task.task_id)
    assert found.state is TaskState.DEAD
    assert "is not valid for" in found.last_error


# ---- aliases


def biller(charges, name, aliases=()):
    agent = Agent()

    @agent.task(name=name, aliases=aliases)
    async def charge(amount: int) -> int:
        charges.append(amount)
        return amount

    @agent.task()
    async def checkout(ctx: Context) -> int:
        first = await ctx.call(charge, 1)
        await ctx.wait("go")
        return first + await ctx.call(charge, 1)

    flow = agent.workflow(name="flow")(lambda: charge.node(3).after(wait_for("go")))
    return SimpleNamespace(agent=agent, charge=charge, checkout=checkout, flow=flow)


async def test_a_renamed_task_continues_tasks_nodes_and_journals_of_its_old_name(cluster):
    charges = []
    old, new = biller(charges, "bill"), biller(charges, "charge", ["bill"])
    async with cluster.work(old.agent):
        parent, flow = await old.checkout.submit(), await old.flow.start()
        await cluster.advance(1)
    queued = await old.charge.submit(2)
    cluster.work(new.agent)
    await parent.signal("go")
    await flow.signal("go")
    assert [await one.result() for one in (parent, queued, flow)] == [2, 2, 3]
    assert sorted(charges) == [1, 1, 2, 3]
    assert (await (await new.charge.submit(4)).info()).spec.type == "charge"


def test_aliases_are_checked():
    with pytest.raises(TypeError, match="aliases must be a list of names"):
        biller([], "charge", "bill")
    with pytest.raises(ValueError, match="'charge' and 'checkout' both handle tasks of type"):
        biller([], "charge", ["checkout"])


# ---- upgrades


def shipper(version, *, insured):
    agent = Agent(version=version)
    pack = agent.task(name="pack")(lambda: "packed")
    ship = agent.task(name="ship")(lambda what: f"{what} by {version}")
    insure = agent.task(name="insure", rate=Rate(10, 1_000))(lambda what: f"{what}, insured")

    @agent.workflow()
    def parcel():
        packed, paid = pack.node(), wait_for("go")
        last = ship.node(insure.node(packed).after(paid) if insured else packed).after(paid)
        wait_for("done").after(last)
        return last

    return agent, parcel


async def test_an_upgrade_takes_a_function_with_its_limits_and_its_version(cluster):
    (old_agent, old), (new_agent, new) = shipper("1", insured=False), shipper("2", insured=True)
    cluster.work(old_agent)
    cluster.work(new_agent)
    handle = await old.start()
    await cluster.advance(1)
    await new.upgrade(handle.workflow_id)
    await handle.signal("go")
    await handle.signal("done")
    assert await handle.result() == "packed, insured by 2"


async def test_many_runs_are_upgraded_and_a_refusal_does_not_stop_the_others(cluster):
    (_, old), (agent, new) = shipper("", insured=False), shipper("", insured=True)
    cluster.work(agent)
    regions = {"far": "eu", "paused": "eu", "early": "eu", "other": "us"}
    runs = {
        name: await old.start(id=name, attributes={"region": regions[name]}) for name in regions
    }
    await runs["far"].signal("go")
    await cluster.advance(1)
    await runs["paused"].pause()
    workflows, where = cluster.client.workflows, {"region": "eu"}
    matches = await workflows.upgrade_all(
        new, WorkflowState.RUNNING, attributes=where, dry_run=True
    )
    assert [one.workflow_id for one in matches] == ["early", "far"]
    results = await new.upgrade_all(attributes=where)
    assert [(one.workflow_id, "ship" in one.error) for one in results] == [
        ("early", False),
        ("paused", False),
        ("far", True),
    ]
    has_old = [(await one.info()).digest == old.definition.digest for one in runs.values()]
    assert has_old == [True, False, False, True]
