"""`ctx.once`: effects happen at most once over all attempts, overlapping ones included."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pytest

from agentnode import service
from agentnode.base.ports import IndefiniteError, JournalState
from agentnode.errors import (
    SideEffectNotDoneError,
    TaskCancelledError,
    UnfinishedSideEffectError,
)
from agentnode.handler.context import AsyncTaskContext, BaseContext, TaskContext
from agentnode.handler.registry import Registry
from tests.support.agentnode import FakeClient, FakeKeyValue, FakeTask, running_worker
from tests.support.strict import Log
from tests.support.waiting import eventually

Act = Callable[[], Any]


@service
class Acting:
    """Handlers that make one effect happen, in both forms of handlers and of `once`."""

    def __init__(self, form: str, how: str) -> None:
        self.client, self.registry = FakeClient(), Registry()
        self.acts: list[int] = []
        self._is_async = form == "async"
        self._named = how == "by name"

    def handle(self, act: Act, then: Callable[[], None] = lambda: None) -> FakeTask:
        """Return a task whose handler makes `act` happen, and then calls `then`."""

        async def act_async() -> Any:
            return act()

        def by_sync(_: object, ctx: TaskContext) -> Any:
            value = ctx.once("mail", act) if self._named else ctx.once(act, key="mail")
            then()
            return value

        async def by_async(_: object, ctx: AsyncTaskContext) -> Any:
            if self._named:
                value = await ctx.once("mail", act_async)
            else:
                value = await ctx.once(act_async, key="mail")
            then()
            return value

        self.registry.task("work")(by_async if self._is_async else by_sync)
        return self.client.tasks.add()

    async def run(self, until: Callable[[], object]) -> None:
        async with running_worker(self.client, self.registry):
            await eventually(until)


@pytest.fixture(params=["sync", "async"])
def form(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(params=["by name", "by key"])
def how(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def acting(form: str, how: str) -> Acting:
    return Acting(form, how)


async def test_an_effect_happens_once_over_all_attempts(acting: Acting) -> None:
    def act() -> str:
        acting.acts.append(1)
        return "sent"

    def then() -> None:
        if task.claim.attempt < 3:
            raise OSError("after the effect")

    task = acting.handle(act, then)
    await acting.run(lambda: task.state == "completed")
    assert acting.acts == [1]
    assert task.results == [b'"sent"']


async def test_an_exception_leaves_the_effect_unfinished(acting: Acting) -> None:
    def act() -> None:
        acting.acts.append(1)
        raise OSError("connection lost")

    task = acting.handle(act)
    await acting.run(lambda: task.state == "dead")
    assert acting.acts == [1]
    assert [error.split(":")[0] for error, _, _ in task.errors] == [
        "OSError",
        "UnfinishedSideEffectError",
        "UnfinishedSideEffectError",
    ]
    assert "started by attempt 1" in task.errors[-1][0]


async def test_an_effect_that_certainly_did_not_happen_is_tried_again(acting: Acting) -> None:
    def act() -> int:
        acting.acts.append(1)
        if len(acting.acts) == 1:
            raise SideEffectNotDoneError("refused at the door")
        return len(acting.acts)

    task = acting.handle(act)
    await acting.run(lambda: task.state == "completed")
    assert task.results == [b"2"]


async def test_an_outcome_that_is_not_json_says_that_the_effect_has_happened(
    acting: Acting,
) -> None:
    task = acting.handle(object)
    await acting.run(lambda: task.state == "dead")
    ((error, retryable, _),) = task.errors
    assert not retryable
    assert error.startswith("ReplayError: the effect took place, but the result of 'mail'")


async def test_no_effect_after_the_lease_ran_out_even_before_the_loop_noticed(form: str) -> None:
    acting = Acting(form, "by key")
    seen: list[str] = []

    def suspend() -> None:
        # As a stopped process finds it on waking up: time has passed and nothing ran meanwhile.
        contexts[0]._held.lease_start -= 60.0
        acting.client.journal.before_answer = None

    contexts: list[BaseContext] = []

    def sync_handler(_: object, ctx: TaskContext) -> None:
        contexts.append(ctx)
        try:
            ctx.once(acting.acts.append, 1, key="mail")
        except TaskCancelledError as error:
            seen.append(str(error))

    async def async_handler(_: object, ctx: AsyncTaskContext) -> None:
        contexts.append(ctx)
        try:
            await ctx.once(acting.acts.append, 1, key="mail")
        except TaskCancelledError as error:
            seen.append(str(error))

    acting.client.journal.before_answer = suspend
    acting.registry.task("work")(sync_handler if form == "sync" else async_handler)
    task = acting.client.tasks.add()
    async with running_worker(acting.client, acting.registry):
        await eventually(lambda: seen)
        await eventually(lambda: task.state != "claimed")
    assert acting.acts == []
    assert seen == ["lease lost"]


async def test_a_lost_answer_before_the_effect_does_no_harm() -> None:
    acting = Acting("sync", "by key")
    acting.client.journal.fail_next = [IndefiniteError("no answer", "OUTCOME_UNKNOWN")] * 2
    task = acting.handle(lambda: acting.acts.append(1) or len(acting.acts))  # type: ignore[func-returns-value]
    await acting.run(lambda: task.state == "completed")
    assert (acting.acts, task.errors) == ([1], [])


async def test_an_announcement_is_taken_back_if_the_attempt_is_cancelled_meanwhile() -> None:
    client, registry = FakeClient(), Registry()
    task = client.tasks.add()
    acts: list[int] = []
    gate = asyncio.Event()
    begin = client.journal.write

    async def slow_begin(*args: Any, **named: Any) -> Any:
        found = await begin(*args, **named)
        await gate.wait()
        return found

    client.journal.write = slow_begin  # type: ignore[method-assign]

    @registry.task()
    async def work(_: object, ctx: AsyncTaskContext) -> None:
        await ctx.once(acts.append, 1, key="mail")

    async with running_worker(client, registry) as worker:
        await eventually(lambda: client.journal.entries)
        client.tasks.lose_session(1)
        gate.set()
        await eventually(lambda: worker.running == 0)
    assert acts == []
    assert client.journal.states("t1") == {"mail": JournalState.EFFECT_NOT_DONE}
    assert task.results == []


async def test_a_worker_that_has_lost_the_task_still_tells_what_has_happened() -> None:
    acting = Acting("sync", "by key")
    client, registry = acting.client, acting.registry
    client.tasks.add()
    seen: list[str] = []

    @registry.task()
    def work(_: object, ctx: TaskContext) -> None:
        def act() -> str:
            acting.client.tasks.take_away(acting.client.tasks.known["t1"])
            return "paid"

        seen.append(ctx.once(act, key="refund"))
        try:
            ctx.step(str, 1)
        except TaskCancelledError as error:
            seen.append(str(error))

    async with running_worker(client, registry):
        await eventually(lambda: len(seen) == 2)
    assert seen[0] == "paid"
    assert "no longer holds the task" in seen[1]
    assert client.journal.states("t1") == {"refund": JournalState.EFFECT_DONE}


async def test_what_is_known_of_an_unfinished_effect_is_told() -> None:
    client, registry = FakeClient(), Registry()
    task = client.tasks.add()
    seen = Log()

    def act() -> int:
        if not seen:
            raise OSError
        return 5

    @registry.task()
    async def work(_: object, ctx: AsyncTaskContext) -> str:
        try:
            await ctx.once(act, key="refund")
        except UnfinishedSideEffectError as error:
            seen.append((error.name, error.attempt, error.worker, error.begun_unix_ms))
            return str(await ctx.once(act, key="refund", repeatable=True))
        return "unreachable"

    async with running_worker(client, registry):
        await eventually(lambda: task.state == "completed")
    assert seen == [("refund", 1, "w", 1)]
    assert task.results == [b'"5"']


@dataclass
class Receipt:
    number: int


async def test_outcomes_have_the_type_that_the_function_declares(form: str) -> None:
    acting = Acting(form, "by key")

    def pay(number: int) -> Receipt:
        acting.acts.append(number)
        return Receipt(number)

    def sync_handler(_: object, ctx: TaskContext) -> int:
        receipt = ctx.once(pay, 7, key="pay")
        if task.claim.attempt == 1:
            raise OSError
        return receipt.number

    async def async_handler(_: object, ctx: AsyncTaskContext) -> int:
        receipt = await ctx.once(pay, 7, key="pay")
        if task.claim.attempt == 1:
            raise OSError
        return receipt.number

    acting.registry.task("work")(sync_handler if form == "sync" else async_handler)
    task = acting.client.tasks.add()
    await acting.run(lambda: task.state == "completed")
    assert (acting.acts, task.results) == ([7], [b"7"])


@pytest.mark.parametrize("given", [(str, 1), ("a",), ("a", str, 1)])
async def test_once_needs_a_key(given: tuple[Any, ...]) -> None:
    client, registry = FakeClient(), Registry()
    task = client.tasks.add()
    registry.task("work")(lambda _, ctx: ctx.once(*given))
    async with running_worker(client, registry):
        await eventually(lambda: task.state == "dead")
    assert task.errors[0][0].startswith("TypeError: once")


# ---- what an earlier holder has left in the ledger


def left_in_the_ledger(client: FakeClient, **entry: Any) -> None:
    value = {"attempt": 1, "fencing_token": 1, **entry}
    client.kv.entries["agentnode/effects/t1/mail"] = FakeKeyValue(json.dumps(value).encode())


async def test_an_outcome_in_the_ledger_moves_to_the_journal(how: str) -> None:
    acting = Acting("sync", how)
    left_in_the_ledger(acting.client, state="done", json="sent")
    task = acting.handle(lambda: acting.acts.append(1))
    task.claim = task.claim._replace(fencing_token=1, attempt=1)
    await acting.run(lambda: task.state == "completed")
    assert (acting.acts, task.results) == ([], [b'"sent"'])
    assert acting.client.kv.entries == {}
    assert acting.client.journal.states("t1") == {"mail": JournalState.EFFECT_DONE}


async def test_an_unfinished_effect_in_the_ledger_is_told_of_and_stays() -> None:
    acting = Acting("sync", "by name")
    left_in_the_ledger(acting.client, state="intent")
    task = acting.handle(lambda: acting.acts.append(1))
    task.claim = task.claim._replace(fencing_token=1, attempt=1)
    await acting.run(lambda: task.state == "dead")
    assert acting.acts == []
    assert task.errors[-1][0].startswith("UnfinishedSideEffectError: side effect 'mail'")
    assert len(acting.client.kv.entries) == 1


async def test_an_unfinished_effect_in_the_ledger_runs_again_if_it_is_repeatable() -> None:
    acting = Acting("sync", "by name")
    left_in_the_ledger(acting.client, state="intent")
    acting.registry.task("work")(lambda _, ctx: ctx.once("mail", int, repeatable=True))
    task = acting.client.tasks.add()
    task.claim = task.claim._replace(fencing_token=1, attempt=1)
    await acting.run(lambda: task.state == "completed")
    assert (task.results, acting.client.kv.entries) == ([b"0"], {})


async def test_bytes_in_the_ledger_stay_bytes() -> None:
    acting = Acting("sync", "by name")
    left_in_the_ledger(acting.client, state="done", base64="AP8=")
    acting.registry.task("work")(lambda _, ctx: ctx.once("mail", bytes).hex())
    task = acting.client.tasks.add()
    task.claim = task.claim._replace(fencing_token=1, attempt=1)
    await acting.run(lambda: task.state == "completed")
    assert task.results == [b'"00ff"']


async def test_an_effect_that_did_not_happen_leaves_the_ledger() -> None:
    acting = Acting("async", "by name")
    left_in_the_ledger(acting.client, state="none")
    task = acting.handle(lambda: acting.acts.append(1))
    task.claim = task.claim._replace(fencing_token=1, attempt=1)
    await acting.run(lambda: task.state == "completed")
    assert acting.acts == [1]
    assert acting.client.kv.entries == {}


async def test_the_first_attempt_does_not_look_into_the_ledger() -> None:
    acting = Acting("sync", "by key")
    left_in_the_ledger(acting.client, state="done", json="of another cluster")
    task = acting.handle(lambda: 5)
    await acting.run(lambda: task.state == "completed")
    assert task.results == [b"5"]
