"""No node runs after a rejection, or because a fact was unusable, unless its definition says so."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from agentnode import Agent, Context, DefinitionWarning, Result, Results, approve
from agentnode.sdk.workflow import WorkflowFunction
from coord.client import FailedPreconditionError, InvalidArgumentError, WorkflowFailedError
from coord.testing import LocalCluster
from coord.workflow.builder import WorkflowBuilder
from coord.workflow.compiling import compiled
from coord.workflow.files import read_file, read_text
from coord.workflow.problems import DefinitionError
from coord.workflow.sparing import acting_for
from tests.support.strict import claiming_as_last_release

agent = Agent(queue="q")


@agent.task()
async def pay(what: Any = "paid") -> Any:
    return what


@agent.task()
async def ship() -> None: ...


@agent.task()
async def collect(results: Results[Any]) -> list[Any]:
    return await results.all(skip_failed=True)


@agent.task()
async def report(facts: dict[str, Any]) -> Result[None]:
    return Result(None, facts=facts)


@agent.task()
async def play(rounds: list[dict[str, Any]]) -> Result[list[dict[str, Any]]]:
    return Result(rounds[1:], facts=rounds[0])


@agent.task()
async def add_approval(ctx: Context, then: str) -> None:
    boss = ctx.spawn(approve, "boss")
    if then == "ignore":
        ctx.spawn(pay).after(boss)
    elif then == "gate":
        ctx.spawn(pay).when(boss.approved)


def flow_of(function: Callable[..., Any], name: str = "flow") -> WorkflowFunction[..., Any]:
    return Agent().workflow(name=name)(function)


def node(*after: Any, **fields: Any) -> dict[str, Any]:
    return {"queue": "q", "after": [*after], **fields}


def on(name: str, outcome: str) -> dict[str, str]:
    return {"node": name, "on": outcome}


YES, EITHER = ({"fact": "boss.approved", sign: True} for sign in ("equals", "present"))
IGNORING: dict[str, dict[str, Any]] = {
    "after it": {"pay": node("boss")},
    "once it is done": {"pay": node(on("boss", "done"))},
    "another fact": {"pay": node("boss", when={"fact": "boss.decided_by", "equals": "ann"})},
    "another approval": {"pay": {"approve": {}, "after": ["boss"]}},
    "one of two decisions": {
        "cfo": {"approve": {}},
        "pay": node("boss", "cfo", when=YES | {"fact": "cfo.approved"}),
    },
    "after a node that runs either way": {"note": node("boss", when=EITHER), "pay": node("note")},
    "after a node that receives the decision": {
        "note": node("boss", input=[{"fact": "boss.approved"}]),
        "pay": node("note"),
    },
    "a join that needs no gated node": {
        "gated": node("boss", when=YES),
        "pay": node("boss", "gated", join="any"),
    },
    "its answer outside of the join": {
        "a": node(),
        "b": node(),
        "pay": node("a", "b", join="any", input=["boss"]),
    },
}
DEPENDING: dict[str, dict[str, Any]] = {
    "a yes": {"pay": node("boss", when=YES)},
    "a no": {"pay": node("boss", when={"not": YES})},
    "either way": {"note": node("boss", when=EITHER), "pay": node("note", when=EITHER)},
    "an argument": {"pay": node("boss", input=[{"fact": "boss.approved"}])},
    "a gated node": {"gated": node("boss", when=YES), "pay": node("boss", "gated")},
    "a timeout": {"pay": node(on("boss", "failure"))},
    "both branches": {
        "accept": node("boss", when=YES),
        "decline": node("boss", when={"not": YES}),
        "pay": node("accept", "decline", join="any"),
    },
}


def with_boss(nodes: dict[str, Any]) -> dict[str, Any]:
    return {"name": "w", "nodes": {"boss": {"approve": {}}, **nodes}}


@pytest.mark.parametrize("nodes", IGNORING.values(), ids=IGNORING.keys())
async def test_the_client_and_the_cluster_refuse_an_ignored_decision(
    cluster: LocalCluster, nodes: dict[str, Any]
) -> None:
    said = r"'pay' follows the approval 'boss'.*equals: true.*present: true"
    with pytest.raises(DefinitionError, match=said):
        await cluster.client.workflows.start(with_boss(nodes))
    with pytest.raises(InvalidArgumentError, match=said):  # a message, as over gRPC or HTTP
        await cluster.client.workflows.start(compiled(with_boss(nodes)))
    assert await cluster.client.workflows.list_definitions() == []


@pytest.mark.parametrize("nodes", DEPENDING.values(), ids=DEPENDING.keys())
async def test_both_accept_a_node_that_depends_on_the_decision(
    cluster: LocalCluster, nodes: dict[str, Any]
) -> None:
    assert (await cluster.client.workflows.put(with_boss(nodes))).version == 1


def test_the_error_shows_both_remedies_in_the_syntax_of_the_definition() -> None:
    with pytest.raises(DefinitionError, match=r"\(boss.approved\)`.*\(boss.approved.present\)`"):
        _ = flow_of(lambda: pay.node(approve("boss"))).definition
    flow = WorkflowBuilder("w")
    flow.task("pay", queue="q").after(flow.approve("boss"))
    with pytest.raises(DefinitionError, match=r'when\(boss.facts\["approved"\]\)'):
        flow.build()
    with pytest.raises(DefinitionError, match=r"line 4.*when: \{fact: boss.approved, equals: true"):
        read_text("name: w\nnodes:\n  boss: {approve: {}}\n  pay: {queue: q, after: [boss]}")


async def test_a_child_that_ends_with_an_approval_counts_as_one(cluster: LocalCluster) -> None:
    inner = flow_of(lambda: approve("boss"), "inner")
    review = flow_of(lambda: inner.node(), "review")  # noqa: PLW0108

    def until_approved() -> Any:
        asked = review.node()
        return pay.node().after(asked.loop(until=asked.facts["approved"], max_iterations=3))

    cluster.work(agent)
    with pytest.raises(InvalidArgumentError, match="'pay' follows the approval 'review'"):
        await flow_of(lambda: pay.node().after(review.node())).start()
    await flow_of(until_approved).start()
    handle = await flow_of(lambda: pay.node().when(review.node().facts["approved"])).start(id="w")
    await cluster.client.workflows.decide("w/review/inner", "boss", approve=False)
    with pytest.raises(WorkflowFailedError, match="pay was skipped"):
        await handle.result()


@pytest.mark.parametrize(
    ("then", "said"),
    [
        ("ignore", "'pay' follows the approval 'boss'"),
        ("nothing", "'later' cannot see the decision"),
    ],
)
async def test_an_added_approval_cannot_be_ignored(
    cluster: LocalCluster, then: str, said: str
) -> None:
    cluster.work(agent)
    handle = await flow_of(lambda: pay.node().named("later").after(add_approval.node(then))).start()
    with pytest.raises(WorkflowFailedError, match=said):
        await handle.result()


async def test_an_added_approval_gates_the_nodes_that_are_added_with_it(
    cluster: LocalCluster,
) -> None:
    cluster.work(agent)
    handle = await flow_of(lambda: pay.node(add_approval.node("gate").named("ask"))).start()
    await handle.wait_for_approval("ask/boss")
    await handle.decide("ask/boss")
    assert await handle.result() == "paid"


@pytest.mark.parametrize("spawns", [False, True])
async def test_only_a_spared_run_may_still_ignore_a_decision(
    cluster: LocalCluster, spawns: bool
) -> None:
    parents, flow = Agent(), flow_of(lambda: pay.node().after(approve("boss")))

    @parents.task()
    async def spawn(ctx: Context) -> Any:
        ctx.spawn(flow)

    @parents.task()
    async def parent(ctx: Context) -> Any:
        return await ctx.call(flow_of(spawn_node, "outer") if spawns else flow)

    def spawn_node() -> Any:
        return spawn.node()

    async def submit() -> Any:
        handle = await parent.submit()
        await cluster.settle()
        return handle

    cluster.work(agent)
    cluster.work(parents)
    with claiming_as_last_release(), pytest.warns(DefinitionWarning, match="ignores the decision"):
        handle = await submit()
    (asked,) = await cluster.client.workflows.approvals()
    await cluster.client.workflows.decide(asked.workflow_id, "boss", approve=False)
    assert await handle.result() == "paid"
    with pytest.raises(DefinitionError):
        await flow.start()


UNUSABLE: dict[str, tuple[dict[str, Any], str, str]] = {
    "text": ({"amount": "50000"}, "FACT_MISTYPED", "with 100, but the fact is '50000'"),
    "a flag": ({"amount": True}, "FACT_MISTYPED", "with 100, but the fact is True"),
    "another name": ({"sum": 50_000}, "FACT_MISSING", "without setting (its facts: sum)"),
}


@pytest.mark.parametrize("reads_amount", [True, False])
@pytest.mark.parametrize(("facts", "event", "said"), UNUSABLE.values(), ids=UNUSABLE.keys())
async def test_an_unusable_fact_does_not_skip_an_approval(
    cluster: LocalCluster, facts: dict[str, Any], event: str, said: str, reads_amount: bool
) -> None:
    def expense() -> Any:
        large = report.node(facts).facts["amount"] > 100
        boss = approve("boss").when(large)
        is_not_needed = ~large if reads_amount else ~boss.approved.present
        payment = pay.node().after(boss.done, boss.skipped).join("any")
        return payment.when(boss.approved | is_not_needed)

    cluster.work(agent)
    handle = await flow_of(expense).start(id="w")
    with pytest.raises(WorkflowFailedError, match=r"node pay failed: .* the fact report\.amount"):
        await handle.result()
    assert not (await handle.info()).node("pay").task_ids
    assert (event, "boss") in [(one.kind, one.node) for one in await handle.history()]
    assert said in (await handle.explain()).nodes[0].reason
    with pytest.raises(FailedPreconditionError, match="`coord workflow fork w report`"):
        await handle.redrive()


@pytest.mark.parametrize(
    ("facts", "state"), [({}, "skipped"), ({"n": 2}, "done"), ({"n": "2"}, "failed")]
)
async def test_a_fact_whose_presence_is_tested_may_be_missing(
    cluster: LocalCluster, facts: dict[str, Any], state: str
) -> None:
    def flow() -> None:
        fact = report.node(facts).facts["n"]
        pay.node().when(fact.present & (fact > 1))

    cluster.work(agent)
    handle = await flow_of(flow).start()
    await cluster.settle()
    assert str((await handle.info()).node("pay").state) == state


@pytest.mark.parametrize("edge", ["done", "failed"])
async def test_an_unusable_fact_does_not_turn_a_rejection_into_a_handled_failure(cluster, edge):
    def flow() -> None:
        amount, boss = report.node({"amount": "900"}).facts["amount"], approve("boss")
        reserve = play.node([{}]).when(boss.approved & (amount > 3))
        pay.node().after(getattr(reserve, edge))

    cluster.work(agent)
    handle = await flow_of(flow).start()
    await cluster.settle()
    await cluster.client.workflows.decide(handle.workflow_id, "boss", approve=False)
    with pytest.raises(WorkflowFailedError, match=r"the fact report\.amount"):
        await handle.result()
    assert not (await handle.info()).node("pay").task_ids


@pytest.mark.parametrize("is_child", [False, True])
@pytest.mark.parametrize(
    ("rounds", "until", "outcome"),
    [
        ([{}, {}, {"good": True}], lambda facts: facts["good"], ("done", 3, "")),
        ([{}, {}, {}], lambda facts: facts["good"], ("failed", 3, "which was not set")),
        ([{}, {}, {}], lambda facts: ~facts["risky"], ("failed", 1, "which was not set")),
        ([{"good": "yes"}, {}, {}], lambda facts: facts["good"], ("failed", 1, "another type")),
    ],
)
async def test_only_the_earlier_rounds_of_a_loop_may_lack_a_fact(
    cluster: LocalCluster,
    rounds: list[dict[str, Any]],
    until: Callable[[Any], Any],
    outcome: tuple[str, int, str],
    is_child: bool,
) -> None:
    def one_round(rounds: list[dict[str, Any]]) -> Any:
        return play.node(rounds)

    def flow() -> None:
        loop = (flow_of(one_round, "round") if is_child else play).node(rounds).named("loop")
        loop.loop(until=until(loop.facts), max_iterations=3)

    cluster.work(agent)
    handle = await flow_of(flow).start()
    await cluster.settle()
    found = (await handle.info()).node("loop")
    assert (str(found.state), found.iteration) == outcome[:2]
    assert outcome[2] in found.error


def gated_child() -> Any:
    return pay.node().when(approve("boss").approved)


def child_with_two_ends() -> None:
    boss = approve("boss")
    pay.node().when(boss.approved)
    pay.node("declined").when(~boss.approved)


def child_with_a_later_output() -> Any:
    return pay.node(gated_child())


def child_of_a_child() -> Any:
    return flow_of(gated_child, "inner").node()


@pytest.mark.parametrize(
    "child", [gated_child, child_with_two_ends, child_with_a_later_output, child_of_a_child]
)
@pytest.mark.parametrize("task", [pay, ship, flow_of(lambda: pay.node(1), "deliver")])
def test_a_node_cannot_ignore_a_rejection_inside_a_child(
    child: Callable[[], Any], task: Any
) -> None:
    review = flow_of(child, "review")
    with pytest.raises(DefinitionError, match=r"follows the child workflow 'review'.*'boss'"):
        _ = flow_of(lambda: task.node().after(review.node())).definition


def test_a_file_cannot_ignore_a_rejection_inside_an_included_file(tmp_path: Path) -> None:
    parent = {"review": {"workflow": {"file": "review.json"}}, "ship": node("review", args=1)}
    (tmp_path / "review.json").write_text(json.dumps(with_boss(DEPENDING["a yes"])))
    (tmp_path / "order.json").write_text(json.dumps({"name": "order", "nodes": parent}))
    with pytest.raises(DefinitionError, match="'ship' follows the child workflow 'review'"):
        read_file(tmp_path / "order.json")


def test_a_child_with_a_result_after_either_decision_may_be_followed() -> None:
    review = flow_of(lambda: pay.node(approve("boss").approved), "review")
    assert not flow_of(lambda: pay.node().after(review.node())).definition.warnings


@pytest.mark.parametrize(
    ("follow", "state"),
    [
        (lambda child: pay.node().named("last").after(child.done), "done"),
        (lambda child: pay.node(child).named("last"), "failed"),
        (lambda child: pay.node().named("last").after(child, pay.node(child)), "cancelled"),
    ],
)
async def test_a_node_may_use_the_result_of_a_rejected_child_or_follow_any_outcome(
    cluster: LocalCluster, follow: Callable[[Any], Any], state: str
) -> None:
    cluster.work(agent)
    handle = await flow_of(lambda: follow(flow_of(gated_child, "review").node())).start(id="w")
    await cluster.client.workflows.decide("w/review", "boss", approve=False)
    await cluster.settle()
    assert str((await handle.info()).node("last").state) == state


def with_timeout(condition: Callable[[Any], Any], **options: Any) -> WorkflowFunction[..., Any]:
    def flow() -> None:
        boss = approve("boss", timeout=1_000, **options)
        pay.node().after(boss.done).when(condition(boss.approved))

    return flow_of(flow)


def not_rejected(approved: Any) -> Any:
    return ~(approved == False)  # noqa: E712


@pytest.mark.parametrize(
    "condition",
    [
        not_rejected,
        lambda approved: approved | ~approved.present,
        lambda approved: not_rejected(approved) & report.node({}).facts["large"],
    ],
)
def test_a_timeout_cannot_pass_for_an_approval(condition: Callable[[Any], Any]) -> None:
    with pytest.raises(DefinitionError, match="'pay' only excludes a rejection of 'boss'"):
        _ = with_timeout(condition).definition


@pytest.mark.parametrize(
    ("condition", "on_timeout", "state"),
    [
        (not_rejected, "reject", "skipped"),
        (not_rejected, "approve", "done"),
        (lambda approved: approved, "fail", "skipped"),
        (lambda approved: approved.present & not_rejected(approved), "fail", "skipped"),
        (lambda approved: ~approved, "fail", "done"),
        (lambda approved: ~approved.present, "fail", "done"),
    ],
)
async def test_a_definition_may_say_what_a_timeout_means(
    cluster: LocalCluster, condition: Callable[[Any], Any], on_timeout: str, state: str
) -> None:
    cluster.work(agent)
    handle = await with_timeout(condition, on_timeout=on_timeout).start()
    await cluster.client.workflows.wait(handle.workflow_id)
    assert str((await handle.info()).node("pay").state) == state


@pytest.mark.parametrize(
    "function",
    [
        lambda: pay.node().after(flow_of(gated_child, "review").node()),
        with_timeout(not_rejected).function,
    ],
)
def test_only_spared_code_may_bypass_an_approval(function: Callable[[], Any]) -> None:
    flow = flow_of(function)
    with acting_for(is_spared=True), pytest.warns(DefinitionWarning):
        assert flow.definition.warnings
    with pytest.raises(DefinitionError):
        _ = flow.definition


def deciding_child(item: int = 0) -> Any:
    return approve("boss")


def gated_item(item: int = 0) -> Any:
    return gated_child()


def child_with_two_approvals(item: int = 0) -> None:
    approve("boss")
    approve("cfo")


def twice(child: Any) -> Any:
    asked = child.node()
    return asked.loop(until=asked.facts["iteration"] >= 2, max_iterations=2)


def until_approved_or_twice(child: Any) -> Any:
    asked = child.node()
    until = asked.facts["approved"] | (asked.facts["iteration"] >= 2)
    return asked.loop(until=until, max_iterations=2)


def mapped(child: Any) -> Any:
    return child.map([1, 2])


def mapped_in_a_child(child: Any) -> Any:
    return flow_of(lambda: mapped(child), "batch").node()


@pytest.mark.parametrize(
    ("child", "add", "takes_result"),
    [
        (gated_item, mapped, False),
        (gated_item, mapped, True),
        (gated_item, mapped_in_a_child, False),
        (gated_item, twice, False),
        (deciding_child, mapped, False),
        (deciding_child, mapped, True),
        (deciding_child, mapped_in_a_child, True),
        (deciding_child, until_approved_or_twice, True),
        (child_with_two_approvals, lambda child: child.node(), False),
    ],
)
def test_a_node_cannot_ignore_a_rejection_inside_a_repeated_child(
    child: Callable[..., Any], add: Callable[[Any], Any], takes_result: bool
) -> None:
    def flow() -> Any:
        reviewed = add(flow_of(child, "review"))
        return pay.node(reviewed) if takes_result else ship.node().after(reviewed)

    with pytest.raises(DefinitionError, match=r"follows the child workflow.*'boss'"):
        _ = flow_of(flow).definition


def test_a_map_cannot_follow_a_map_of_children_with_approvals() -> None:
    with pytest.raises(DefinitionError, match="Move the node into the mapped workflow"):
        _ = flow_of(lambda: pay.map(mapped(flow_of(gated_item, "review")).items)).definition


def until_good() -> Any:
    def draft(before: Any = None) -> Any:
        return report.node({"good": True}).when(approve("boss").approved)

    asked = flow_of(draft, "review").node()
    return asked.loop(until=asked.facts["good"] | (asked.facts["iteration"] >= 1), max_iterations=1)


def only_if_approved() -> Any:
    asked = until_approved_or_twice(flow_of(deciding_child, "review"))
    return pay.node().when(asked.facts["approved"])


def collect_however_they_end() -> Any:
    reviews = mapped(flow_of(gated_item, "review"))
    return collect.node(reviews).after(reviews.done)


def reporting_child(item: int) -> Any:
    return pay.node(approve("boss").approved)


@pytest.mark.parametrize(
    ("last", "runs"),
    [
        (lambda: ship.node().after(until_good()), False),
        (only_if_approved, False),
        (collect_however_they_end, True),
        (lambda: collect.node(mapped(flow_of(reporting_child, "review"))), True),
        (lambda: ship.node().after(mapped(flow_of(gated_item, "review")).done), True),
        (lambda: ship.node().after(mapped(flow_of(deciding_child, "review")).done), True),
    ],
)
async def test_a_node_may_depend_on_the_outcome_of_a_repeated_child(
    cluster: LocalCluster, last: Callable[[], Any], runs: bool
) -> None:
    cluster.work(agent)
    handle = await flow_of(lambda: last().named("last")).start()
    await cluster.settle()
    while pending := await cluster.client.workflows.approvals():
        await cluster.client.workflows.decide(pending[0].workflow_id, "boss", approve=False)
        await cluster.settle()
    assert (str((await handle.info()).node("last").state) == "done") == runs


@pytest.mark.parametrize("depth", [1, 2])
async def test_a_node_cannot_ignore_a_rejection_inside_a_stored_child(
    cluster: LocalCluster, depth: int
) -> None:
    workflows = cluster.client.workflows
    child = flow_of(gated_child if depth == 1 else child_of_a_child, "review")
    review = {"workflow": {"digest": (await workflows.put(child)).digest}}

    def order(edge: str) -> dict[str, Any]:
        nodes = {"review": review, "ship": node(on("review", edge), args=1)}
        return {"name": "order", "nodes": nodes}

    for store in workflows.put, workflows.start:
        with pytest.raises(DefinitionError, match="'ship' follows the child workflow 'review'"):
            await store(order("success"))
    assert (await workflows.put(order("done"))).version == 1
    with acting_for(is_spared=True):
        assert (await workflows.put(order("success"))).version == 2


def test_a_child_cannot_take_the_missing_result_of_a_rejected_child() -> None:
    """It would start with null as its input, unlike a task, which fails."""
    deliver = flow_of(lambda order, city: ship.node(), "deliver")
    with pytest.raises(DefinitionError, match="'deliver' follows the child workflow 'review'"):
        _ = flow_of(lambda: deliver.node(flow_of(gated_child, "review").node(), "Oslo")).definition
