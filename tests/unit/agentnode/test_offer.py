"""The offer of a worker, what handlers spend, and faults of the service that they use."""

from __future__ import annotations

import asyncio
import sys
import threading
from typing import Any

import pytest

from agentnode import Registry, ServiceFault, TaskContext
from agentnode.errors import ClusterUnreachableError, WorkerRefusedError
from agentnode.runners.command import ExecRunner
from agentnode.runners.in_process import RegistryRunner
from agentnode.worker.worker import Worker
from coord.client import InvalidArgumentError, PermissionDeniedError
from coord.client.types import TaskState
from tests.support.agentnode import FakeClient, config, running_worker, unavailable
from tests.support.waiting import eventually


@pytest.fixture
def registry() -> Registry:
    registry = Registry()
    registry.task("work")(lambda _: 1)
    return registry


def resources_of(client: FakeClient) -> list[dict[str, int]]:
    return [offer["resources"] for offer in client.workers.offers]


# ---- the offer


@pytest.mark.parametrize(
    ("names", "queues", "types"),
    [
        (["a"], ["q"], ["a", ""]),  # the only handler also takes tasks without a type
        (["a", "b"], ["q"], ["a", "b"]),
        (["a", "b"], ["q", "b"], ["a", "b", ""]),  # so does the one named like a queue
    ],
)
def test_a_registry_says_which_types_it_handles(
    names: list[str], queues: list[str], types: list[str]
) -> None:
    registry = Registry()
    for name in names:
        registry.task(name)(lambda _: None)
    assert RegistryRunner(registry).types(queues) == types


async def test_the_offer_is_declared_before_the_first_claim(registry: Registry) -> None:
    client = FakeClient()
    client.workers.fail_next = [unavailable()]
    task = client.tasks.add()
    async with running_worker(client, registry, labels={"zone": "eu"}, resources={"gpu": 2}):
        await asyncio.sleep(0.1)
        assert client.tasks.calls == []
        await eventually(lambda: task.state == "completed")
    assert client.workers.offers == [
        {"types": ["work", ""], "labels": {"zone": "eu"}, "resources": {"gpu": 2}}
    ]


async def test_a_worker_whose_offer_is_refused_works_without_one(
    registry: Registry, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agentnode.worker.offer._REFUSED_S", 0.3)
    client = FakeClient()
    client.workers.fail_next = [PermissionDeniedError("not allowed", "PERMISSION_DENIED")]
    task = client.tasks.add()
    async with running_worker(client, registry):
        await eventually(lambda: task.state == "completed")
        assert client.workers.offers == []
        await eventually(lambda: client.workers.offers)


async def test_an_offer_that_cannot_be_ends_the_worker(registry: Registry) -> None:
    client = FakeClient()
    client.workers.fail_next = [InvalidArgumentError("the name is too long", "INVALID_ARGUMENT")]
    with pytest.raises(WorkerRefusedError, match="the name is too long"):
        await Worker(client, RegistryRunner(registry), config()).run()


async def test_nobody_takes_the_offer(registry: Registry) -> None:
    client = FakeClient()
    client.workers.fail_next = [unavailable()] * 9
    with pytest.raises(ClusterUnreachableError):
        await Worker(client, RegistryRunner(registry), config(connect_timeout_ms=50)).run()


async def test_less_is_offered_while_the_handler_of_a_lost_task_runs() -> None:
    begun, ended, registry = threading.Event(), threading.Event(), Registry()

    @registry.task()
    def stubborn(_: object) -> None:
        begun.set()
        ended.wait(30)

    client = FakeClient()
    lost = client.tasks.add(resources={"gpu": 1, "licence": 1})
    async with running_worker(client, registry, resources={"gpu": 2}, cancel_grace_ms=10):
        await eventually(begun.is_set)
        client.tasks.take_away(lost)
        held = lost.claim._replace(fencing_token=lost.claim.fencing_token - 1)
        lost.claim = held
        client.tasks.tell_lost(lost, TaskState.CANCELLED)
        await eventually(lambda: resources_of(client) == [{"gpu": 2}, {"gpu": 1}])
        ended.set()
        await eventually(lambda: resources_of(client) == [{"gpu": 2}, {"gpu": 1}, {"gpu": 2}])


# ---- charges and faults


async def test_what_a_handler_spends_is_charged_however_it_ends() -> None:
    registry = Registry()

    @registry.task()
    def spend(fails: bool, ctx: TaskContext) -> None:
        ctx.charge("usd", 3)
        ctx.charge("usd", 4)
        if fails:
            raise ServiceFault("overloaded", retry_after_ms=5_000)

    client = FakeClient(max_attempts=1)
    done, failed = client.tasks.add(b"false"), client.tasks.add(b"true")
    async with running_worker(client, registry):
        await eventually(lambda: (done.state, failed.state) == ("completed", "dead"))
    assert [one.reports[-1].replayed for one in (done, failed)] == [{"usd": 7}] * 2
    assert (done.faults, failed.faults) == (0, 1)
    ((error, retryable, after_ms),) = failed.errors
    assert (error.splitlines()[0], retryable, after_ms) == ("ServiceFault: overloaded", True, 5_000)


async def test_a_failure_whose_details_are_refused_is_reported_without_them() -> None:
    registry = Registry()

    @registry.task()
    def call_api(_: object) -> None:
        raise ServiceFault

    client = FakeClient(max_attempts=1)
    client.tasks.fail_next = {"fail": [InvalidArgumentError("refused", "INVALID_ARGUMENT")]}
    failed = client.tasks.add()
    async with running_worker(client, registry):
        await eventually(lambda: failed.state == "dead")
    assert failed.faults == 0
    assert failed.errors[0][0].startswith("ServiceFault")


@pytest.mark.parametrize(("amount", "error"), [(-1, ValueError), (1.5, TypeError)])
async def test_only_whole_amounts_are_charged(amount: Any, error: type[Exception]) -> None:
    registry = Registry()

    @registry.task()
    def spend(_: object, ctx: TaskContext) -> str:
        with pytest.raises(error):
            ctx.charge("usd", amount)
        return "refused"

    client = FakeClient()
    task = client.tasks.add()
    async with running_worker(client, registry):
        await eventually(lambda: task.state == "completed")
    assert task.reports == []


async def test_a_command_spends_and_meets_a_fault() -> None:
    script = """import sys
print('@agentnode {"charge": {"usd": 2}}', file=sys.stderr)
sys.exit(69)"""
    client = FakeClient(max_attempts=1)
    task = client.tasks.add()
    async with running_worker(client, ExecRunner([sys.executable, "-c", script], types=["t"])):
        await eventually(lambda: task.state == "dead")
    assert (task.reports[-1].replayed, task.faults) == ({"usd": 2}, 1)
    assert client.workers.offers[0]["types"] == ("t",)


def test_a_fault_names_a_time_that_can_be_waited() -> None:
    assert str(ServiceFault()) == "the service has failed"
    with pytest.raises(ValueError, match="retry_after_ms must be 0 to"):
        ServiceFault(retry_after_ms=-1)


async def test_workers_that_share_a_client_serve_all_of_their_queues(cluster) -> None:
    client, workers, running = cluster.client, {}, {}

    async def handler() -> None:
        pass

    async def is_served(name: str) -> bool:
        task = await client.tasks.submit(name, b"", type=name)
        await cluster.advance(5)
        return (await client.tasks.get(task.task_id)).state.name == "COMPLETED"

    for name in "ab":
        (registry := Registry()).task(name=name)(handler)
        workers[name] = Worker(client, RegistryRunner(registry), config(queues=(name,)))
        running[name] = asyncio.create_task(workers[name].run())
        await cluster.advance(1)
    for name in "ba":
        assert all([await is_served(one) for one in workers])
        workers.pop(name).stop()
        await running[name]


async def test_workers_with_different_labels_cannot_share_a_client(cluster) -> None:
    (registry := Registry()).task(name="a")(lambda: None)
    first, second = (
        Worker(cluster.client, RegistryRunner(registry), config(labels={"zone": zone}))
        for zone in "ab"
    )
    running = asyncio.create_task(first.run())
    await cluster.advance(1)
    with pytest.raises(WorkerRefusedError, match="Give each worker its own Client"):
        await second.run()
    assert [one.labels["zone"] for one in await cluster.client.workers.list()] == ["a"]
    first.stop()
    await running
