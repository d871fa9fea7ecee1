"""`explore` finds no failure in the examples. The support desk's test is in tests/adapters."""

from __future__ import annotations

import asyncio
from datetime import timedelta
from functools import cache
from types import SimpleNamespace

import pytest

from agentnode import TaskFailedError, WorkflowFailedError, hours, micro
from coord.client import Budget, NodeState, TaskState
from coord.testing import LocalCluster, explore
from examples import (
    evaluation,
    handover,
    on_dask,
    placement,
    planner,
    recommender,
    saga,
    training,
    try_confirm_cancel,
)
from examples.hello import tasks as hello
from examples.tested_agent import orders

pytestmark = [pytest.mark.integration, pytest.mark.slow]

booked: list[str] = []


@pytest.fixture(autouse=True)
def small_and_in_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(evaluation, "PROMPTS", evaluation.PROMPTS[:2])
    monkeypatch.setattr(recommender, "SHARDS", 2)
    monkeypatch.setattr(training, "data_of", cache(training.data_of))
    monkeypatch.setattr(orders, "time", SimpleNamespace(sleep=lambda seconds: None))
    monkeypatch.setattr(orders, "_book", lambda order: booked.append(order) or order)


async def every_mark_counts_once(cluster: LocalCluster) -> None:
    cluster.work(evaluation.agent, workers=2)
    ranking = await (await evaluation.evaluation.start(2)).result()
    for prompt in evaluation.PROMPTS:
        scores = [await evaluation.evaluate(evaluation.Case(prompt, number)) for number in (0, 1)]
        assert ranking[prompt] == sum(score.mark for score in scores)


async def a_conversation_keeps_its_history(cluster: LocalCluster) -> None:
    cluster.work(handover.agent, workers=2)
    names = ("triage", "shipping", "shipping", "billing")
    assert await handover.converse(cluster.client, "ann") == [
        f"This is {name}, answering your question number {number}."
        for number, name in enumerate(names, 1)
    ]


async def the_first_tasks_finish(cluster: LocalCluster) -> None:
    cluster.work(hello.agent)
    assert await (await hello.hello.submit("Ada")).result() == "Hello, Ada!"
    assert await (await hello.total.submit([1, 2, 3], start=4)).result() == {"total": 10}
    notes = await (await hello.research.submit("tides")).result()
    assert notes == [f"the {part} of tides" for part in ("history", "causes", "effects")]
    try:
        assert (await (await hello.announce.submit("news")).result()).startswith("announced")
    except TaskFailedError as error:
        if "UnfinishedSideEffectError" not in error.last_error:  # at most once, by design
            raise


async def an_approved_article_is_published(cluster: LocalCluster) -> None:
    cluster.work(hello.agent)
    run = await hello.article.start("tides")
    await run.wait_for_approval("editor")
    await run.decide("editor", approve=True)
    assert await run.result() == "All about the history of tides. All about the future of tides."


async def every_review_is_scored(cluster: LocalCluster) -> None:
    cluster.work(on_dask.agent, workers=2)
    handles = await on_dask.review.map(range(3))
    assert [await handle.result() for handle in handles] == [1, 2, 3]


async def tasks_run_where_their_resources_are(cluster: LocalCluster) -> None:
    cluster.work(placement.agent, name="big", resources={"memory-gb": 16})
    cluster.work(placement.agent, name="gpu", resources={"gpu": 1})
    run = await placement.search_engine.start("one two one")
    assert await run.result() == "published: model of 3 words, index of 2 words"
    workers = await placement.workers_by_node(cluster.client, run.workflow_id)
    assert (workers["index"][:3], workers["train"][:3]) == ("big", "gpu")


async def a_plan_is_answered_in_order(cluster: LocalCluster) -> None:
    cluster.work(planner.agent)
    run = await planner.investigate.start("Where did they drop?")
    await cluster.client.limits.set(
        planner.BUDGET, budget=Budget(micro("1")), by="workflow:investigate"
    )
    assert await run.result() == "only online, for all products"


async def the_newest_model_ends_up_in_service(cluster: LocalCluster) -> None:
    client = cluster.client
    cluster.work(recommender.agent, workers=2)
    await recommender.agent.put_schedules()
    start = cluster.now.replace(year=2029, month=12, day=30, hour=0)
    await client.schedules.backfill(
        "retrain", start, start + timedelta(days=2) - timedelta(hours=1)
    )
    while len(runs := await client.workflows.list(attributes={"coord/schedule": "retrain"})) < 2:
        await cluster.advance(seconds=1)
    for run in runs:
        await recommender.retrain.handle(run.workflow_id).result()
    rollout = await recommender.load(client, recommender.ROLLOUT)
    assert rollout == {"stable": "2029-12-30", "candidate": "2029-12-30", "share": 100}


async def an_unpaid_trip_is_undone(cluster: LocalCluster) -> None:
    cluster.work(saga.agent)
    run = await saga.book_trip.start(saga.Trip(traveller="Bob", card="expired"), id="trip")
    with pytest.raises(WorkflowFailedError, match="the card has expired"):
        await run.result()
    await run.wait_for_handlers()
    tasks = await cluster.client.tasks.list("saga")
    undone = [task.result.decode() for task in tasks if task.type == "cancel"]
    assert undone == [f'"cancelled the {what} for Bob"' for what in ("car", "room", "flight")]


async def an_order_is_booked_at_most_once(cluster: LocalCluster) -> None:
    booked.clear()
    cluster.work(orders.agent)
    submitted = await orders.book.submit("order-7")
    (task,) = await cluster.client.tasks.wait([submitted.task_id], timeout_ms=hours(1))
    if task.state is TaskState.COMPLETED:
        assert booked == ["order-7"]
    else:
        assert "UnfinishedSideEffectError" in task.last_error
        assert booked in ([], ["order-7"])


async def all_agents_end_with_the_same_weights(cluster: LocalCluster) -> None:
    cluster.work(training.agent, workers=2, slots=1)
    report = await (await training.training.start(2)).result()
    weights, shards = [0.0] * 4, range(training.SHARDS)
    for _ in range(2):
        weights = training.average([training.descend(shard, weights) for shard in shards])
    assert report.weights == [weights] * len(shards)


async def holds_are_confirmed_or_released(cluster: LocalCluster) -> None:
    cluster.work(try_confirm_cancel.agent)
    lisbon, venice = await asyncio.gather(
        *(try_confirm_cancel.reserve_trip.start(city) for city in ("Lisbon", "Venice"))
    )
    assert await lisbon.result() == "confirmed flight in Lisbon, confirmed room in Lisbon"
    with pytest.raises(WorkflowFailedError, match="no room left"):
        await venice.result()
    assert (await venice.info()).node("hold_flight").state is NodeState.COMPENSATED


@pytest.mark.parametrize("seconds", [0.3, pytest.param(30, marks=pytest.mark.long)])
@pytest.mark.parametrize(
    "scenario",
    [
        every_mark_counts_once,
        a_conversation_keeps_its_history,
        the_first_tasks_finish,
        an_approved_article_is_published,
        every_review_is_scored,
        tasks_run_where_their_resources_are,
        a_plan_is_answered_in_order,
        the_newest_model_ends_up_in_service,
        an_unpaid_trip_is_undone,
        an_order_is_booked_at_most_once,
        all_agents_end_with_the_same_weights,
        holds_are_confirmed_or_released,
    ],
)
async def test_an_example_survives_faults(scenario, seconds: float) -> None:
    assert await explore(scenario, seconds=seconds)
