"""`coord history export`."""

from __future__ import annotations

import contextlib
import json
import random
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from agentnode import Agent, Context
from coord.cli.exits import CommandError
from coord.client import NotFoundError, TaskSpec
from coord.client.history.detailed import detailed_page
from coord.client.runs.turns import earlier_turns
from coord.testing import LocalCluster
from tests.support.history import finish
from tests.support.pages import Page, Shell


@pytest.fixture(autouse=True)
def _in_an_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def ask_model(prompt: str) -> Any:
    return {"text": "é\x1b", "bytes": b"\xff", "huge": "x" * 1_100_000}[prompt]


async def reply(ctx: Context, prompts: list[str]) -> int:
    for prompt in prompts:
        with contextlib.suppress(KeyError):
            await ctx.step(ask_model, prompt)
    return len(prompts)


async def finished(cluster: LocalCluster, *prompts: str, record: bool = True) -> str:
    agent = Agent(record_inputs=record)
    task = agent.task()(reply)
    async with cluster.work(agent):
        handle = await task.submit(list(prompts))
        await handle.result()
    return handle.task_id


async def exported(cluster: LocalCluster, options: str) -> tuple[list[Any], dict[str, int]]:
    command = f"coord history export {options} --out cases.jsonl -o json"
    printed = await Shell(cluster.client.endpoints).run(command)
    return cases_in("cases.jsonl"), json.loads(printed[printed.index("{") :])["skipped"]


def files_in(directory: Path) -> list[str]:
    return [one.name for one in directory.iterdir()]


def cases_in(name: str) -> list[Any]:
    return [json.loads(line) for line in Path(name).read_text().splitlines()]


async def test_runs_and_steps() -> None:
    async with LocalCluster() as cluster:
        await finished(cluster, "text", record=False)
        task_id = await finished(cluster, "text", "bytes", "huge", "unknown")
        await finish(cluster.client, payload=b"\xff", error="broken")
        shell = Shell(cluster.client.endpoints)
        journal = json.loads(await shell.run(f"coord task journal {task_id} -o json"))
        assert journal["entries"][0]["input"] == {"prompt": "text"}
        await cluster.advance(hours=2)

        (dead, done), _ = await exported(cluster, "--limit 2")
        assert (dead["inputs"], dead["inputs_encoding"], dead["error"]) == (
            "/w==",
            "base64",
            "broken",
        )
        assert (done["name"], done["inputs"][0], done["output"]) == (task_id, "text", 4)
        assert await exported(cluster, f"{task_id} {task_id}") == ([done], {})

        (text, binary, failed), skipped = await exported(cluster, "--step 'ask_*'")
        assert (text["inputs"], text["output"]) == ({"prompt": "text"}, "é\x1b")
        assert (binary["output"], binary["output_encoding"]) == ("/w==", "base64")
        assert (failed["error"], "output" in failed) == ("KeyError: 'unknown'", False)
        assert list(skipped.values()) == [1, 1]


async def test_a_failed_export_keeps_the_file(tmp_path: Path) -> None:
    async with LocalCluster() as cluster:
        task_id = await finished(cluster, "text")
        before, _ = await exported(cluster, "")
        for options, message in {
            "--step typo": "nothing to export",
            f"{task_id} t999": "t999",
            f"{task_id} --queue q": "either ids or filters",
            "--format pydantic-evals": "must end with .json",
        }.items():
            with pytest.raises((CommandError, NotFoundError), match=message):
                await exported(cluster, options)
        for path in "missing/file", ".":
            with pytest.raises(CommandError, match="cannot write"):
                await Shell(cluster.client.endpoints).run(f"coord history export --out {path}")
    assert (cases_in("cases.jsonl"), files_in(tmp_path)) == (before, ["cases.jsonl"])


@pytest.mark.slow
async def test_pydantic_evals_loads_the_dataset_of_the_guide() -> None:
    evals = pytest.importorskip("pydantic_evals")
    async with LocalCluster() as cluster:
        await finished(cluster, "text", "text", "unknown")
        block = Page("guides/history.md").block("coord history export")
        await Shell(cluster.client.endpoints).run(block)
    cases = evals.Dataset[dict[str, str], str, dict[str, Any]].from_file("prompts.json").cases
    assert [one.expected_output for one in cases] == ["é\x1b", "é\x1b", None]
    assert (cases[0].inputs, cases[0].metadata["step"]) == ({"prompt": "text"}, "ask_model")
    assert len(cases_in("runs.jsonl")) == 1


@pytest.mark.long
async def test_more_runs_than_one_page() -> None:
    agent = Agent(record_inputs=True)
    task = agent.task()(reply)
    async with LocalCluster() as cluster:
        cluster.work(agent, slots=100)
        for handle in [await task.submit(["text"]) for _ in range(1_100)]:
            await handle.result()
        cases, skipped = await exported(cluster, "--step ask_model")
    assert (len(cases), len({one["name"] for one in cases}), skipped) == (1_100, 1_100, {})


def shout(text: str) -> str:
    return text.upper()


async def say(cluster: LocalCluster, *texts: str) -> str:
    agent = Agent(record_inputs=lambda _, given: None if given["text"] == "private" else given)

    @agent.mailbox("chat")
    async def turn(ctx: Context) -> None:
        if await ctx.step(shout, await ctx.receive(returns=str)) != "BYE":
            ctx.restart()

    async with cluster.work(agent):
        for text in texts:
            await cluster.client.mailboxes.send("chat", text)
        await cluster.advance(5)
    return (await cluster.client.tasks.list())[0].task_id


async def test_the_steps_of_every_turn_of_a_mailbox_agent() -> None:
    async with LocalCluster() as cluster:
        task_id = await say(cluster, "a", "private", "b")
        early, skipped = await exported(cluster, f"{task_id} --step shout")
        assert [one["output"] for one in early] == ["B", "A"]
        assert skipped == {"the turn recorded no inputs, or has expired": 1}
        await say(cluster, "bye")
        for selection in task_id, "--type turn":
            cases, missing = await exported(cluster, f"{selection} --step shout")
            assert (cases[0]["output"], cases[1:], missing) == ("BYE", early, skipped)
            assert len({one["name"] for one in cases}) == 3
        with pytest.raises(NotFoundError):
            await exported(cluster, "t999 --step shout")


async def test_turns_that_end_during_an_export_displace_none() -> None:
    async with LocalCluster() as cluster:
        task_id, history = await say(cluster, "a", "b"), cluster.client.history
        outcomes, skipped = [], Counter[str]()
        async for turn in earlier_turns(history, task_id, await history.attempts(task_id), skipped):
            outcomes += [one.outcome for one in turn.steps if one.input]
            await say(cluster, "later")
        assert (outcomes, skipped) == ([b'"B"', b'"A"'], {})


async def test_a_task_that_never_started_is_no_case() -> None:
    async with LocalCluster() as cluster:
        tasks, started = cluster.client.tasks, await say(cluster, "a")
        for task_id in started, (await tasks.submit("idle")).task_id:
            await tasks.cancel(task_id)
        cases, skipped = await exported(cluster, "")
        assert [one["name"] for one in cases] == [started]
        assert skipped == {"the task was cancelled or superseded before it started": 1}


async def test_small_runs_come_with_their_page(cluster: LocalCluster) -> None:
    client = cluster.client
    await client.tasks.submit_many([TaskSpec("batch", b"%d" % n) for n in range(70)])
    claimed = await client.tasks.claim(["batch"], max_tasks=70)
    await client.tasks.complete_many([(one, one.payload * 2) for one in claimed])
    await client.history.erase(claimed[3].task_id)
    await finish(client, error="broken")
    await finished(cluster, "text", "bytes")
    large = [await finish(client, payload=random.Random(n).randbytes(700_000)) for n in range(2)]
    for _ in range(3):
        await finish(client)
    page, details = await detailed_page(client, limit=1_000)
    assert page == await client.history.list(limit=1_000)
    assert 3 <= len(details) < len(page.runs)  # the large values end the details
    page, details = await detailed_page(client, before_revision=page.runs[4].revision)
    assert len(details) == len(page.runs) == 71
    assert not {one.run.id for one in details.values()} & set(large)
    for run in page.runs:
        assert details[run.revision] == await client.history.get(run.id)


async def test_a_large_result_is_exported_whole(cluster: LocalCluster) -> None:
    agent = Agent(queue="q")

    @agent.task()
    async def write(size: int) -> str:
        return "x" * size

    async with cluster.work(agent):
        await (await write.submit(1_200_000)).result()
    (case,), _ = await exported(cluster, "--queue q")
    assert "x" * 1_200_000 in case.values()
