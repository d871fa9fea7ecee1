"""Runs the scripted agent once, and collects the evidence that it leaves outside the cluster."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from chaos.testbed.commands import last_lines
from coord.client import Client, TaskState
from tests.e2e.real_tools.coder import agent, follow_script
from tests.e2e.real_tools.machine import USER_ID, machine, set_owner
from tests.e2e.real_tools.projects import BRANCH, Project, create_repository, git, script
from tests.support.waiting import eventually


@dataclass(frozen=True)
class Outcome:
    exit_codes: list[tuple[str, int]]
    """One entry for each execution of a step."""
    users: set[int]
    directories: set[str]
    pushed_tree: dict[str, str]
    """The mode and the object ID of each path."""
    pushed_commits: list[str]
    has_repacked_in_background: bool


async def run_trial(
    project: Project,
    folder: Path,
    variables: Mapping[str, str],
    kill_after: Sequence[str] = (),
    planted_bug: str = "",
) -> Outcome:
    """The last worker runs the command `planted_bug` before each step."""
    origin, ledger = folder / "origin.git", folder / "ledger"
    source = folder.parent / Path(project.archive).stem  # shared by the trials of a project
    if not source.exists():
        create_repository(project, source)
    options = ("-q", "--bare", "--no-hardlinks", "-c", "receive.autogc=false")
    git(folder, "clone", *options, str(source), str(origin))
    ledger.mkdir()
    set_owner(folder, USER_ID)
    paths = {"ORIGIN": origin, "LEDGER": ledger, "GIT_TRACE2_EVENT": ledger / "git-trace"}
    variables = {**variables, **{name: str(path) for name, path in paths.items()}}
    ignore = (source / ".gitignore").read_text().splitlines()
    steps = [*script(project).items()]

    client = Client(variables["COORD_ENDPOINTS"], timeout_ms=120_000)
    async with client, agent.connect(client):
        handle = await follow_script.submit(steps, project.use_exec, project.setup, ignore)
        result = asyncio.create_task(handle.result())
        try:
            for step in kill_after:
                async with machine(folder, {**variables, "KILL_AFTER": step}) as kill_worker:
                    await _until_exists(ledger / f"{step}.recorded", result)
                    kill_worker()
                    await _until_released(client, handle.task_id)
            async with machine(folder, {**variables, "KILL_AFTER": "", "PLANTED_BUG": planted_bug}):
                returned = await asyncio.wait_for(result, 600)
        except BaseException:
            result.cancel()
            if not (await client.tasks.get(handle.task_id)).state.finished:
                await handle.cancel()  # the workers of the next trial serve the same queue
            raise
        finally:
            for log in (ledger / "output", ledger / "steps", folder / "worker.log"):
                print(f"--- {log}", *last_lines(log), sep="\n")

    set_owner(origin, os.getuid())  # git refuses the repositories of other users
    outcome = _read_outcome(origin, ledger)
    assert returned == [code for _, code in outcome.exit_codes]
    return outcome


async def _until_exists(marker: Path, result: asyncio.Task) -> None:
    await eventually(lambda: marker.exists() or result.done(), 600, marker.name)
    assert not result.done(), result.result()


async def _until_released(client: Client, task_id: str) -> None:
    """The worker's lease keeper reports the crash, which saves waiting for the lease to expire."""
    async with asyncio.timeout(60):
        while (await client.tasks.get(task_id)).state is TaskState.CLAIMED:  # noqa: ASYNC110
            await asyncio.sleep(0.05)


def _read_outcome(origin: Path, ledger: Path) -> Outcome:
    rows = [line.split(maxsplit=3) for line in (ledger / "steps").read_text().splitlines()]
    names, codes, users, directories = zip(*rows, strict=True)
    git(origin, "fsck", "--full")
    assert git(origin, "branch", "--list", BRANCH), f"nothing was pushed: {rows}"
    entries = [line.split("\t") for line in git(origin, "ls-tree", "-r", BRANCH).splitlines()]
    return Outcome(
        exit_codes=[*zip(names, map(int, codes), strict=True)],
        users={*map(int, users)},
        directories={*directories},
        pushed_tree={path: content for content, path in entries},
        pushed_commits=git(origin, "rev-list", BRANCH).split(),
        has_repacked_in_background=_has_repacked_in_background(ledger / "git-trace"),
    )


def _has_repacked_in_background(trace: Path) -> bool:
    """In git's trace, the session ID of a process begins with that of its parent."""
    events = map(json.loads, trace.read_text().splitlines())
    commands = {one["sid"]: one["argv"] for one in events if one["event"] == "start"}
    detached = tuple(sid for sid, argv in commands.items() if {"maintenance", "--detach"} < {*argv})
    return any("repack" in argv and sid.startswith(detached) for sid, argv in commands.items())
