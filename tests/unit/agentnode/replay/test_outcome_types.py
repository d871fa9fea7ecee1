"""What a step or an effect returns when its value and its annotation disagree."""

import asyncio
from datetime import date
from decimal import Decimal
from typing import Any, Literal
from uuid import UUID, uuid4

import pytest
from pydantic import BaseModel, Field

from agentnode import TaskFailedError
from tests.support.deploys import Deploys


class Reply(BaseModel):
    text: str


class Cited(Reply):
    source: bytes


class Ticket(BaseModel):
    id: UUID = Field(default_factory=uuid4)


@pytest.fixture
async def app(cluster):
    return Deploys(cluster)


def paid(app, value, returns=Any):
    app.value = value

    def ask():
        app.calls.append("paid")
        return app.value

    ask.__annotations__["return"] = returns
    return ask


async def step(ctx, ask, seen):
    seen.append(await ctx.step(ask))


async def branch(ctx, ask, seen):
    seen.append((await asyncio.gather(ctx.step(ask, key="ask"), ctx.sleep(1)))[0])


async def effect(ctx, ask, seen):
    seen.append(await ctx.once(ask, key="ask"))


def blocking_step(ctx, ask, seen):
    seen.append(ctx.step(ask))


def blocking_effect(ctx, ask, seen):
    seen.append(ctx.once(ask, key="ask"))


async def twice(ctx, ask, seen):
    seen.append(await ctx.step(ask))
    await ctx.sleep(20_000)


CITED = Cited(text="a", source=b"\xff")
MISMATCHES = [
    ("eos", Literal["stop"], Literal["stop", "eos"]),
    (CITED, Reply, Cited),
    (Cited(text="a", source=b"page"), Any, Cited),
    (date(2030, 1, 2), str | date, date),
    ({"a": 1}, Reply, Any),
]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("body", "value", "wrong", "right"),
    [(step, *one) for one in MISMATCHES]
    + [(one, *MISMATCHES[1]) for one in (branch, effect, blocking_step, blocking_effect)],
)
async def test_a_mismatch_is_recorded_and_a_fix_does_not_pay_again(app, body, value, wrong, right):
    seen = []
    await app.deploy(body, paid(app, value, wrong), seen)
    with pytest.raises(TaskFailedError, match=r"its return annotation.*value is recorded"):
        await app.result()
    await app.deploy(body, paid(app, value, right), seen)
    await app.tasks.retry(app.task.task_id)
    await app.result()
    assert (seen, app.calls) == ([value], ["paid"])


@pytest.mark.parametrize("body", [step, branch, blocking_step])
async def test_a_retry_runs_a_step_with_a_wrong_value_again(app, body):
    seen = []
    await app.deploy(body, paid(app, None, Reply), seen)
    await app.deploy(body, paid(app, {"text": "a"}, Reply), seen)
    await app.tasks.retry(app.task.task_id)
    await app.result()
    assert seen == [Reply(text="a")]


async def test_an_outcome_without_a_json_form_needs_an_annotation(app):
    await app.deploy(step, paid(app, CITED), [])
    with pytest.raises(TaskFailedError, match=r"'source' has no JSON form.*in the annotation"):
        await app.result()


async def test_an_iterator_that_does_not_match_is_recorded_whole(app):
    seen = []
    await app.deploy(step, paid(app, iter("ab"), list[int]), seen)
    await app.deploy(step, paid(app, [], list[str]), seen)
    await app.tasks.retry(app.task.task_id)
    await app.result()
    assert seen == [["a", "b"]]


async def test_defaults_that_the_annotation_generates_are_part_of_the_outcome(app):
    seen = []
    await app.deploy(twice, paid(app, [{}, {}], list[Ticket]), seen)
    await app.result()
    assert seen[0] == seen[1]
    assert len({one.id for one in seen[0]}) == 2


@pytest.mark.parametrize(
    ("value", "problem"),
    [
        (Decimal("1.10"), "a value of type Decimal"),
        ({"a": [(date(2030, 1, 2),)]}, "a value of type date"),
        ([{1: "a"}], "a key of type int"),
        ({"c": Reply(text="d")}, "a value of type Reply"),
    ],
)
async def test_a_value_that_would_not_come_back_equal_needs_an_annotation(app, value, problem):
    await app.deploy(step, paid(app, value), [])
    with pytest.raises(TaskFailedError, match=f"ReplayError: .*{problem}"):
        await app.result()


@pytest.mark.parametrize(
    ("value", "returns", "result"),
    [
        ({1: Decimal(2)}, dict[int, Decimal], {1: Decimal(2)}),
        ({"a": (1, "b")}, Any, {"a": [1, "b"]}),
    ],
)
async def test_the_first_execution_gets_the_value_that_a_replay_gets(app, value, returns, result):
    seen = []
    await app.deploy(twice, paid(app, value, returns), seen)
    await app.result()
    assert seen == [result] * 2
