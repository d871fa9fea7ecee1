"""The pages of approvals, and the form that a JSON Schema becomes."""

from __future__ import annotations

import json
import re
from typing import Any

import pytest

from coord.client import NodeState
from coord.web.dashboard.answer_form import answer_of, fields_of
from coord.web.dashboard.visit import BadInput
from tests.support.dashboard import dashboard
from tests.support.pages import Shell
from tests.support.showcase import RefundDecision


async def ask(client: Any, workflow_id: str, **approval: Any) -> None:
    nodes = {"draft": {"queue": "q"}, "review": {"approve": approval, "after": ["draft"]}}
    await client.workflows.start({"name": "mail", "nodes": nodes}, workflow_id=workflow_id)
    await client.tasks.complete((await client.tasks.claim(["q"]))[0], b'"Dear Ada,\\nyes."')


async def test_a_user_decides_what_waits_for_them() -> None:
    async with dashboard(roles=["worker"]) as d:
        client, schema = d.cluster.client, RefundDecision.model_json_schema()
        await ask(client, "w1", question="Send it?", answer_schema=schema)
        await ask(client, "w2", question="Ship it?", answer_schema=schema)
        await ask(client, "w3", question="Sign it?", roles=["admin"])
        await d.log_in_as("submitter")
        listed = await d.get("approvals")
        assert listed.texts("td.wrap") == ["Ship it?", "Send it?"]
        other = await d.get((await d.get(listed.link("All"))).link("Sign it?"))
        assert "because it requires the role admin" in other.text
        assert not other.forms

        page = await d.get(listed.link("Send it?"))
        assert "Dear Ada, yes." in page.text
        form = {"decision": "approve", "field1": '"store credit"', "field2": "false"}
        for amount, error in (("", "Amount: enter a value"), ("5001", "amount")):
            refused = await d.press(page, "Approve", status=400, field0=amount, **form)
            assert error in refused["message"]
        await d.press(page, "Approve", field0="480", field3="a\r\nb", **form)
        (answer,) = await client.workflows.results("w1", "review")
        expected = {"amount": 480, "method": "store credit", "notify_customer": False}
        assert json.loads(answer) == {**expected, "note": "a\nb"}
        await d.press(page, "Approve", status=404, field0="1", **form)

        page = await d.get(listed.link("Ship it?"))
        await d.press(page, "Reject", decision="reject", field1='"original payment"', field2="true")
        facts = (await client.workflows.get("w2")).node("review").facts
        assert facts == {"approved": False, "decided_by": "dana"}
        assert "Nothing is waiting for you" in (await d.get("approvals")).text


async def test_a_rejection_needs_no_answer_and_is_not_shown_as_done() -> None:
    async with dashboard() as d:
        client, shell = d.cluster.client, Shell(d.cluster.client.endpoints)
        for workflow_id in ("w1", "w2"):
            await ask(client, workflow_id, answer_schema=RefundDecision.model_json_schema())
        page = await d.get("approval", workflow="w1", node="review")
        done = await d.press(page, "Reject", decision="reject", field3="only a note")
        assert "was incomplete, so it was not recorded" in done["message"]
        await shell.run("coord workflow decide w2 review --reject")

        page = await d.get("workflow", id="w1", tab="nodes")
        assert page.texts("tbody .badge") == ["done", "rejected"]
        assert page.texts(".bad title") == ["review: rejected"]
        for command, shown in (
            ("graph w2", r"✗ +review +rejected"),
            ("graph w2 --format mermaid", "class n1 rejected"),
            ("graph w2 --format dot", r'rejected", fillcolor="#ef9a9a'),
            ("get w2", "review +rejected"),
            ("get w2 -o json", '"state": "done",\\s+"kind": "approve"'),
        ):
            assert re.search(shown, await shell.run(f"coord workflow {command}")), command


async def test_a_quorum_counts_names_and_dead_tasks_are_retried_or_skipped() -> None:
    async with dashboard() as d:
        client = d.cluster.client
        await ask(client, "w", quorum=2)
        page = await d.get("approval", workflow="w", node="review")
        done = await d.press(page, "Approve", decision="approve", by="ann")
        assert "needs more approvals" in done["message"]
        page = await d.get("approval", workflow="w", node="review")
        assert "1 of 2 approvals: ann" in page.text

        nodes = {"pay": {"queue": "q", "on_exhausted": "ask", "max_attempts": 1}}
        await client.workflows.start({"name": "pay", "nodes": nodes}, workflow_id="dead")
        for button in ("Retry", "Skip"):
            await client.tasks.fail((await client.tasks.claim(["q"]))[0], "card expired")
            page = await d.get("approval", workflow="dead", node="pay")
            assert "card expired" in page.text
            await d.press(page, button)
        assert (await client.workflows.get("dead")).node("pay").state is NodeState.SKIPPED


def of(one: Any, *, required: bool = False) -> Any:
    return {"properties": {"a": one}, "required": ["a"] * required}


NULLABLE = {"anyOf": [{"type": "string"}, {"type": "null"}]}


@pytest.mark.parametrize(
    ("schema", "kind", "entered", "answer"),
    [
        (None, "json", " ", ""),
        (True, "json", "[1]", "[1]"),
        ({"type": "string"}, "text", " 1 ", '" 1 "'),
        ({"type": "number"}, "number", ".10000000000000000001", "0.10000000000000000001"),
        ({"$ref": "#"}, "json", "1", "1"),
        ({"$ref": "#/$defs/n", "$defs": {"n": {"enum": [1, "1"]}}}, "choice", '"1"', '"1"'),
        (of({"type": "integer"}), "integer", "", "{}"),
        (of({"type": "integer"}), "integer", "007", '{"a":7}'),
        (of({"type": "string", "default": "x", "maxLength": 9}), "line", "", '{"a":""}'),
        (of(NULLABLE, required=True), "text", "", '{"a":null}'),
        (of({"type": ["null", "boolean"]}), "choice", "false", '{"a":false}'),
        (of({"type": "array"}), "json", '["x"]', '{"a":["x"]}'),
        ({"properties": {"a": {}}, "required": ["b"]}, "json", '{"b":1}', '{"b":1}'),
    ],
)
def test_what_is_entered_becomes_json(schema: Any, kind: str, entered: str, answer: str) -> None:
    fields = fields_of("" if schema is None else json.dumps(schema))
    assert [one.kind for one in fields] == [kind]
    assert answer_of(fields, lambda _: entered) == answer.encode()


@pytest.mark.parametrize("entered", ["NaN", '1, "admin": true', "[" * 9_999, "1e99999"], ids=len)
def test_invalid_input_is_rejected_and_cannot_add_properties(entered: str) -> None:
    for one in ({"type": "number"}, {"type": "boolean"})[: 1 if entered[:2] == "1e" else 2]:
        with pytest.raises(BadInput, match="A: enter"):
            answer_of(fields_of(json.dumps(of(one))), lambda _: entered)


async def test_a_text_that_is_too_long_to_show_can_be_downloaded_before_approving() -> None:
    async with dashboard() as d:
        client, draft = d.cluster.client, json.dumps({"terms": "x" * 40_000}).encode()
        nodes = {"draft": {"queue": "q"}, "review": {"approve": {}, "after": ["draft"]}}
        await client.workflows.start({"name": "m", "nodes": nodes}, input=b"7", workflow_id="w")
        await client.tasks.complete((await client.tasks.claim(["q"]))[0], draft)
        page = await d.get("approval", workflow="w", node="review")
        links = [one.attrs["href"] for one in page.all("a") if one.text == "Download"]
        assert [(await d.http.get(str(one))).content for one in links] == [draft, b"7"]
        await d.get("approval/result", workflow="w", node="draft", position=1, status=404)
