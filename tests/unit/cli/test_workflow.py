"""`coord workflow` against a stand-in for the client: what it asks, prints and exits with."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from coord.client import (
    Between,
    DefinitionInfo,
    NodeReason,
    NodeState,
    StartedWorkflow,
    StoredDefinition,
    Workflow,
    WorkflowEdge,
    WorkflowEvent,
    WorkflowExplanation,
    WorkflowNode,
    WorkflowState,
)
from coord.client.transport.errors import UnavailableError
from coord.workflow.bundle import Bundle
from coord.workflow.files import read_text
from tests.support.cli import Cli

FILE = """\
name: research
nodes:
  plan: {queue: llm}
  pages: {queue: web, after: [plan], map: {over: plan}}
"""
NODES = (
    WorkflowNode("plan", NodeState.DONE, ("t1",), attempts=1, facts={"n": 3}),
    WorkflowNode(
        "pages",
        NodeState.OPEN,
        ("t2", "t3"),
        total=4,
        done=1,
        failed=1,
        live=2,
        after=(WorkflowEdge("plan"),),
        kind="map",
    ),
    WorkflowNode("tell", NodeState.BLOCKED, after=(WorkflowEdge("pages", "failure"),)),
)


def workflow(**changes: Any) -> Workflow:
    fields: dict[str, Any] = {
        "workflow_id": "r1",
        "name": "research",
        "digest": "abcdef0123456789",
        "state": WorkflowState.RUNNING,
        "nodes": NODES,
        "result": b"",
        "has_results": False,
        "output": "pages",
        "error": "",
        "started_unix_ms": 1_700_000_000_000,
        "ended_unix_ms": 0,
        "deadline_unix_ms": 0,
        "parent_id": "",
        "started_by": "",
        "attributes": {"user": 7},
        "create_revision": 5,
        "mod_revision": 9,
        "node_count": 3,
        "nodes_ended": 1,
    }
    return Workflow(**(fields | changes))


ENDED = workflow(state=WorkflowState.COMPLETED, result=b'"done"', nodes_ended=3)


@pytest.fixture
def cli(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Cli:
    cli = Cli(monkeypatch, capsys)
    cli.client.replies |= {"workflows.start": StartedWorkflow("r1", False)}
    return cli


@pytest.fixture
def file(tmp_path: Path) -> str:
    path = tmp_path / "research.yaml"
    path.write_text(FILE, encoding="utf-8")
    return str(path)


def test_a_file_is_started(cli: Cli, file: str) -> None:
    options = ("--id", "r1", "--input", "raft", "--attribute", "user=7", "--attribute", "a=b")
    assert cli("workflow", "start", file, *options, "-o", "json").json == {
        "id": "r1",
        "existed": False,
    }
    ((name, (definition, data), given),) = cli.client.calls
    assert (name, data) == ("workflows.start", b'"raft"')
    assert isinstance(definition, Bundle)
    assert (given["workflow_id"], given["attributes"]) == ("r1", {"user": 7, "a": "b"})


def test_a_stored_definition_is_started_by_its_name(cli: Cli) -> None:
    assert cli("workflow", "start", "research").out == "r1\n"
    assert cli.client.calls[0][1] == ("research", b"")


def test_a_start_can_wait_for_the_result(cli: Cli) -> None:
    cli.client.replies |= {"workflows.wait": ENDED, "workflows.get": ENDED}
    assert cli("workflow", "start", "research", "--wait").out == '"done"\n'
    failed = workflow(state=WorkflowState.FAILED, error="node plan failed")
    cli.client.replies |= {"workflows.wait": failed, "workflows.get": failed}
    result = cli("workflow", "start", "research", "--wait")
    assert result.code == 1
    assert "workflow r1 is failed: node plan failed" in result.err


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--input", '{"a": }'], "--input looks like JSON but is invalid"),
        (["--attribute", "a"], "--attribute must be KEY=VALUE"),
        (["--attribute", "a=[1]"], "--attribute a must be a string, an integer, true or false"),
        (["--input", "@/no/such/file"], "cannot read '/no/such/file'"),
    ],
)
def test_a_wrong_start_is_a_usage_error(cli: Cli, arguments: list[str], message: str) -> None:
    result = cli("workflow", "start", "research", *arguments)
    assert (result.code, result.out, cli.client.calls) == (2, "", [])
    assert message in result.err


def test_every_mistake_of_a_file_is_told_with_its_place(cli: Cli, tmp_path: Path) -> None:
    wrong = tmp_path / "wrong.yaml"
    wrong.write_text(FILE.replace("llm", "llm, tpye: x").replace("[plan]", "[plam]"))
    result = cli("workflow", "validate", str(wrong))
    assert (result.code, result.err) == (1, "error: found 2 errors\n")
    first, second = result.out.splitlines()
    assert first.startswith(f"{wrong}:3:")
    assert "tpye" in first
    assert second.startswith(f"{wrong}:4:")
    found = cli("workflow", "validate", str(wrong), "-o", "json").json
    assert found["valid"] is False
    assert [(one["line"], one["column"]) for one in found["problems"]] == [(3, 22), (4, 31)]
    started = cli("workflow", "start", str(wrong))
    assert (started.code, started.out) == (1, "")
    assert started.err.count(str(wrong)) == 3
    assert cli.client.calls == []


def test_a_warning_does_not_stop_a_file(cli: Cli, tmp_path: Path) -> None:
    path = tmp_path / "pay.yaml"
    wire = "{queue: q, after: [go], when: {fact: go.signal, equals: payd}}"
    path.write_text(f"name: pay\nnodes:\n  go: {{wait: {{signals: [paid]}}}}\n  wire: {wire}")
    said = f"{path}:4:39: warning: 'go' does not wait for the signal 'payd'"
    assert said in cli("workflow", "validate", str(path)).out
    assert said in cli("workflow", "start", str(path)).err
    shown = json.loads(cli("workflow", "validate", str(path), "-o", "json").out)
    assert (shown["valid"], [one["line"] for one in shown["warnings"]]) == (True, [4])


@pytest.mark.parametrize("command", [["validate"], ["start"], ["definition", "put"]])
def test_a_file_that_ignores_a_decision_is_refused(
    cli: Cli, tmp_path: Path, command: list[str]
) -> None:
    path = tmp_path / "pay.yaml"
    path.write_text("name: pay\nnodes:\n  boss: {approve: {}}\n  wire: {queue: q, after: [boss]}")
    result = cli("workflow", *command, str(path))
    assert f"{path}:4:27: 'wire' follows the approval 'boss'" in result.out + result.err
    assert (result.code, cli.client.calls) == (1, [])


def test_a_decision_can_wait_for_its_approval(cli: Cli) -> None:
    node = WorkflowNode("ok", NodeState.DONE, kind="approve")
    cli.client.replies["workflows.wait_for_approval"] = node
    cli.client.replies["workflows.decide"] = NodeState.DONE
    cli.client.replies["workflows.get"] = workflow(nodes=(node,))
    cli("workflow", "decide", "r1", "ok", "--approve", "--wait")
    called = [call[0] for call in cli.client.calls[:2]]
    assert called == ["workflows.wait_for_approval", "workflows.decide"]


def test_a_fact_is_a_float_on_request(cli: Cli) -> None:
    cli.client.replies["workflows.complete"] = NodeState.DONE
    cli("workflow", "complete", "r1", "a", "--fact", "score:=0.5", "--fact", "version=1.5")
    assert cli.client.calls[0][2]["facts"] == {"score": 0.5, "version": "1.5"}


def test_a_correct_file(cli: Cli, file: str) -> None:
    result = cli("workflow", "validate", file)
    assert (result.code, result.out) == (0, f"{file}: workflow research with 2 nodes is valid\n")


def test_a_workflow_under_the_keys_of_the_contract(cli: Cli) -> None:
    cli.client.replies["workflows.get"] = ENDED
    shown = cli("workflow", "get", "r1", "-o", "json").json
    assert {"id", "name", "digest", "state", "nodes", "result"} <= shown.keys()
    assert (shown["state"], shown["result"]) == ("completed", '"done"')
    plan = shown["nodes"]["plan"]
    assert {name: plan[name] for name in ("state", "task_ids", "attempts", "facts")} == {
        "state": "done",
        "task_ids": ["t1"],
        "attempts": 1,
        "facts": {"n": 3},
    }


def test_a_workflow_for_people(cli: Cli) -> None:
    cli.client.replies["workflows.get"] = workflow()
    said = cli("workflow", "get", "r1").out
    assert "1 of 3 ended" in said
    assert "2 of 4, 1 failed" in said
    assert "after failure of pages" in said


def test_the_list_says_how_to_go_on(cli: Cli) -> None:
    cli.client.replies["workflows.list"] = [workflow(nodes=())] * 2
    result = cli("workflow", "list", "--state", "running", "--limit", "1")
    assert "--before 5 to see more" in result.err
    assert cli.client.calls[0][2]["where"].states == (WorkflowState.RUNNING,)
    cli.client.replies["workflows.list"] = []
    assert cli("workflow", "list").out == "no workflows\n"
    assert cli("workflow", "list", "--state", "asleep").code == 2
    assert cli("workflow", "list", "--state", "").out == cli("workflow", "list").out


def test_a_search_by_attributes(cli: Cli) -> None:
    cli.client.replies["workflows.list"] = []

    def search(*conditions: str) -> Any:
        where = [part for one in conditions for part in ("--where", one)]
        found = cli("workflow", "list", *where)
        return found.err or cli.client.calls[-1][2]["where"].attributes

    assert search("user=7", "text=a>b") == {"user": 7, "text": "a>b"}
    assert search("cost>=100", "cost<500") == {"cost": Between(100, 500)}
    assert search("cost>100", "cost<=500") == {"cost": Between(101, 501)}
    assert search("day>2026-12", "day<=2027-01") == {"day": Between("2026-12\0", "2027-01\0")}
    assert "like user=7 or cost>=100" in search("cost")
    assert "specifies 'cost' twice" in search("cost=1", "cost<5")
    assert "is given twice" in search("cost>1", "cost>5")
    assert search(f"cost={2**63 - 1}") == {"cost": 2**63 - 1}
    for too_large in (f"cost={2**63}", f"cost>{2**63 - 1}"):
        assert "at most 18 digits" in search(too_large)
    assert "bounds must be integers or strings" in search("cost>true")


def test_the_history_under_the_keys_of_the_contract(cli: Cli) -> None:
    event = WorkflowEvent(1, 7, 1_700_000_000_000, "DONE", "plan", "worker", 12, "")
    cli.client.replies["workflows.history"] = [event]
    (shown,) = cli("workflow", "history", "r1", "-o", "json").json["events"]
    names = ("revision", "time_ms", "kind", "node", "actor", "token")
    assert [shown[name] for name in names] == [7, 1_700_000_000_000, "done", "plan", "worker", 12]


def test_results_have_a_line_each(cli: Cli) -> None:
    cli.client.replies["workflows.each_result"] = [b"a", None, b"c"]
    assert cli("workflow", "results", "r1", "pages").out == "a\n\nc\n"
    shown = cli("workflow", "results", "r1", "-o", "json", "--first", "5").json["results"]
    assert [(one["number"], one["result"]) for one in shown] == [(5, "a"), (6, None), (7, "c")]
    text = cli("workflow", "results", "r1", "-o", "json").out
    assert text == json.dumps(json.loads(text), indent=2) + "\n"
    cli.client.replies["workflows.each_result"] = []
    assert "has no results" in cli("workflow", "results", "r1").err
    assert cli("workflow", "results", "r1", "-o", "json").json == {"results": []}


def test_results_are_printed_before_all_have_come(cli: Cli) -> None:
    def results(*_: Any, **__: Any) -> Iterator[bytes]:
        yield b"a"
        raise UnavailableError("no node", "UNREACHABLE")

    cli.client.replies["workflows.each_result"] = results
    found = cli("workflow", "results", "r1", "pages")
    assert (found.code, found.out) == (3, "a\n")
    assert "no node" in found.err


def test_an_explanation_names_what_a_node_waits_for(cli: Cli) -> None:
    reason = NodeReason("pages", NodeState.BLOCKED, "it comes after others", ("plan",))
    found = WorkflowExplanation(WorkflowState.RUNNING, "Workflow 'r1' is running.", (reason,))
    cli.client.replies |= {"workflows.explain": found, "workflows.get": workflow(nodes=())}
    assert "pages: it comes after others: plan" in cli("workflow", "explain", "r1").out
    shown = cli("workflow", "explain", "r1", "-o", "json").json
    assert shown["nodes"][0]["waits_for"] == ["plan"]


@pytest.mark.parametrize(
    ("arguments", "call", "reply"),
    [
        (["pause", "r1"], ("pause", ("r1", ""), {}), WorkflowState.PAUSED),
        (["resume", "r1"], ("resume", ("r1", ""), {}), WorkflowState.RUNNING),
        (
            ["cancel", "r1", "--reason", "x", "--grace-ms", "5"],
            ("cancel", ("r1", "x"), {"grace_ms": 5}),
            WorkflowState.CANCELLING,
        ),
        (["skip", "r1", "plan"], ("skip", ("r1", "plan", ""), {}), NodeState.SKIPPED),
        (
            ["complete", "r1", "plan", "--result", "5", "--fact", "ok=true"],
            ("complete", ("r1", "plan", b"5"), {"facts": {"ok": True}, "items": [], "reason": ""}),
            NodeState.DONE,
        ),
        (
            ["complete", "r1", "plan", "--items", '["a", {"n": 1}]'],
            (
                "complete",
                ("r1", "plan", b""),
                {"facts": {}, "items": [b'"a"', b'{"n": 1}'], "reason": ""},
            ),
            NodeState.DONE,
        ),
    ],
)
def test_a_change(
    cli: Cli, arguments: list[str], call: tuple[str, Any, Any], reply: WorkflowState | NodeState
) -> None:
    cli.client.replies[f"workflows.{call[0]}"] = reply
    assert str(reply) in cli("workflow", *arguments).out
    assert cli("workflow", *arguments, "-o", "json").json["state"] == str(reply)
    assert cli.client.calls[0] == (f"workflows.{call[0]}", *call[1:])


def test_items_are_a_list(cli: Cli) -> None:
    result = cli("workflow", "complete", "r1", "plan", "--items", "5")
    assert (result.code, result.err) == (
        2,
        "error: --items must be a JSON list such as [1, 2], not '5'\n",
    )


def test_an_answer_says_what_has_come_of_it(cli: Cli, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LOGNAME", "ann")

    def decide(arguments: str, state: NodeState, approved: bool | None, **who: bool) -> str:
        facts = {} if approved is None else {"approved": approved}
        node = WorkflowNode("ok", state, facts=facts, decisions=who, quorum=3, kind="approve")
        cli.client.replies["workflows.decide"] = state
        cli.client.replies["workflows.get"] = workflow(nodes=(node,))
        return cli("workflow", "decide", "r1", "ok", *arguments.split()).out

    said = decide("--approve", NodeState.OPEN, None, ann=True, bob=True)
    assert said == "ok of r1 is approved by ann, bob; 1 more must approve\n"
    assert cli.client.calls[0][2] == {"approve": True, "answer": b"", "request_id": 0, "by": "ann"}
    node = WorkflowNode("ok", NodeState.OPEN, kind="approve", quorum=1, question="May it be?")
    cli.client.replies["workflows.get"] = workflow(nodes=(node,))
    assert "waiting for a decision: May it be?" in cli("workflow", "get", "r1").out
    said = decide("--reject --by eve", NodeState.DONE, False, ann=True, eve=False)
    assert said == "ok of r1 is rejected by eve\n"
    assert cli.client.calls[-2][2]["by"] == "eve"
    said = decide("--approve", NodeState.DONE, True, ann=True, bob=True, eve=True)
    assert said == "ok of r1 is approved by ann, bob, eve\n"
    assert decide("--approve", NodeState.CANCELLED, None, ann=True) == "ok of r1 is cancelled\n"
    shown = json.loads(decide("--approve -o json", NodeState.DONE, True, ann=True))
    assert shown == {
        "id": "r1",
        "node": "ok",
        "state": "done",
        "approved": True,
        "decisions": {"ann": True},
    }


def test_signals_redrives_and_upgrades(cli: Cli, file: str) -> None:
    cli.client.replies |= {
        "workflows.retry": NodeState.OPEN,
        "workflows.explain": WorkflowExplanation(WorkflowState.FAILED, "", ()),
        "workflows.signal": True,
        "workflows.redrive": 2,
        "workflows.upgrade": "abcdef0123456789",
    }
    assert cli("workflow", "signal", "r1", "go", "--id", "1").out == "r1 has the signal\n"
    assert cli("workflow", "retry", "r1", "plan").out == "plan of r1 is being retried\n"
    assert cli("workflow", "redrive", "r1").out == "2 tasks of r1 requeued\n"
    assert cli("workflow", "upgrade", "r1", file).out == "r1 now uses definition abcdef012345\n"
    assert cli.client.calls[0][1:] == (("r1", "go", b"null"), {"signal_id": "1"})


def test_who_watches_in_a_pipe_gets_a_line_for_each_change(cli: Cli) -> None:
    cli.client.replies["workflows.watch"] = [workflow(), workflow(), ENDED]
    result = cli("workflow", "watch", "r1")
    assert result.code == 0
    assert result.out.splitlines() == [
        "plan  done",
        "pages  open  2 of 4, 1 failed",
        "r1 is running, 1 of 3 nodes ended",
        "r1 is completed, 3 of 3 nodes ended",
    ]
    lines = cli("workflow", "watch", "r1", "-o", "json").out.splitlines()
    assert [json.loads(line)["state"] for line in lines] == ["running", "running", "completed"]


def test_a_watched_workflow_that_fails_is_exit_code_1(cli: Cli) -> None:
    cli.client.replies["workflows.watch"] = [workflow(state=WorkflowState.TIMED_OUT, error="late")]
    result = cli("workflow", "watch", "r1")
    assert (result.code, result.err) == (1, "error: workflow r1 is timed_out: late\n")


def test_a_graph_in_the_terminal(cli: Cli) -> None:
    cli.client.replies["workflows.get"] = workflow()
    assert cli("workflow", "graph", "r1").out.splitlines() == [
        "●  plan   done",
        "◐  pages  open  2 of 4, 1 failed",
        "○  tell   blocked  after failure of pages",
    ]


def test_a_graph_for_mermaid_and_graphviz(cli: Cli, file: str) -> None:
    cli.client.replies["workflows.get"] = workflow()
    mermaid = cli("workflow", "graph", "r1", "--format", "mermaid").out
    assert mermaid.startswith("flowchart TD\n")
    assert "n1 -. failure .-> n2" in mermaid
    assert "class n0 done" in mermaid
    dot = cli("workflow", "graph", "r1", "--format", "dot").out
    assert '"pages" -> "tell" [label="failure", style=dashed];' in dot
    planned = cli("workflow", "graph", file, "--format", "dot").out
    assert '"plan" -> "pages";' in planned


STORED = DefinitionInfo("research", 2, "ab" * 32, 1, 5, read_text(FILE).definition)


def test_definitions_are_stored_listed_and_deleted(cli: Cli, file: str) -> None:
    cli.client.replies["workflows.put"] = StoredDefinition("ab" * 32, 2)
    assert cli("workflow", "definition", "put", file).out == "research stored as version 2\n"
    assert "file 'nope' not found" in cli("workflow", "definition", "put", "nope").err
    cli.client.replies["workflows.list_definitions"] = [STORED]
    assert "research  2        abababababab  1" in cli("workflow", "definition", "list").out
    shown = cli("workflow", "definition", "list", "-o", "json").json["definitions"]
    assert (shown[0]["name"], shown[0]["workflows"]) == ("research", 1)
    cli.client.replies |= {
        "workflows.get_definition": STORED,
        "workflows.delete_definition": None,
    }
    deleted = cli("workflow", "definition", "delete", "research").out
    assert deleted == "version 2 of research was deleted, but kept for 1 workflow\n"
    assert cli.client.calls[-1][1] == ("ab" * 32,)


def test_a_stored_definition_is_printed_as_a_file(cli: Cli) -> None:
    cli.client.replies["workflows.get_definition"] = STORED
    printed = cli("workflow", "definition", "get", "research").out
    assert read_text(printed).digest == read_text(FILE).digest
    assert cli("workflow", "definition", "get", "research", "-o", "json").json["version"] == 2


def test_a_graph_is_json_on_request(cli: Cli, file: str) -> None:
    found = cli("workflow", "graph", file, "-o", "json").json
    assert [node["kind"] for node in found["nodes"]] == ["task", "map"]
    assert found["edges"] == [{"from": "plan", "to": "pages", "on": "success"}]


@pytest.mark.parametrize(
    ("error", "said"),
    [
        ("", "workflow r1 is cancelled\n"),
        ("cancelled", "workflow r1 is cancelled\n"),
        ("cancelled: enough", "workflow r1 is cancelled: enough\n"),
        ("its time was over", "workflow r1 is cancelled: its time was over\n"),
    ],
)
def test_an_end_is_told_once(cli: Cli, error: str, said: str) -> None:
    ended = workflow(state=WorkflowState.CANCELLED, error=error)
    cli.client.replies |= {"workflows.wait": ended, "workflows.get": ended}
    assert cli("workflow", "start", "research", "--wait").err.endswith(said)


FUNCTIONS = """
from agentnode import Agent, approve

agent = Agent()


@agent.task()
async def pay() -> None: ...


@agent.workflow()
def gated():
    return pay.node().when(approve("boss").approved)


@agent.workflow()
def ungated():
    return pay.node().after(approve("boss"))
"""


def test_workflow_functions_are_validated(
    cli: Cli, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.path", [*sys.path])
    path = tmp_path / "validated_app.py"
    path.write_text(FUNCTIONS)
    valid = f"{path}:gated: workflow gated with 2 nodes is valid\n"
    result = cli("workflow", "validate", f"{path}:gated")
    assert (result.code, result.out) == (0, valid)
    result = cli("workflow", "validate", f"{path}:ungated", f"{path}:absent", f"{path}:gated")
    assert (result.code, result.err) == (1, "error: found 2 errors\n")
    assert valid in result.out
    assert "'pay' follows the approval 'boss'" in result.out
    assert "has no function 'absent'" in result.out
    assert f"{path}:FUNCTION" in cli("workflow", "validate", str(path)).out
    assert cli.client.calls == []
