"""`ctx.limit`: a handler holds a named limit for a part of its work, and always gives it back."""

from __future__ import annotations

import asyncio
import threading

import pytest

from agentnode.base.ports import DefiniteError
from agentnode.errors import ServiceFault
from agentnode.handler.context import AsyncTaskContext, TaskContext
from agentnode.handler.registry import Registry
from tests.support.agentnode import FakeClient, running_worker, unavailable
from tests.support.waiting import eventually


@pytest.fixture
def registry() -> Registry:
    return Registry()


@pytest.mark.parametrize(
    ("error", "told"), [(None, True), (ServiceFault("overloaded"), False), (ValueError("x"), None)]
)
async def test_the_breaker_hears_how_it_went(
    registry: Registry, error: Exception | None, told: bool | None
) -> None:
    client = FakeClient()
    client.limits.fail_next = [unavailable()]

    @registry.task()
    async def waits(_: object, ctx: AsyncTaskContext) -> None:
        async with ctx.limit("api"):
            if error is not None:
                raise error

    @registry.task()
    def blocks(_: object, ctx: TaskContext) -> None:
        with ctx.limit("api"):
            if error is not None:
                raise error

    for name in ("waits", "blocks"):
        client.tasks.add(type=name)
    async with running_worker(client, registry):
        await eventually(lambda: len(client.limits.returned) >= 2)
    assert set(client.limits.returned) == {told}
    assert not client.limits.taken


async def test_a_refused_limit_fails_the_attempt(registry: Registry) -> None:
    client = FakeClient()
    client.limits.fail_next = [DefiniteError("there is no limit 'api'", "LIMIT_NOT_FOUND")]

    @registry.task()
    async def work(_: object, ctx: AsyncTaskContext) -> None:
        async with ctx.limit("api"):
            raise AssertionError("it was refused")

    task = client.tasks.add()
    async with running_worker(client, registry):
        await eventually(lambda: bool(task.errors))
    assert "there is no limit 'api'" in task.errors[0][0]


async def test_a_cancelled_attempt_waits_no_longer(registry: Registry) -> None:
    client, ended = FakeClient(), threading.Event()
    client.limits.slots = 0
    waiting = threading.Event()

    @registry.task()
    def work(_: object, ctx: TaskContext) -> None:
        waiting.set()
        try:
            with ctx.limit("api"):
                raise AssertionError("it never has room")
        finally:
            ended.set()

    client.tasks.add()
    async with running_worker(client, registry, drain_timeout_ms=10) as worker:
        await eventually(waiting.is_set)
        worker.stop()
        await asyncio.sleep(0)
        await eventually(ended.is_set)
