"""docs/guides/scheduling.md: its handlers run, its commands have the options they show, its
tables are complete."""

from __future__ import annotations

import re
import shlex
from pathlib import Path
from typing import Any

import pytest
from typer.main import get_command

from agentnode import cli as agentnode
from coord.cli.app import whole_app
from coord.client.tasks.needs import NEEDS
from tests.support.agentnode import FakeClient, FakeTasks, running_worker
from tests.support.waiting import eventually

PAGE = Path(__file__).parents[3] / "docs" / "guides" / "scheduling.md"
PROGRAMS = {"coord": whole_app(), "agentnode": agentnode.app}


def blocks(language: str) -> list[str]:
    return re.findall(rf"```{language}\n(.*?)```", PAGE.read_text(encoding="utf-8"), re.DOTALL)


@pytest.mark.parametrize(
    ("prompt", "state", "charges", "faults"),
    [(b'"hello"', "completed", [{"tokens": 1_200}], 0), (b'""', "dead", [None], 1)],
)
async def test_the_handler_spends_and_reports_faults(
    prompt: bytes, state: str, charges: list[Any], faults: int
) -> None:
    module: dict[str, Any] = {"__name__": "handlers_of_the_docs"}
    exec(compile(blocks("python")[0], str(PAGE), "exec"), module)
    client = FakeClient()
    client.tasks = FakeTasks(max_attempts=1)
    task = client.tasks.add(prompt, type="answer")
    async with running_worker(client, module["registry"]):
        await eventually(lambda: task.state == state)
    assert (task.charges, task.faults) == (charges, faults)


async def test_the_handler_takes_a_limit_for_each_question() -> None:
    module: dict[str, Any] = {"__name__": "handlers_of_the_docs"}
    exec(compile(blocks("python")[1], str(PAGE), "exec"), module)
    client = FakeClient()
    client.limits.slots = 2
    task = client.tasks.add(b'["a", "b", "c"]', type="research")
    async with running_worker(client, module["registry"]):
        await eventually(lambda: task.state == "completed")
    assert task.results == [b'["A","B","C"]']
    assert client.limits.returned == [True] * 3


def test_the_commands_have_the_options_they_show() -> None:
    text = "\n".join(blocks("bash")).replace("\\\n", " ")
    found = re.findall(r"^(?:\w+=\$\()?((?:coord|agentnode) .*?)[)&|]*$", text, re.MULTILINE)
    assert len(found) > 20
    commands = {name: get_command(app) for name, app in PROGRAMS.items()}
    for line in found:
        program, *words = shlex.split(line.partition(" | ")[0])
        command: Any = commands[program]
        while hasattr(command, "commands"):
            command = command.commands[words.pop(0)]
        command.make_context(command.name, words)


def test_every_option_that_schedules_a_task_is_in_the_table() -> None:
    rows = re.findall(r"^\| `(\w+)` \| `--", PAGE.read_text(encoding="utf-8"), re.MULTILINE)
    assert set(rows) == {"type", "deadline_ms", *NEEDS}
