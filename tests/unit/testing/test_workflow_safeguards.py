"""A graph does what it appears to do, or its author is told."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from agentnode import (
    Agent,
    Context,
    DefinitionWarning,
    PermanentError,
    Result,
    approve,
    delay,
    wait_for,
)
from agentnode.sdk.workflow import WorkflowFunction
from coord.client import (
    DeadlineError,
    FailedPreconditionError,
    NotFoundError,
    WorkflowFailedError,
)
from coord.testing import LocalCluster
from coord.workflow.problems import DefinitionError
from tests.support.strict import claiming_as_last_release

agent = Agent(queue="q")


@agent.task()
async def pay(what: Any = "paid") -> Any:
    return what


@agent.task()
async def rate(score: Any) -> Result[Any]:
    return Result(score, facts={"score": score})


@agent.task()
async def broken() -> Any:
    raise PermanentError("out of order")


@agent.task()
async def ask_later(ctx: Context) -> None:
    await ctx.sleep(1_000)
    ctx.spawn(approve, "boss", question="Really?")


def flow_of(function: Callable[..., Any]) -> WorkflowFunction[..., Any]:
    return Agent().workflow(name="flow")(function)


@pytest.mark.parametrize(("approved", "score"), [(True, 1), (True, 0), (False, 1)])
async def test_all_conditions_apply(cluster: LocalCluster, approved: bool, score: int) -> None:
    def flow() -> Any:
        return pay.node().when(approve("boss").approved).when(rate.node(score).facts["score"] > 0)

    cluster.work(agent)
    handle = await flow_of(flow).start()
    await handle.decide("boss", approved)
    if approved and score:
        assert await handle.result() == "paid"
    else:
        with pytest.raises(WorkflowFailedError, match="the output node pay was skipped"):
            await handle.result()


def loop_twice() -> None:
    node = rate.node(1)
    node.loop(until=node.facts["a"], max_iterations=2).loop(until=node.facts["b"], max_iterations=2)


REJECTED: dict[str, tuple[Callable[..., Any], str]] = {
    "condition": (lambda: pay.node().when(approve("a").facts["rejected"]), "no fact 'rejected'"),
    "argument": (lambda: pay.node(approve("a").facts["aproved"]), "did you mean 'approved'"),
    "not finite": (lambda: pay.node().when(rate.node(1).facts["s"] < float("inf")), "finite"),
}


@pytest.mark.parametrize(("function", "said"), REJECTED.values(), ids=REJECTED.keys())
def test_what_cannot_apply_is_rejected(function: Callable[..., Any], said: str) -> None:
    with pytest.raises(ValueError, match=said):
        _ = flow_of(function).definition


WARNED: dict[str, tuple[Callable[..., Any], str]] = {
    "approval": (lambda: approve("a", on_timeout="reject"), "no timeout"),
    "wait": (lambda: wait_for("a", on_timeout="go_on"), "no timeout"),
    "key": (lambda: pay.options(idempotency_key="k").node(), "idempotency_key of 'pay' has no"),
}


@pytest.mark.parametrize(("function", "said"), WARNED.values(), ids=WARNED.keys())
def test_what_misleads_is_warned_about(function: Callable[..., Any], said: str) -> None:
    with pytest.warns(DefinitionWarning, match=said) as warned:
        _ = flow_of(function).definition
    assert [one.filename for one in warned] == [__file__]


REJECTED: dict[str, tuple[Callable[..., Any], str]] = {
    "signal": (lambda: pay.node().when(wait_for("paid").facts["signal"] == "payd"), "mean 'paid'"),
    "start": (lambda: pay.options(not_before_unix_ms=10**13).node(), r"put a delay\(\) before"),
    "compensate": (
        lambda: pay.node().compensate(pay).compensate(rate),
        "use a single task that undoes",
    ),
    "loop": (loop_twice, r"loop\(\) on 'rate' has no effect"),
    "map": (lambda: pay.map([1]).map([2]), "add another node"),
    "join": (lambda: pay.node(rate.node(1)).join("any").join("all"), r"join\(\) on 'pay'"),
    "input": (lambda: pay.node().input(1).input(2), "pass all arguments in one call"),
    "args": (lambda: pay.node().args(1).input(2), r"either args\(\) or input\(\)"),
}


@pytest.mark.parametrize(("function", "said"), REJECTED.values(), ids=REJECTED.keys())
def test_a_certain_mistake_is_an_error(function: Callable[..., Any], said: str) -> None:
    with pytest.raises(DefinitionError, match=said):
        _ = flow_of(function).definition


async def test_in_a_spared_run_the_last_of_two_calls_applies(cluster: LocalCluster) -> None:
    parents, flow = Agent(), flow_of(lambda: pay.node().args(1).args(2))

    @parents.task()
    async def parent(ctx: Context) -> Any:
        return await ctx.call(flow)

    cluster.work(agent)
    cluster.work(parents)
    with claiming_as_last_release(), pytest.warns(DefinitionWarning):
        assert await (await parent.submit()).result() == 2


def handled(node: Any) -> Any:
    pay.node().after(node.failed)
    return node


def skipped(node: Any) -> Any:
    return node.when(rate.node(0).facts["score"] > 0)


@pytest.mark.parametrize(
    ("function", "said"),
    [
        (lambda: handled(broken.node()), "broken failed: .*out of order"),
        (lambda: skipped(pay.map([1])), "pay was skipped"),
        (lambda: flow_of(lambda: skipped(pay.node())).node(), "pay of workflow w/flow was skipped"),
    ],
)
async def test_an_output_without_a_result_raises(
    cluster: LocalCluster, function: Callable[..., Any], said: str
) -> None:
    cluster.work(agent)
    handle = await flow_of(function).start(id="w")
    with pytest.raises(WorkflowFailedError, match=said):
        await handle.result()
    with pytest.raises(WorkflowFailedError, match=said):
        await cluster.client.workflows.result("w")


async def test_none_is_a_result(cluster: LocalCluster) -> None:
    cluster.work(agent)
    assert await (await flow_of(lambda: pay.node(None)).start()).result() is None
    assert await (await flow_of(lambda: delay(5)).start()).result() is None


@pytest.mark.parametrize(
    ("score", "ran"), [(0.75, ["a"]), (1, ["a", "b"]), (1.0, ["a", "b"]), (0, [])]
)
async def test_floats_compare_with_integers(
    cluster: LocalCluster, score: float, ran: list[str]
) -> None:
    def flow() -> Any:
        fact = rate.node(score).facts["score"]
        pay.node().named("a").when(fact > 0.5)
        pay.node().named("b").when(fact == 1)
        return pay.node(fact)

    cluster.work(agent)
    handle = await flow_of(flow).start()
    assert repr(await handle.result()) == repr(score)
    info = await handle.info()
    assert [name for name in "ab" if str(info.node(name).state) == "done"] == ran
    assert info.node("rate").facts == {"score": score}


async def test_an_early_decision_is_rejected_and_can_wait(cluster: LocalCluster) -> None:
    def flow() -> Any:
        boss = approve("boss", question="Pay?").after(delay(60_000))
        approve("auditor").when(~boss.approved)
        return pay.node().when(boss.approved)

    cluster.work(agent)
    handle = await flow_of(flow).start()
    with pytest.raises(FailedPreconditionError, match=r"not open yet.*wait_for_approval"):
        await handle.decide("boss")
    with pytest.raises(DeadlineError):
        await handle.wait_for_approval("boss", timeout_ms=10)
    with pytest.raises(NotFoundError, match="did you mean 'boss'"):
        await handle.wait_for_approval("bos")
    with pytest.raises(FailedPreconditionError, match="is not an approval"):
        await handle.wait_for_approval("pay")
    assert (await handle.wait_for_approval("boss")).question == "Pay?"
    await handle.decide("boss")
    with pytest.raises(FailedPreconditionError, match="is skipped"):
        await handle.wait_for_approval("auditor")
    assert await handle.result() == "paid"


async def test_one_can_wait_for_an_approval_that_a_task_adds(cluster: LocalCluster) -> None:
    cluster.work(agent)
    handle = await flow_of(lambda: ask_later.node().named("ask")).start()
    assert (await handle.wait_for_approval("ask/boss")).question == "Really?"
