"""Steps and effects of commands in any language: lines of JSON to and from their worker."""

from __future__ import annotations

import json
import shutil
import sys
from pathlib import Path
from typing import Any

import pytest

from agentnode.base.ports import JournalState
from agentnode.runners.command import ExecRunner
from tests.support.agentnode import FakeClient, FakeTask, running_worker
from tests.support.waiting import eventually

EXAMPLES = Path(__file__).parents[3] / "examples" / "any_language"

SCRIPT = """
import json, sys
task = json.loads(sys.stdin.readline())

def tell(request):
    print("@agentnode", json.dumps(request), file=sys.stderr, flush=True)

def ask(request):
    tell(request)
    return json.loads(sys.stdin.readline())

"""


async def run(code: str, attempts: int = 1) -> tuple[FakeTask, FakeClient]:
    """Run a command until its task is at its end."""
    client = FakeClient(max_attempts=attempts)
    task = client.tasks.add()
    runner = ExecRunner([sys.executable, "-c", SCRIPT + code], dialogue=True, kill_after_ms=100)
    async with running_worker(client, runner, lease_ttl_ms=60_000):
        await eventually(lambda: task.state in {"completed", "dead"}, 20)
    return task, client


def result_of(task: FakeTask) -> Any:
    assert not task.errors, task.errors
    return json.loads(task.results[0])


async def test_a_step_is_run_by_the_first_attempt_only() -> None:
    task, _ = await run(
        """
answer = ask({"step": "plan"})
if answer.get("run"):
    answer = ask({"step": "plan", "outcome": {"by": task["attempt"]}})
if task["attempt"] == 1:
    sys.exit(1)
print(json.dumps([task["attempt"], answer]))
""",
        attempts=2,
    )
    assert json.loads(task.results[0]) == [2, {"step": "plan", "outcome": {"by": 1}}]


async def test_an_effect_has_an_outcome_or_none() -> None:
    task, client = await run(
        """
first = ask({"once": "refund"})
second = ask({"once": "refund", "undone": True})
third = ask({"once": "refund"})
last = ask({"once": "refund", "outcome": 5})
print(json.dumps([first, second, third, last, ask({"once": "refund"})]))
"""
    )
    run_it, undone = {"once": "refund", "run": True}, {"once": "refund", "undone": True}
    done = {"once": "refund", "outcome": 5}
    assert result_of(task) == [run_it, undone, run_it, done, done]
    assert client.journal.states("t1") == {"refund": JournalState.EFFECT_DONE}


async def test_an_effect_that_was_cut_off_is_unknown() -> None:
    task, _ = await run(
        """
answer = ask({"once": "refund"})
if task["attempt"] == 1:
    sys.exit(1)
print(json.dumps(answer["reason"]))
""",
        attempts=2,
    )
    assert json.loads(task.results[0]) == "UNFINISHED"


async def test_a_failure_is_replayed_until_it_fails_the_attempt() -> None:
    task, _ = await run(
        """
first = ask({"step": "first"})
if "run" in first:
    first = ask({"step": "first", "error": f"down in attempt {task['attempt']}"})
ask({"step": "fallback", "outcome": 1})
last = ask({"step": "last"})
if task["attempt"] == 1:
    ask({"step": "last", "error": "down"})
    sys.exit(1)
print(json.dumps([first, last]))
""",
        attempts=2,
    )
    assert json.loads(task.results[0]) == [
        {"step": "first", "error": "down in attempt 1", "reason": "FAILED"},
        {"step": "last", "run": True},
    ]


async def test_wrong_requests_are_answered() -> None:
    task, _ = await run(
        """
asked = [{"step": 5}, {"step": ""}, {"wait": []}, {"sleep_ms": "long"}, {"sleep_ms": 10**12}]
print(json.dumps([ask(one).get("reason") for one in asked]))
"""
    )
    assert result_of(task) == ["INVALID"] * 5


async def test_lines_that_cannot_be_read_are_answered() -> None:
    task, _ = await run(
        """
def say(line):
    print("@agentnode", line, file=sys.stderr, flush=True)
    return json.loads(sys.stdin.readline())

lines = ['{"step": "plan"', '{"stpe": "plan"}', '"step"', '{"wait": 5}']
print(json.dumps([say(line)["error"] for line in lines]))
"""
    )
    broken, *unknown, wait = result_of(task)
    assert "line 1" in broken
    assert unknown == ["it is neither a report nor a request"] * 2
    assert wait == "a wait takes a signal name or a list of names"


async def test_requests_of_one_moment_are_told_apart_and_bounded() -> None:
    task, _ = await run(
        """
for number in range(70):
    tell({"step": f"s{number}"})
answers = [json.loads(sys.stdin.readline()) for _ in range(70)]
print(json.dumps([sum(bool(one.get(word)) for one in answers) for word in ("run", "error")]))
"""
    )
    assert result_of(task) == [64, 6]


@pytest.mark.skipif(not shutil.which("node"), reason="there is no node (JavaScript)")
async def test_the_example_in_javascript() -> None:
    client = FakeClient()
    task = client.tasks.add(b'"one two three"')
    runner = ExecRunner(["node", str(EXAMPLES / "summarize.js")], dialogue=True)
    async with running_worker(client, runner, lease_ttl_ms=60_000):
        await eventually(lambda: task.state in {"completed", "dead"}, 20)
    assert result_of(task) == "ott"
    assert task.output == [b"o ", b"t ", b"t "]


async def test_a_command_asks_for_a_token() -> None:
    task, client = await run(
        """
answers = [ask({"credential": ["reader"]}), ask({"credential": []}), ask({"credential": "all"})]
print(json.dumps(answers))
"""
    )
    first, second, third = result_of(task)
    assert first == {"credential": ["reader"], "token": "coord.f.1"}
    assert second["token"] == "coord.f.2"
    assert third["reason"] == "INVALID"
    assert [roles for _, roles in client.auth.asked] == [("reader",), ()]
