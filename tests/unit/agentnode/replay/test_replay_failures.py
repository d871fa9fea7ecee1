"""Exceptions and cancellations replay until an attempt fails because of them."""

import asyncio
import contextlib
import errno
import json
import re
import subprocess
from datetime import date
from http import HTTPStatus
from pathlib import Path

import pydantic
import pytest

from agentnode import (
    Agent,
    Context,
    Retry,
    SideEffectNotDoneError,
    StepFailedError,
    TaskContext,
)
from coord.client import TaskFailedError
from coord.testing import crash_everywhere
from tests.support.deploys import Deploys
from tests.support.strict import Log


class Response:
    def __init__(self, status_code):
        self.status_code = status_code

    def json(self):
        return {}


class ApiError(Exception):
    response = None

    def __init__(self, *, status, response=None):
        super().__init__(f"status {status}")
        self.status, self.response = status, response


def once_then(error, value="works now"):
    """Return a step function that raises at its first call only."""
    errors = Log([error])

    def flaky():
        if errors:
            raise errors.pop()
        return value

    return flaky


async def result(cluster, body, attempts=1):
    agent = Agent()

    @agent.task(retry=Retry(attempts))
    async def work(ctx: Context):
        return await body(ctx)

    cluster.work(agent)
    return await (await work.submit()).result()


async def replayed(cluster, error):
    """Return the exception that a handler catches after a restart."""
    flaky, caught = once_then(error), []

    async def body(ctx):
        try:
            await ctx.step(flaky)
        except Exception as seen:
            caught.append(seen)
        await ctx.sleep(10)

    await result(cluster, body)
    assert caught[0] is error
    return caught[1]


@pytest.mark.slow
@pytest.mark.parametrize(
    "error",
    [
        KeyError((1, "two")),
        subprocess.CalledProcessError(2, ["ls"], b"out", b"\xff"),
        UnicodeDecodeError("utf-8", b"\xff", 0, 1, "invalid start byte"),
        ApiError(status=HTTPStatus.NOT_FOUND, response={1: {date(2030, 1, 2)}}),
        FileNotFoundError(errno.ENOENT, "No such file", "a.txt"),
        ApiError(status=429),
        json.JSONDecodeError("Expecting value", "x", 0),
        ExceptionGroup("two", [ValueError(1), ExceptionGroup("one", [ApiError(status=500)])]),
    ],
    ids=repr,
)
async def test_an_exception_is_rebuilt(cluster, error):
    again = await replayed(cluster, error)
    assert (type(again), repr(again), str(again)) == (type(error), repr(error), str(error))
    assert vars(again) == vars(error)
    assert getattr(again, "errno", None) == getattr(error, "errno", None)


async def test_an_exception_with_other_than_plain_data_keeps_its_class(cluster):
    again = await replayed(cluster, ApiError(status=429, response=Response(429)))
    assert again.response.status_code == 429
    assert isinstance(again, ApiError)
    assert isinstance(again, StepFailedError)
    assert (again.status, str(again)) == (429, "status 429")


@pytest.mark.parametrize("use", [bool, lambda one: one.json(), lambda one: one == 404])
async def test_using_more_of_an_object_than_was_recorded_is_an_error(cluster, use):
    flaky = once_then(ApiError(status=429, response=Response(429)))

    async def body(ctx):
        try:
            await ctx.step(flaky)
        except ApiError as error:
            use(error.response)
        await ctx.sleep(10)

    with pytest.raises(TaskFailedError, match=r"ReplayError: `response.*` of the ApiError"):
        await result(cluster, body, attempts=3)


async def test_a_validation_error_is_rebuilt(cluster):
    class Answer(pydantic.BaseModel):
        score: int = pydantic.Field(gt=0)
        text: str

        @pydantic.field_validator("text")
        @classmethod
        def refuse(cls, text):
            raise ValueError("too {long}")

    with pytest.raises(pydantic.ValidationError) as raised:
        Answer(score=0, text="x")
    again = await replayed(cluster, raised.value)
    assert (type(again), str(again)) == (pydantic.ValidationError, str(raised.value))


async def test_an_exception_that_escapes_for_lack_of_its_class_parks_the_run(cluster):
    class SealedError(Exception):
        def __init_subclass__(cls):
            raise TypeError

    flaky = once_then(SealedError(object()))

    async def body(ctx):
        try:
            await ctx.step(flaky)
        except SealedError:
            await ctx.step(str, "fallback")
        await ctx.sleep(10)

    app = Deploys(cluster)
    await app.deploy(body)
    assert "raises StepFailedError: step 'flaky' raised SealedError" in await app.parked()


async def test_a_thread_sees_the_same_failures_of_steps_and_effects(cluster):
    agent, seen = Agent(), []
    step, effect = once_then(KeyError("step")), once_then(SideEffectNotDoneError("effect"))

    @agent.task()
    def work(ctx: TaskContext) -> None:
        for call in (lambda: ctx.step(step, key="k"), lambda: ctx.once(effect, key="k")) * 2:
            try:
                seen.append(call())
            except Exception as error:
                seen.append(repr(error))
        ctx.sleep(1_000)

    cluster.work(agent)
    await (await work.submit()).result()
    failures = ["KeyError('step')", "SideEffectNotDoneError('effect')"]
    assert seen == [*failures, "works now", "works now"] * 2


async def test_a_retry_repeats_the_failure_that_escaped_but_not_an_answered_one(cluster):
    first, second = once_then(KeyError()), once_then(OSError())

    async def body(ctx):
        try:
            text = await ctx.step(first, key="first")
        except KeyError:
            text = await ctx.step(str, "fallback")
        try:
            return [text, await ctx.step(second, key="second")]
        except OSError as error:
            raise RuntimeError from error

    assert await result(cluster, body, attempts=2) == ["fallback", "works now"]


async def test_a_retry_repeats_the_nested_step_whose_failure_escaped(cluster):
    flaky = once_then(OSError())

    async def body(ctx):
        async def outer():
            return await ctx.step(flaky)

        return await ctx.step(outer)

    assert await result(cluster, body, attempts=2) == "works now"


async def test_a_retry_runs_what_a_task_group_had_cancelled(cluster):
    flaky = once_then(OSError())

    async def body(ctx):
        async with asyncio.TaskGroup() as group:
            slow = group.create_task(ctx.step(asyncio.sleep, 5, "slow"))
            group.create_task(ctx.step(flaky))
        return slow.result()

    assert await result(cluster, body, attempts=2) == "slow"


async def test_a_timeout_is_replayed_without_waiting_for_it(cluster):
    async def body(ctx):
        began = cluster.now
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(ctx.step(asyncio.sleep, 100), 30)
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(40), asyncio.timeout(50):
                await ctx.step(asyncio.sleep, 200)
        took = (cluster.now - began).total_seconds()
        await ctx.sleep(10)
        return took

    assert await result(cluster, body) < 1


async def test_a_step_that_answers_its_cancellation_with_a_value(cluster):
    async def generate():
        try:
            await asyncio.sleep(100)
        except asyncio.CancelledError:
            return "partial text"

    async def body(ctx):
        step = asyncio.create_task(ctx.step(generate))
        await ctx.step(asyncio.sleep, 1)
        step.cancel()
        text = await step
        await ctx.sleep(10)
        return text

    assert await result(cluster, body) == "partial text"


async def test_a_cancelled_step_that_is_now_awaited_parks_the_run(cluster):
    async def body(ctx, limit_s):
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(ctx.step(asyncio.sleep, 100), limit_s)
        await ctx.wait("approved")

    app = Deploys(cluster)
    await app.deploy(body, 1)
    await app.deploy(body, None)
    await app.signal()
    assert "the handler cancelled step 'sleep' of entry 1, but now waits" in await app.parked()


@pytest.mark.slow
async def test_the_example_of_the_guide_survives_a_crash_at_every_point():
    page = (Path(__file__).parents[4] / "docs" / "guides" / "steps.md").read_text()
    guide = {"__name__": "guide"}
    exec(re.search(r"```python\n(.*?)```", page, re.DOTALL)[1], guide)

    async def test(cluster):
        cluster.work(guide["agent"])
        handle = await guide["answer"].submit("why")
        await cluster.advance(minutes=2)
        await handle.signal("approved")
        assert await handle.result() == "small: why"

    assert await crash_everywhere(test) >= 8
