"""Exceptions that steer retries: overloads, and all of them inside exception groups."""

import asyncio
from contextlib import nullcontext
from datetime import timedelta
from types import SimpleNamespace

import pytest

from agentnode import (
    Agent,
    Context,
    ExecRunner,
    Overloaded,
    PermanentError,
    Retry,
    RetryLater,
    ServiceFault,
    TaskCancelledError,
)
from agentnode.base.outcome import Stopped, from_exception
from agentnode.runners import process_protocol as wire
from coord.client import Budget, ErrorClass, TaskFailedError
from tests.support.agentnode import FakeClient, running_worker
from tests.support.pages import Page
from tests.support.waiting import eventually


def meaning(*members, permanent=()):
    nested = ExceptionGroup("outer", [ExceptionGroup("inner", list(members))])
    failed = from_exception(nested, permanent)
    assert wire.outcome_from_json(wire.outcome_to_json(failed)) == failed
    return failed


@pytest.mark.parametrize(
    "error",
    [
        PermanentError("no"),
        RetryLater(timedelta(seconds=2)),
        ServiceFault(retry_after_ms=timedelta(seconds=3)),
        Overloaded(retry_after_ms=4),
        KeyError("listed as permanent"),
        ValueError("unknown"),
        TaskCancelledError(),
    ],
    ids=repr,
)
def test_a_group_of_one_means_what_its_member_means(error):
    assert meaning(error, permanent=(KeyError,)) == from_exception(error, (KeyError,))


def test_a_permanent_member_decides_and_is_named_first():
    failed = meaning(Overloaded(), ValueError("odd"), PermanentError("card expired"))
    assert (failed.retryable, failed.overloaded) == (False, False)
    assert failed.error.splitlines() == [
        "PermanentError: card expired",
        "Also raised: ValueError: odd",
        "Also raised: Overloaded: the service is overloaded",
    ]


def test_the_longest_delay_applies_and_only_overloads_are_free():
    failed = meaning(Overloaded(retry_after_ms=5), RetryLater(timedelta(seconds=1)))
    assert (failed.retry_after_ms, failed.fault, failed.overloaded) == (1_000, True, False)
    assert meaning(Overloaded(), TaskCancelledError(), Overloaded()).overloaded
    assert meaning(TaskCancelledError(), TaskCancelledError()) == Stopped()
    assert not meaning(ValueError(), permanent=(ExceptionGroup,)).retryable
    assert meaning(*[ValueError()] * 9).error.endswith("... and 4 more")


def test_the_error_names_its_cause():
    error = ServiceFault("no answer")
    error.__cause__ = ConnectionResetError("by peer")
    assert from_exception(error, ()).error.endswith("Caused by: ConnectionResetError: by peer")


@pytest.mark.slow
async def test_overloads_have_a_bound_of_their_own(cluster):
    agent, times = Agent(), []

    async def call():
        times.append(cluster.now)
        raise Overloaded("429", retry_after_ms=timedelta(seconds=30))

    @agent.task(retry=Retry(2))
    async def ask() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(call())

    cluster.work(agent)
    with pytest.raises(TaskFailedError, match="Overloaded: 429"):
        await (await ask.submit()).result()
    assert len(times) == 100 + 2
    assert times[1] - times[0] >= timedelta(seconds=30)


@pytest.mark.parametrize("in_block", [False, True])
async def test_an_outage_does_not_use_up_a_budget(cluster, in_block):
    await cluster.client.limits.set("tokens", budget=Budget(1_000))
    agent, outages = Agent(), [Overloaded("429") for _ in range(3)]

    @agent.task(limits={} if in_block else {"tokens": 600})
    async def ask(ctx: Context) -> None:
        async with ctx.limit("tokens", 600) if in_block else nullcontext():
            if outages:
                raise outages.pop()

    cluster.work(agent)
    await (await ask.submit()).result(timeout_ms=600_000)
    assert (await cluster.client.limits.get("tokens")).spent == 600


async def test_the_policy_in_the_guide_survives_an_outage(cluster):
    statuses = [200, *[429] * 20, 500, 200]

    async def post_to_provider(prompt):
        return SimpleNamespace(status=statuses.pop(0), headers={"retry-after": "1.5"}, text="ok")

    guide = Page("guides/agents.md").module(post_to_provider=post_to_provider)
    cluster.work(guide.agent)
    assert await (await guide.summarize.submit("text")).result() == "ok"
    assert not statuses


@pytest.mark.parametrize(
    ("report", "code", "retry", "classes"),
    [
        ('{"retry_after_ms": 60000}', 1, (True, 60_000), [ErrorClass.OVERLOAD]),
        ("true", 69, (True, None), [ErrorClass.OVERLOAD]),
        ("true", 65, (False, None), [None]),
        ('{"retry_after": 5}', 1, (True, None), [None]),
    ],
)
async def test_a_command_reports_an_overload(report, code, retry, classes):
    script = f"""echo '@agentnode {{"overloaded": {report}}}' >&2; exit {code}"""
    client = FakeClient()
    task = client.tasks.add()
    async with running_worker(client, ExecRunner(["sh", "-c", script])):
        await eventually(lambda: task.errors)
    assert (task.errors[0][1:], task.error_classes[:1]) == (retry, classes)
