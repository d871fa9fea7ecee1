"""The workflows in examples/ do what their pages say, on the real state machine in memory."""

from __future__ import annotations

import asyncio
import os
import re
from pathlib import Path

import pytest

from agentnode import micro
from coord.client import Budget, NodeState, WorkflowFailedError
from coord.demo.stdlib_report import workflow as report
from coord.demo.stdlib_report.corpus import library_folder, list_modules
from coord.demo.stdlib_report.single_process import compute_report
from coord.testing import LocalCluster
from examples import evaluation, handover, placement, planner, saga, training, try_confirm_cancel

pytestmark = pytest.mark.integration


@pytest.mark.slow
async def test_the_report_is_that_of_a_single_process(tmp_path: Path) -> None:
    async with LocalCluster() as cluster:
        cluster.work(report.agent, workers=2)
        handle = await report.stdlib_report.start(40, str(tmp_path / "report.md"))
        await handle.result()
    modules = list_modules(library_folder(), 40)
    assert (tmp_path / "report.md").read_text() == compute_report(library_folder(), modules)
    assert os.listdir(tmp_path) == ["report.md"]


@pytest.mark.slow
async def test_agents_hand_conversations_over_although_workers_crash() -> None:
    expected = [
        f"This is {name}, answering your question number {number}."
        for number, name in enumerate(("triage", "shipping", "shipping", "billing"), 1)
    ]
    async with LocalCluster(seed=3, crash_permille=50) as cluster:
        cluster.work(handover.agent, workers=2, lease_ttl_ms=1_000)
        talks = [handover.converse(cluster.client, name) for name in ("ann", "bob")]
        for answers in await asyncio.gather(*talks):
            assert answers == expected
        cluster.check_replays()
    assert cluster.crashes


@pytest.mark.slow
async def test_all_evaluations_are_in_the_ranking() -> None:
    async with LocalCluster() as cluster:
        cluster.work(evaluation.agent, workers=2, slots=20)
        ranking = await (await evaluation.evaluation.start(10)).result()
    assert ranking.keys() == set(evaluation.PROMPTS)
    assert [*ranking.values()] == sorted(ranking.values(), reverse=True)


@pytest.mark.slow
async def test_four_agents_end_with_equal_weights_although_one_is_killed() -> None:
    async with LocalCluster() as cluster:
        names = [f"agent-{number}" for number in range(training.SHARDS)]
        agents = {name: cluster.work(training.agent, name=name, slots=1) for name in names}
        report = await training.main(lambda name: agents[name].kill(), rounds=3)
        cluster.check_replays()
        tasks = await cluster.client.tasks.list(queue="training")
    assert sum(task.lost_leases for task in tasks) == 1
    weights = [0.0] * 4
    for _ in range(3):
        weights = training.average([training.descend(shard, weights) for shard in range(4)])
    assert report.weights == [weights] * 4
    assert report.accuracy > 0.8


async def test_a_task_waits_for_a_machine_with_a_gpu() -> None:
    async with LocalCluster() as cluster:
        cluster.work(placement.agent, resources={"memory-gb": 16})
        handle = await placement.search_engine.start("one two one")
        await cluster.advance(minutes=1)
        states = {node.name: node.state for node in (await handle.info()).nodes}
        assert states["index"] is NodeState.DONE
        assert states["train"] is NodeState.OPEN
        cluster.work(placement.agent, resources={"gpu": 1})
        assert await handle.result() == "published: model of 3 words, index of 2 words"


async def test_the_steps_that_a_planner_adds_share_its_budget() -> None:
    async with LocalCluster() as cluster:
        cluster.work(planner.agent)
        handle = await planner.investigate.start("Why did sales drop?")
        await cluster.advance(minutes=1)
        assert "budget" in str(await cluster.client.workflows.explain(handle.workflow_id))
        more = Budget(micro("0.10"))
        await cluster.client.limits.set(planner.BUDGET, budget=more, by="workflow:investigate")
        assert (await handle.result()).startswith("only online, for all products, since Monday")


async def test_a_planner_that_goes_round_in_circles_is_stopped() -> None:
    async with LocalCluster() as cluster:
        cluster.work(planner.agent)
        more = Budget(micro("1"))
        await cluster.client.limits.set(planner.BUDGET, budget=more, by="workflow:investigate")
        handle = await planner.investigate.start("Which came first, the chicken or the egg?")
        with pytest.raises(WorkflowFailedError, match="max_repeats guard allows at most 3"):
            await handle.result()


@pytest.mark.slow
async def test_the_saga_undoes_the_trip_whose_payment_fails(
    capsys: pytest.CaptureFixture[str],
) -> None:
    async with LocalCluster() as cluster:
        cluster.work(saga.agent)
        await saga.main()
        stay = await cluster.client.workflows.get("trip-bob/stay")
    ann, bob = capsys.readouterr().out.split("trip-bob is failed")
    assert "compensated" not in ann
    assert "case trip-ann is closed as completed" in ann
    assert bob.count("compensated") == 2
    assert re.search(r"Sorry, Bob: .*the card has expired", bob)
    assert {node.state for node in stay.nodes} == {NodeState.COMPENSATED}


async def test_holds_are_confirmed_only_if_all_succeed(capsys: pytest.CaptureFixture[str]) -> None:
    async with LocalCluster() as cluster:
        cluster.work(try_confirm_cancel.agent)
        await try_confirm_cancel.main()
        venice = await cluster.client.workflows.get("venice")
    assert "confirmed flight in Lisbon, confirmed room in Lisbon" in capsys.readouterr().out
    assert "no room left in Venice" in venice.error
    assert venice.node("hold_flight").state is NodeState.COMPENSATED
    assert not venice.node("confirm_flight").task_ids


async def test_a_failing_confirmation_cancels_no_hold() -> None:
    async with LocalCluster() as cluster:
        handle = await try_confirm_cancel.reserve_trip.start("Lisbon")
        for kind in ("try_hold", "try_hold", "confirm"):
            (claim,) = await cluster.client.tasks.claim(["holds"])
            assert claim.type == kind
            await cluster.client.tasks.complete(claim, b'"hold"')
        (claim,) = await cluster.client.tasks.claim(["holds"])
        await cluster.client.tasks.fail(claim, "provider is down", retryable=False)
        cluster.work(try_confirm_cancel.agent)
        await cluster.advance(hours=1)
        assert await handle.redrive() == 1
        assert "confirmed" in await handle.result()
