"""The commands for failed runs against a stand-in for the client."""

from __future__ import annotations

import pytest

from coord.client import (
    PendingDecision,
    StartedWorkflow,
    SubmittedTask,
    WorkflowEvent,
    WorkflowExplanation,
    WorkflowState,
)
from tests.support.cli import Cli
from tests.unit.cli.test_workflow import workflow


@pytest.fixture
def cli(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Cli:
    return Cli(monkeypatch, capsys)


@pytest.mark.parametrize("state", [WorkflowState.RUNNING, WorkflowState.FAILED])
def test_a_workflow_is_forked(cli: Cli, state: WorkflowState) -> None:
    cli.client.replies["workflows.get"] = workflow(state=state)
    cli.client.replies["workflows.fork"] = StartedWorkflow("r2", False)
    options = ("--id", "r2", "--input", "null", "--definition", "research")
    shown = cli("workflow", "fork", "r1", "plan", *options)
    assert (shown.out, "still running" in shown.err) == ("r2\n", not state.finished)
    given = {"new_id": "r2", "input": b"null", "definition": "research"}
    assert cli.client.calls == [
        ("workflows.fork", ("r1", "plan"), given),
        ("workflows.get", ("r1",), {"without_nodes": True}),
    ]


def test_a_task_is_forked(cli: Cli) -> None:
    cli.client.replies["tasks.fork"] = SubmittedTask("t9", False, 9)
    assert cli("task", "fork", "t1", "--after", "3").out == "t9\n"
    given = {"after": 3, "payload": None, "idempotency_key": ""}
    assert cli.client.calls == [("tasks.fork", ("t1",), given)]
    assert "old payload" in cli("task", "fork", "t1", "--after", "3", "--payload", "1").err


def test_a_redrive_says_that_there_is_nothing_to_resume(cli: Cli) -> None:
    ended = workflow(state=WorkflowState.CANCELLED)
    cli.client.replies |= {"workflows.redrive": 0, "workflows.get": ended}
    cli.client.replies["workflows.explain"] = WorkflowExplanation(ended.state, "", ())
    assert "r1 is cancelled, so there is nothing to resume" in cli("workflow", "redrive", "r1").out


def test_get_shows_the_input_and_the_origin(cli: Cli) -> None:
    found = workflow(input=b'"raft"', forked_from="r0", forked_at="plan", resumes=2)
    cli.client.replies["workflows.get"] = found
    shown = cli("workflow", "get", "r1").out
    assert all(text in shown for text in ("raft", "r0 at plan", "2 times"))


def test_the_history_has_milliseconds(cli: Cli) -> None:
    event = WorkflowEvent(
        number=1,
        revision=7,
        unix_ms=1_700_000_000_042,
        kind="RETRYING",
        node="plan",
        actor="",
        token=0,
        detail="503",
    )
    cli.client.replies["workflows.history"] = [event]
    assert "22:13:20.042Z" in cli("workflow", "history", "r1").out


def test_approvals_says_what_each_node_needs(cli: Cli) -> None:
    cli.client.replies["workflows.approvals"] = [
        PendingDecision("r1", "research", "ok", "approval", "Ship?", 1, 0, ("ops",), 2, ("ann",)),
        PendingDecision("r2", "research", "plan", "ask", "503", 1, 0, (), 0, ()),
    ]
    cli.client.replies["tasks.approvals"] = []
    shown = cli("workflow", "approvals").out
    assert all(text in shown for text in ("1 approval by ops", "retry, skip or complete"))
    assert cli("workflow", "approvals", "-o", "json").json["approvals"][0]["id"] == "r1"
    cli("workflow", "approvals", "--mine")
    assert [call[2]["decidable"] for call in cli.client.calls[-4:]] == [False, False, True, True]
