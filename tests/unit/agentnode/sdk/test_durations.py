"""A `timedelta` or a fraction means the same as milliseconds or thousandths."""

from __future__ import annotations

from datetime import timedelta

import pytest

from agentnode import Agent, Rate, Registry, Retry, WorkerConfig, approve, delay, wait_for
from agentnode.base.durations import to_ms, to_permille
from coord.client import Breaker, Budget, DeadlineError, TaskOptions, TaskSpec
from coord.client.tasks.convert import spec_message, task_message
from coord.testing import LocalCluster
from coord.workflow.builder import WorkflowBuilder

MINUTE = timedelta(minutes=1)
DURATIONS = [
    name for name in TaskOptions.__annotations__ if name.endswith("_ms") and "unix" not in name
]


def test_a_short_duration_does_not_become_the_default():
    assert to_ms(timedelta(microseconds=1)) == 1
    assert to_ms(timedelta()) == 0
    assert to_ms(timedelta.max) == 86_400_000 * 10**9
    assert to_ms(-MINUTE) == -60_000


@pytest.mark.parametrize("share", [1.0, 50.0, -0.1, 0.0001, float("nan")])
def test_a_float_that_is_no_fraction_is_refused(share):
    with pytest.raises(ValueError, match="use a fraction"):
        to_permille(share)


@pytest.mark.parametrize(
    ("name", "given", "meant"),
    [*[(name, MINUTE, 60_000) for name in DURATIONS], ("retry_jitter_permille", 0.25, 250)],
)
def test_task_options(name, given, meant):
    assert task_message("q", b"", {name: given}) == task_message("q", b"", {name: meant})
    assert spec_message(TaskSpec("q", **{name: given})) == task_message("q", b"", {name: meant})
    function = Agent().task(name="f", affinity_key="a")(lambda: None)
    message = spec_message(function.options(**{name: given}).spec())
    assert getattr(message.needs if "affinity" in name else message, name) == meant


def test_a_point_in_time_is_no_duration():
    with pytest.raises(TypeError, match="not_before_unix_ms cannot be"):
        task_message("q", b"", {"not_before_unix_ms": MINUTE})


def test_policies_and_settings():
    retry = Retry(backoff_initial_ms=MINUTE, backoff_max_ms=2 * MINUTE, retry_jitter_permille=0.5)
    spec = Agent().task(name="f", retry=retry)(lambda: None).spec()
    assert (spec.backoff_initial_ms, spec.backoff_max_ms) == (60_000, 120_000)
    assert spec.retry_jitter_permille == 500
    assert Rate(5, MINUTE) == Rate(5, 60_000)
    assert Budget(5, MINUTE) == Budget(5, 60_000)
    assert Breaker(0.5, 3, MINUTE, MINUTE) == Breaker(500, 3, 60_000, 60_000)
    for name in WorkerConfig.__annotations__:
        if name.endswith("_ms"):
            assert getattr(WorkerConfig(("q",), **{name: MINUTE}), name) == 60_000
    registry = Registry()
    registry.task("f", timeout_ms=MINUTE)(lambda: None)
    assert [handler.timeout_ms for handler in registry] == [60_000]


def test_workflows():
    def digest(time, share):
        agent = Agent()
        task = agent.task(name="task")(lambda item=0: None)
        inner = agent.workflow(name="inner")(lambda item: task.node(item=item))

        @agent.workflow(deadline=10 * time)
        def flow():
            ends = delay(time), wait_for("go", timeout=time), approve("ok", timeout=time)
            first = task.node().after(*ends).compensate(task, attempt_timeout_ms=time)
            first.when(ends[2].approved)
            return inner.map(task.map(first.items, tolerate=share).items, tolerate=share)

        return flow.definition.digest

    assert digest(MINUTE, 0.05) == digest(60_000, 50) != digest(60_000, 51)


def test_the_workflow_builder():
    def digest(time):
        flow = WorkflowBuilder("flow", deadline_ms=10 * time)
        ends = flow.sleep("nap", time), flow.wait("go", "go", timeout_ms=time)
        asked = flow.approve("ok", timeout_ms=time).after(*ends)
        task = flow.task("task", queue="q", delay_ms=time).when(asked.facts["approved"])
        task.compensate(queue="q", attempt_timeout_ms=time)
        flow.on_exit(queue="q", total_timeout_ms=time)
        return flow.build().digest

    assert digest(MINUTE) == digest(60_000)


async def test_the_test_cluster(cluster):
    before = cluster.now
    await cluster.advance(MINUTE)
    await cluster.lose_leader(MINUTE)
    assert 2 * MINUTE <= cluster.now - before < 3 * MINUTE


async def test_handles():
    agent = Agent()
    task = agent.task(name="task")(lambda: None)
    flow = agent.workflow(name="flow")(lambda: task.node().after(delay(MINUTE)))
    async with LocalCluster() as cluster, agent.connect(cluster.client):
        started = await flow.start(retention_ms=MINUTE)
        for handle in (await task.submit(), started):
            before = cluster.now
            with pytest.raises(DeadlineError):
                await handle.result(timeout_ms=MINUTE)
            assert MINUTE <= cluster.now - before < 2 * MINUTE
        await started.cancel(grace_ms=MINUTE)
