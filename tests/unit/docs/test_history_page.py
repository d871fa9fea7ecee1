"""The history guide, and the output of its commands."""

from __future__ import annotations

import json

import pytest

from agentnode import Agent
from coord.cli.exits import CommandError
from coord.testing import LocalCluster
from tests.support.history import finish
from tests.support.pages import Page, Shell
from tests.support.workflow_client_samples import definition

PAGE = Page("guides/history.md")


@pytest.mark.slow
async def test_the_guide() -> None:
    guide = PAGE.module()
    async with LocalCluster() as cluster:
        cluster.work(guide.agent)
        shell = Shell(cluster.client.endpoints)
        printed = await shell.run(PAGE.block("coord history list"))
        for text in ("TimeoutError: the model did not answer", "tokens=240", '"PRINTER"'):
            assert text in printed

        await cluster.advance(hours=2)
        with pytest.raises(CommandError, match="is in the history: add --history"):
            await shell.run("coord task get $task")
        found = json.loads(await shell.run("coord task get $task --history -o json"))
        assert (found["input"], len(found["attempts"])) == ('"printer"', 2)
        assert found["steps"][-1]["input"] == {"prompt": "printer"}
        listed = json.loads(await shell.run("coord history list --state completed -o json"))
        with pytest.raises(CommandError, match="needs a unit"):
            await shell.run("coord history list --since 30")
        assert [run["id"] for run in listed["runs"]] == [found["id"]]

        assert "10 GiB on each node" in await shell.run(PAGE.block("coord history set"))
        assert "medical" in await shell.run(PAGE.block("coord history erase"))
        assert "no matching runs" in await shell.run("coord history list")


def test_the_redaction_example() -> None:
    redact = Page("guides/inspecting-runs.md").module(Agent=Agent).redact
    assert redact("charge_card", {"number": "4242"}) is None
    assert redact("greet", {"name": "Ann", "email": "ann@example.org"}) == {"name": "Ann"}


async def test_workflows_and_control_characters_in_the_output() -> None:
    async with LocalCluster() as cluster:
        client, shell = cluster.client, Shell(cluster.client.endpoints)
        task_id = await finish(client, payload=b"\x1b[2J", error="\x1b[31mred")
        await client.workflows.start(definition("w"), workflow_id="run")
        await client.workflows.cancel("run")
        await cluster.advance(days=2)
        printed = await shell.run(f"coord history list\ncoord history get {task_id}")
        assert ("red" in printed, "\x1b" in printed) == (True, False)
        assert "cancelled" in await shell.run("coord workflow get run --history")
        found = json.loads(await shell.run("coord history get run -o json"))
        assert (found["kind"], found["events"][-1]["detail"].lower()) == ("workflow", "cancelled")
