"""Runs of `agentnode exec --dialogue` that change between the last release's worker and today's."""

from __future__ import annotations

import json
import os
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coord.client import Client, Task, TaskState
from tests.support.agent_processes import agent
from tests.support.old_build import NEW, Build
from tests.support.rpc import local_node
from tests.support.waiting import task_reaches

pytestmark = pytest.mark.slow

SCRIPT = r"""
ask() { echo "@agentnode $1" >&2; read -r answer; }
keep() { ask "$1"; answers="$answers$answer,"; }
run() {
    ask "{\"$1\": \"$2\"}"
    case $answer in *'"run": true'*)
        echo "$2" >>ledger
        (shift 2; "$@")
        ask "{\"$1\": \"$2\", \"${field:-outcome}\": \"$2 $$\"}"
    esac
    answers="$answers$answer,"
}
read -r task
case $task in *'"type": "child"'*) echo child >>ledger; echo $$; exit; esac
field=error; run step reserve; field=
run step reserve
run step order run once pay
keep "{\"step\": \"pid\", \"outcome\": $$}"
keep '{"call": "child", "payload": {"amount": 1.5}}'
keep '{"sleep_ms": 1}'
keep '{"wait": "note"}'
keep '{"wait": "note"}'
keep '{"wait": "note", "key": "last note"}'
echo "[${answers%,}]" >>seen
ask '{"wait": "go"}'
run once ship
ask '{"call": "child"}'
ask '{"wait": "go"}'
echo 1
"""


def has_paused(task: Task) -> bool:
    is_waiting = task.state is TaskState.SUSPENDED and task.waits_for == ("go",)
    return is_waiting or task.state in (TaskState.COMPLETED, TaskState.DEAD)


@pytest.fixture
async def client() -> AsyncIterator[Client]:
    async with local_node() as node, Client(node.address) as opened:
        yield opened


def worker(build: Build, folder: Path, client: Client):
    options = ("--dialogue", "--endpoints", client.endpoints[0], "--queues", "q")
    command = ("sh", "-c", SCRIPT)
    return agent(folder, "exec", *options, "--", *command, env=os.environ | build.variables)


async def submit(client: Client) -> str:
    task_id = (await client.tasks.submit("q", max_attempts=1)).task_id
    for note in range(3):
        await client.tasks.signal(task_id, "note", note)
    return task_id


async def test_both_releases_continue_an_old_run(old: Build, client: Client, tmp_path) -> None:
    task_id = await submit(client)
    for number, build in enumerate([old, NEW, old]):
        if number:
            await client.tasks.signal(task_id, "go")
        async with worker(build, tmp_path, client):
            await task_reaches(client, task_id, has_paused)
    assert await client.tasks.result(task_id) == b"1"
    ledger = (tmp_path / "ledger").read_text().split()
    assert ledger == ["reserve", "reserve", "order", "pay", "child", "ship", "child"]
    (seen,) = set((tmp_path / "seen").read_text().splitlines())
    assert [one["value"] for one in json.loads(seen)[-3:]] == [0, 1, 2]


async def test_an_old_worker_does_not_get_a_new_run(old: Build, client: Client, tmp_path) -> None:
    task_id = await submit(client)
    async with worker(NEW, tmp_path, client):
        await task_reaches(client, task_id, has_paused)
    await client.tasks.signal(task_id, "go")
    token = (await client.tasks.get(task_id)).fencing_token
    async with worker(old, tmp_path, client):
        await task_reaches(client, task_id, lambda task: task.fencing_token > token)
    assert "journal_format 7" in (await client.tasks.explain(task_id)).summary
    await client.tasks.signal(task_id, "go")
    async with worker(NEW, tmp_path, client):
        assert await client.tasks.result(task_id, 60_000) == b"1"
    assert len(set((tmp_path / "seen").read_text().splitlines())) == 1
