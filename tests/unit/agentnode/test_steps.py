"""`ctx.step`: a step whose outcome is recorded does not run again, whoever has the task then."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

import pydantic
import pytest

from agentnode.base.ports import IndefiniteError
from agentnode.errors import PermanentError, StepRunningError, TaskCancelledError
from agentnode.handler.context import AsyncTaskContext, TaskContext
from agentnode.handler.registry import Registry
from agentnode.replay.journal.call import step_of
from coord.client.transport.errors import ResourceExhaustedError
from tests.support.agentnode import FakeClient, FakeTask, running_worker
from tests.support.strict import Log
from tests.support.waiting import eventually

Step = Callable[..., Awaitable[Any]]
Body = Callable[[Step, int], Awaitable[Any]]


class Stepping:
    """Handlers that are written once and run in both forms. A body is given `ctx.step` and the
    number of the attempt."""

    def __init__(self, form: str) -> None:
        self.client, self.registry = FakeClient(), Registry()
        self._is_async = form == "async"

    async def run(
        self, body: Body, end: str = "completed", until: Callable[[], object] | None = None
    ) -> FakeTask:
        async def by_async(_: object, ctx: AsyncTaskContext) -> Any:
            return await body(ctx.step, task.claim.attempt)

        def by_sync(_: object, ctx: TaskContext) -> Any:
            async def step(*args: Any, **named: Any) -> Any:
                return ctx.step(*args, **named)

            return asyncio.run(body(step, task.claim.attempt))  # type: ignore[arg-type]

        self.registry.task("work")(by_async if self._is_async else by_sync)
        task = self.client.tasks.add()
        async with running_worker(self.client, self.registry):
            await eventually(until or (lambda: task.state == end))
        return task


@pytest.fixture(params=["sync", "async"])
def stepping(request: pytest.FixtureRequest) -> Stepping:
    return Stepping(request.param)


async def test_recorded_steps_do_not_run_again(stepping: Stepping) -> None:
    ran = Log()

    def fetch(url: str) -> list[str]:
        ran.append(url)
        return [url.upper()]

    async def body(step: Step, attempt: int) -> Any:
        first = await step(fetch, "a")
        if attempt == 1:
            raise OSError
        second = await step(fetch, "b")
        if attempt == 2:
            raise OSError
        return [first, second]

    task = await stepping.run(body)
    assert ran == ["a", "b"]
    assert task.results == [b'[["A"],["B"]]']


async def test_a_step_that_failed_the_attempt_runs_again(stepping: Stepping) -> None:
    ran = Log()

    def flaky() -> int:
        ran.append(len(ran))
        if len(ran) < 3:
            raise OSError
        return len(ran)

    async def body(step: Step, attempt: int) -> Any:
        try:
            return await step(flaky)
        except OSError:
            return await step(flaky)

    task = await stepping.run(body)
    assert (len(ran), task.results) == (3, [b"3"])


async def test_a_call_that_is_made_again_is_another_step(stepping: Stepping) -> None:
    thrown = Log()

    def throw(dice: int) -> int:
        thrown.append(dice)
        return len(thrown)

    async def body(step: Step, attempt: int) -> Any:
        values = [await step(throw, 2), await step(throw, 2), await step(throw, 1)]
        values += [await step(throw, 9, key="one"), await step(throw, 9, key="one")]
        if attempt == 1:
            raise OSError
        return values

    task = await stepping.run(body)
    assert thrown == [2, 2, 1, 9, 9]
    assert task.results == [b"[1,2,3,4,5]"]


async def test_a_long_journal_is_read_when_a_step_is_not_in_its_end(stepping: Stepping) -> None:
    ran = Log()
    stepping.client.journal.tail = 2

    async def body(step: Step, attempt: int) -> Any:
        values = [
            await step(lambda n: ran.append(n) or n, number, key="run") for number in range(9)
        ]
        if attempt == 1:
            raise OSError
        return values

    task = await stepping.run(body)
    assert ran == list(range(9))
    assert task.results == [b"[0,1,2,3,4,5,6,7,8]"]
    assert stepping.client.journal.pages_read == 4  # of two entries each


async def test_lost_answers_are_asked_for_again(stepping: Stepping) -> None:
    ran = Log()

    async def body(step: Step, attempt: int) -> Any:
        stepping.client.journal.fail_next = [IndefiniteError("no answer", "OUTCOME_UNKNOWN")]
        return await step(lambda: ran.append(1) or 5, key="run")

    task = await stepping.run(body)
    assert (ran, task.results, task.errors) == ([1], [b"5"], [])


async def test_a_full_journal_ends_the_task(stepping: Stepping) -> None:
    full = ResourceExhaustedError("full", "LIMIT_EXCEEDED", {"of": "entries_of_one_journal"})

    async def body(step: Step, attempt: int) -> Any:
        stepping.client.journal.fail_next = [full]
        return await step(int)

    task = await stepping.run(body, end="dead")
    assert task.errors == [(task.errors[0][0], False, None)]
    assert "the task's journal is full" in task.errors[0][0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("function", "says"),
    [
        (object, "cannot be stored"),
        (lambda: float("nan"), "NaN is not JSON"),
        (lambda: bytes(65 << 20), "the limit is 64 MiB"),
    ],
)
async def test_an_outcome_that_cannot_be_recorded_ends_the_task(
    stepping: Stepping, function: Callable[[], Any], says: str
) -> None:
    async def body(step: Step, attempt: int) -> Any:
        return await step(function, key="run")

    task = await stepping.run(body, end="dead")
    assert says in task.errors[0][0]
    assert stepping.client.journal.entries == {}


async def test_whoever_has_lost_the_task_records_nothing(stepping: Stepping) -> None:
    seen: list[str] = []

    async def body(step: Step, attempt: int) -> None:
        stepping.client.tasks.take_away(stepping.client.tasks.known["t1"])
        try:
            await step(int)
        except TaskCancelledError as error:
            seen.append(str(error))

    await stepping.run(body, until=lambda: seen)
    assert "no longer holds the task" in seen[0]
    assert stepping.client.journal.entries == {"t1": []}


async def test_concurrent_steps_may_share_a_key_but_effects_may_not() -> None:
    client, registry = FakeClient(), Registry()
    task = client.tasks.add()

    async def fetch(url: str) -> str:
        await asyncio.sleep(0.01)
        return url

    @registry.task()
    async def work(_: object, ctx: AsyncTaskContext) -> list[str]:
        keyed = [ctx.step(fetch, url, key="k") for url in "ab"]
        found = await asyncio.gather(*keyed, ctx.step(fetch, "a"), ctx.step(fetch, "a"))
        with pytest.raises(StepRunningError, match="give each call its own key"):
            await asyncio.gather(ctx.once(fetch, "a", key="e"), ctx.once(fetch, "a", key="e"))
        return found

    async with running_worker(client, registry):
        await eventually(lambda: task.state == "completed")
    assert (task.results, task.errors) == ([b'["a","b","a","a"]'], [])


# ---- keys and types


@dataclass
class Point:
    x: int
    tags: frozenset[str] = frozenset()


class Model(pydantic.BaseModel):
    at: Point


def go(*_: object) -> None: ...


def key_of(*args: object) -> str:
    return step_of(go, args).identity


def test_a_key_names_the_function_and_its_arguments() -> None:
    assert key_of(1).startswith("go:")
    assert key_of(1) == key_of(1) != key_of(2)
    assert step_of(functools.partial(go, 1), ()).identity != step_of(go, ()).identity
    assert step_of(go, (object(),), key="mine").identity == "mine"


@pytest.mark.parametrize(
    "make",
    [
        lambda order: dict.fromkeys(order, 1),
        set,
        lambda order: Point(1, frozenset(order)),
        lambda order: [Model(at=Point(1, frozenset(order))), b"\xff"],
    ],
)
def test_equal_arguments_have_one_key(make: Callable[[str], object]) -> None:
    assert key_of(make("abcdefgh")) == key_of(make("hgfedcba")) != key_of(make("abc"))


@pytest.mark.parametrize("argument", [object(), lambda: 1, {1: 1, "a": 1}, open])
def test_arguments_that_are_not_data_need_a_key(argument: object) -> None:
    with pytest.raises(PermanentError, match="give the call a key"):
        key_of(argument)


def typed(returns: Any) -> Any:
    def function() -> None: ...

    function.__annotations__["return"] = returns
    return function


@pytest.mark.parametrize(
    ("returns", "value"),
    [
        (Point, Point(1, frozenset("ab"))),
        (Model, Model(at=Point(2))),
        (tuple[int, ...], (1, 2)),
        (dict[int, str], {1: "a"}),
        (bytes, b"\x00\xff"),
        (bytes | None, None),
        (bytes | None, b""),
        (None, {"a": [1]}),  # nobody looks at such an annotation
    ],
)
def test_an_outcome_is_read_as_it_is_declared(returns: Any, value: object) -> None:
    call = step_of(typed(returns), (), key="k")
    assert call.decode(call.encode(value)) == value


def test_what_cannot_be_read_is_refused_before_it_runs() -> None:
    for returns in ("list[Unknown]", "Unknown"):
        with pytest.raises(PermanentError, match="return annotation of 'k' cannot be used"):
            step_of(typed(returns), (), key="k")
    with pytest.raises(PermanentError, match="does not match its return annotation"):
        step_of(typed(int), (), key="k").decode(b'"text"')
    for key in ("", "k" * 1_025):
        with pytest.raises(ValueError, match="1 to 1024 bytes"):
            step_of(go, (), key=key)
