"""`coord doctor` and `agentnode check` find the workflows of 0.9.0 that ignore a rejection."""

import re
import shlex

import pytest

from agentnode import Agent, approve
from coord.client.diagnosis.ungated import Ungated, ungated_definitions
from coord.core.base.levels import HIGHEST_LEVEL
from coord.testing import LocalCluster
from coord.workflow.compiling import compiled
from coord.workflow.sparing import acting_for
from tests.support.doctor import report_of
from tests.support.offline import checked
from tests.support.pages import Shell

ASK = {"approve": {}}
CORRECTED = """
name: expense
nodes:
  boss: {approve: {}}
  pay: {queue: q, after: [boss], when: {fact: boss.approved, equals: true}}
"""


@pytest.fixture
def accepting_as_last_release(monkeypatch):
    level = "coord.core.workflows.operations.definitions.GATING_LEVEL"
    monkeypatch.setattr(level, HIGHEST_LEVEL + 1)


async def store(client, name, **nodes):
    return (await client.workflows.put(compiled({"name": name, "nodes": nodes}))).digest


def pay(**more):
    return {"queue": "q", "after": ["boss"], **more}


@pytest.mark.slow
@pytest.mark.usefixtures("accepting_as_last_release")
async def test_the_doctors_commands_correct_the_definition_and_its_runs(tmp_path):
    async def findings():
        report = await report_of(client.endpoints[0])
        return [one for one in report["findings"] if one["check"] == "approvals"]

    (file := tmp_path / "expense.yaml").write_text(CORRECTED)
    async with LocalCluster() as cluster:
        client = cluster.client
        await store(client, "expense", boss=ASK, pay=pay())
        await client.workflows.start("expense", workflow_id="e1")
        found = await findings()
        mistake = "node 'pay' also runs if the approval 'boss' is rejected"
        assert [one["message"] for one in found] == [
            f"in the stored workflow 'expense', {mistake}",
            f"in unfinished workflows 'expense', such as e1, {mistake}",
        ]
        for one in found:
            (command,) = re.findall("`(coord .+?)`", one["advice"])
            await Shell(client.endpoints).run(command.replace("FILE", shlex.quote(str(file))))
        assert [one["status"] for one in await findings()] == ["ok"]
        await client.workflows.decide("e1", "boss", approve=False)
        assert str((await client.workflows.get("e1")).node("pay").state) == "skipped"


@pytest.mark.usefixtures("accepting_as_last_release")
async def test_a_replaced_definition_counts_while_a_parent_or_schedule_starts_it(cluster):
    client = cluster.client
    old = await store(client, "expense", boss=ASK, pay=pay())
    await store(
        client, "expense", boss=ASK, pay=pay(when={"fact": "boss.approved", "equals": True})
    )
    assert await ungated_definitions(client, [("by-name", "expense")]) == []
    await store(client, "trip", costs={"workflow": {"digest": old}})
    assert await ungated_definitions(client, [("nightly", old)]) == [
        Ungated("trip", "pay", "boss", child="expense"),
        Ungated("expense", "pay", "boss", schedule="nightly"),
    ]


@pytest.mark.usefixtures("accepting_as_last_release")
async def test_a_child_workflow_that_ends_with_an_approval_counts_as_one(cluster):
    client = cluster.client
    boss = {"workflow": {"digest": await store(client, "ask", manager=ASK)}}
    await store(client, "gated", boss=boss, pay=pay(when={"fact": "boss.approved", "equals": True}))
    await store(client, "ungated", boss=boss, pay=pay())
    assert await ungated_definitions(client, []) == [Ungated("ungated", "pay", "boss")]


async def test_the_bypasses_that_only_clients_refuse_count_too(cluster):
    client, rejected = cluster.client, {"fact": "boss.approved", "equals": False}
    review = await store(client, "review", boss=ASK, pay=pay(when=rejected | {"equals": True}))
    child, ship = {"workflow": {"digest": review}}, {"queue": "q", "args": 1}
    late = {"approve": {"timeout_ms": 1_000}}
    unless_rejected = pay(after=[{"node": "boss", "on": "done"}], when={"not": rejected})
    with acting_for(is_spared=True):
        await store(client, "order", review=child, ship=ship | {"after": ["review"]})
    await store(client, "refund", boss=late, pay=unless_rejected)
    order, refund = [one.message for one in await ungated_definitions(client, [])]
    assert order.startswith("in the stored workflow 'order', 'ship' follows the child workflow")
    assert refund.startswith("in the stored workflow 'refund', the condition of 'pay' only")

    done = [{"node": "review", "on": "done"}]
    await store(client, "order", review=child, ship=ship | {"after": done})
    late["approve"]["on_timeout"] = "reject"
    await store(client, "refund", boss=late, pay=unless_rejected)
    assert await ungated_definitions(client, []) == []


async def test_check_builds_each_workflow_of_the_agent(cluster):
    agent = Agent(queue="q")

    @agent.task()
    async def refund() -> None: ...

    @agent.workflow()
    def gated():
        return refund.node().when(approve("boss").approved)

    @agent.workflow()
    def configured():
        raise KeyError("REGION")

    await refund.submit()
    report = await checked(cluster.client, agent)
    assert report.is_safe
    assert report.warnings == [
        "workflow 'configured' may not start, because its function raised KeyError: 'REGION'"
    ]

    @agent.workflow()
    def ungated():
        return refund.node().after(approve("boss"))

    report = await checked(cluster.client, agent)
    (error,) = report.errors
    assert not report.is_safe
    assert re.match(r"workflow 'ungated' cannot start: .*`\.when\(boss\.approved\)`", error)
