"""Tasks that are submitted by name get the options that workers have declared."""

import asyncio
import json
from dataclasses import dataclass, replace
from datetime import timedelta
from enum import Enum
from typing import NamedTuple
from uuid import UUID

import pytest
from pydantic import BaseModel, Field

from agentnode import Agent, Concurrency, Context, Rate, Retry, key
from coord.client import InvalidArgumentError, Parent, PayloadForm, TaskSpec
from coord.workflow.files import read_text
from tests.support.deployments import checked_cluster

app = Agent(queue="q")
ID = UUID(int=0xABCDEF)
PADDING = "x" * 20_000


class Tier(str, Enum):  # noqa: UP042 - its text differs from its JSON
    GOLD = "gold"


class Spot(NamedTuple):
    row: int
    seat: int = 9


@dataclass
class Buyer:
    id: UUID
    tier: Tier = Tier.GOLD


class Order(BaseModel, populate_by_name=True):
    buyer: Buyer
    shop: str = Field("main", alias="shopName")
    spot: Spot = Field(default_factory=lambda: Spot(1, 2))


@app.task(concurrency=Concurrency(key("account")), retry=Retry(1), aliases=["move"])
async def transfer(account: str | int | None, cents: int, memo: str = "") -> None:
    await asyncio.sleep(1)


@app.task(
    fairness=key("order.shop"),
    affinity=key("order.buyer.id"),
    labels={"tier": key("order.buyer.tier"), "seat": key("order.spot.seat"), "team": "a"},
)
async def ship(order: Order) -> None: ...


@app.task(fairness=key("tenant"), delay_ms=key("after"), labels={"tenant": key("tenant")})
async def crawl(urls: list[str], tenant: str = "free", after: timedelta | None = None) -> None: ...


@app.task(fairness=key("user"), priority=4, rate=Rate(100), requires=["zone!=x"], retry=Retry(2))
async def greet(user: str = "guest") -> str:
    return user


@app.task(fairness=key("doc.owner"))
async def store(doc: dict[str, str], copies: int = 1) -> dict[str, str]:
    return doc


@app.task(retry=Retry(1))
async def fail(ctx: Context) -> None:
    raise TimeoutError


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        running.work(app, slots=8)
        await running.settle()
        yield running


def encoded(payload):
    return payload if isinstance(payload, bytes) else json.dumps(payload).encode()


async def stored(cluster, task):
    spec = (await cluster.client.tasks.get(task.task_id)).spec
    return replace(spec, payload=b"")


async def by_name(cluster, name, payload, **options):
    task = await cluster.client.tasks.submit("q", encoded(payload), type=name, **options)
    return await stored(cluster, task)


async def test_a_declared_key_serializes_tasks_and_a_single_attempt_is_not_retried(cluster):
    await transfer.submit("ann", 1)
    for account in "ann", "ann", "bob":
        await by_name(cluster, "transfer", {"account": account, "cents": 1})
    await by_name(cluster, "fail", b"")
    await cluster.advance(1.5)
    queue = await cluster.client.queues.get("q")
    assert (queue.completed_total, queue.claimed, queue.dead, queue.retried_total) == (2, 1, 1, 0)


async def test_every_payload_form_yields_the_options_that_the_sdk_computes(cluster):
    buyer, order = {"id": ID.hex.upper()}, Order(buyer=Buyer(ID), shop="s", spot=Spot(3))
    for function, payload, *args in [
        (transfer, {"account": "änn", "cents": 1}, "änn", 1),
        (transfer, [10**30, 1], 10**30, 1),
        (transfer, [None, 1], None, 1),
        (transfer, ["ann", 1, PADDING], "ann", 1),  # compressed
        (ship, {"buyer": buyer}, Order(buyer=Buyer(ID))),
        (ship, {"buyer": buyer | {"tier": "gold"}, "shopName": "s", "spot": [3]}, order),
        (ship, {"buyer": buyer, "shop": "s", "spot": [3, 9]}, order),
        (crawl, ["a", "b"], ["a", "b"]),
        (crawl, [], []),
        (crawl, [["a"], "b"], ["a"], "b"),
        (crawl, {"urls": [], "after": "PT2S"}, [], "free", timedelta(seconds=2)),
        (greet, b""),
        (greet, "ann", "ann"),
        (store, {"owner": "ann"}, {"owner": "ann"}),
        (store, {"doc": {"owner": "ann"}}, {"owner": "ann"}),
    ]:
        found = await by_name(cluster, function.name, payload)
        assert found == await stored(cluster, await function.submit(*args)), payload


async def test_a_key_is_read_from_an_uploaded_payload(cluster):
    pointer = await cluster.client.blobs.upload_value(encoded(["ann", 1, PADDING * 60]), queue="q")
    assert (await by_name(cluster, "move", pointer)).concurrency_key == "ann"


async def test_an_unusable_key_rejects_the_whole_request(cluster):
    good = TaskSpec("q", b'["ann", 1]', type="transfer")
    keys = [[one, 1] for one in (True, 1.5, [], "a\n", "\ud800", "x" * 300)]
    for payload in b"\xff", b"[" * 500, b'["ann", 1,]':
        with pytest.raises(InvalidArgumentError, match="not valid JSON"):
            await cluster.client.tasks.submit_many([good, replace(good, payload=payload)])
    for payload in b"", {"cents": 1}, {"memo": PADDING}, *keys:
        with pytest.raises(
            InvalidArgumentError, match="concurrency_key from its argument 'account'"
        ):
            await cluster.client.tasks.submit_many([good, replace(good, payload=encoded(payload))])
    assert await cluster.client.queues.list() == []


async def test_the_request_wins_and_a_payload_form_opts_out(cluster):
    await cluster.client.limits.set("own", slots=1)
    own = {"fairness_key": "f", "priority": 1, "limits": {"own": 1}, "requires": ["zone=y"]}
    spec = await by_name(cluster, "greet", b"not json", **own)
    assert (spec.fairness_key, spec.priority, spec.max_attempts) == ("f", 1, 2)
    assert (spec.limits, spec.requires) == ({"own": 1, "q/greet": 1}, ("zone=y",))
    spec = await by_name(cluster, "greet", "ann", payload_form=PayloadForm.SINGLE)
    assert (spec.fairness_key, spec.priority) == ("", 0)


async def test_each_task_of_a_batch_keeps_its_own_options_and_payload(cluster):
    given = [("a", 0), ("b", 0), ("c", 9), ("d", 0)]
    specs = [TaskSpec("q", encoded(user), priority, user, "greet") for user, priority in given]
    tasks = await cluster.client.tasks.submit_many(specs)
    for (user, priority), task in zip(given, tasks, strict=True):
        assert await greet.handle(task.task_id).result() == user
        spec = await stored(cluster, task)
        assert (spec.fairness_key, spec.idempotency_key, spec.priority) == (
            user,
            user,
            priority or 4,
        )


async def test_declared_labels_take_precedence_over_inherited_ones(cluster):
    tasks = cluster.client.tasks
    await tasks.submit("other", b"", labels={"tenant": "old", "run": "7"}, fairness_key="old")
    (held,) = await tasks.claim(["other"])
    spec = TaskSpec("q", b'[[], "new"]', type="crawl")
    (child,) = await tasks.submit_many([spec], parent=Parent(held.task_id, held.fencing_token))
    spec = await stored(cluster, child)
    assert (spec.labels, spec.fairness_key) == ({"tenant": "new", "run": "7"}, "new")


@pytest.mark.parametrize(
    ("account", "own", "expected"), [("ann", "", "bob"), (None, "", "bob"), ("ann", "k", "k")]
)
async def test_a_fork_takes_its_key_from_a_new_payload(cluster, account, own, expected):
    tasks = cluster.client.tasks
    source = await tasks.submit("q", encoded([account, 1]), type="transfer", concurrency_key=own)
    fork = await tasks.fork(source.task_id, after=0, payload=b'["bob", 1]')
    assert (await stored(cluster, fork)).concurrency_key == expected


async def test_schedules_and_gangs(cluster):
    client, spec = cluster.client, TaskSpec("q", b'"ann"', type="greet")
    await client.schedules.put("s", every_ms=60_000, task=spec)
    await client.tasks.submit_gang([spec] * 2)
    await cluster.advance(61)
    assert await tenants(cluster, "greet") == ["ann"] * 3
    with pytest.raises(InvalidArgumentError, match=r"declared.*could never"):
        await client.tasks.submit_gang([TaskSpec("q", b'["a", 1]', type="transfer")] * 2)
    with pytest.raises(InvalidArgumentError, match=r"declared.*may differ"):
        await client.tasks.submit_gang([spec, replace(spec, payload=b'"bob"')])


async def tenants(cluster, name):
    tasks = await cluster.client.tasks.list("q")
    return sorted(one.spec.fairness_key for one in tasks if one.type == name)


FLOW = """
name: flow
on_exit: {queue: q, type: fail}
nodes:
  nap: {sleep_ms: 10}
  whole: {queue: q, type: store, compensate: {queue: q, type: store}}
  named: {queue: q, type: store, after: [nap, whole], input: {doc: whole}}
  next: {queue: q, type: store, after: [named]}
  field: {queue: q, type: greet, after: [nap], input: {user: {input: owner}}}
  fixed: {queue: q, type: greet, args: bob}
  each: {queue: q, type: greet, map: {over: {value: [cy, di]}}}
  keyless: {queue: q, type: store, args: {}, after: [next, field, fixed, each]}
"""


@pytest.mark.slow
@pytest.mark.parametrize("text", ["", PADDING], ids=["inline", "on disk"])
async def test_the_nodes_of_a_workflow_file(cluster, text):
    flows = cluster.client.workflows
    await flows.start(read_text(FLOW), {"owner": "ann", "text": text}, workflow_id="w")
    await cluster.advance(30)
    assert "cannot set fairness_key=doc.owner" in (await flows.get("w")).error
    assert await tenants(cluster, "store") == ["ann"] * 4
    assert await tenants(cluster, "greet") == ["ann", "bob", "cy", "di"]
    queue = await cluster.client.queues.get("q")
    assert (queue.dead, queue.retried_total) == (1, 0)


@pytest.mark.parametrize("count", [1, 200], ids=["compressed", "inline"])
async def test_complex_payloads_are_parsed_outside_the_node(cluster, monkeypatch, count):
    def fail_to_parse(payload):
        raise AssertionError("parsed on the event loop")

    monkeypatch.setattr("coord.core.tasks.declared.arguments.parse_json", fail_to_parse)
    await cluster.client.queues.pause("q")
    rows, names = [[]] * (40_000 // count), [f"{at:03}" for at in range(count)]
    specs = [TaskSpec("q", encoded({"owner": one, "rows": rows}), type="store") for one in names]
    await cluster.client.tasks.submit_many(specs)
    tasks = await cluster.client.tasks.list("q", limit=count)
    assert [one.spec.fairness_key for one in tasks] == names
