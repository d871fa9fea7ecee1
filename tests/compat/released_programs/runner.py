"""Run programs through faults, on whichever build of the product this process has imported.

A fault has a name that means the same on every build:

    none                          the program's own failures and waits only
    early signals                 all signals arrive before the task waits for them
    outage 2                      the second request to a service fails, and so does the attempt
    crash after wait go #2        the worker crashes at this crash point of `LocalCluster`
"""

from __future__ import annotations

import asyncio
import json
import logging
import re
import sys
from collections import Counter
from collections.abc import Sequence
from typing import Any, Literal, NamedTuple

import structlog

import agentnode
from coord.client import Client
from coord.testing import LocalCluster
from tests.compat.released_programs.program import PROGRAMS, Program
from tests.compat.released_programs.programs import load
from tests.compat.released_programs.world import world

QUICK_STRIDE = 13  # odd, so that it selects crashes both before and after writes
_PAUSE_S = 300  # longer than the recovery from any fault
_MAX_PAUSES = 6
_LEASE_TTL_MS = 30_000
# Filler words, quotes, hashes, UUIDs and task IDs in the description of a crash point.
_VOLATILE = re.compile(
    r"""the cluster recorded|\bthe\b|['"]|:?\b[0-9a-f][0-9a-f-]{15,}\b|(?<=child )t\d+\b"""
)


class Outcome(NamedTuple):
    """How a run ended. A run that has `stopped` has no result, but has done nothing wrong.
    `errors` has the last error or the reason for parking of each task that has not completed."""

    verdict: Literal["right", "stopped", "wrong"]
    detail: str = ""
    errors: str = ""


async def run_program(name: str, stride: int = 1) -> dict[str, Outcome]:
    """Return a program's outcome without a fault, and under every `stride`th fault. A program that
    is rejected on its first execution gets no faults."""
    program = PROGRAMS[name]
    outcomes = {"none": await _run(program)}
    if outcomes["none"].errors.startswith("ReplayError"):
        return outcomes
    faults: list[tuple[str, dict[str, Any]]] = [
        *([("early signals", {"early_signals": True})] if program.signals else []),
        *((f"outage {n}", {"outage_at": n}) for n in range(1, world.requests + 1)),
        *((crash, {"crash_at": n}) for n, crash in enumerate(crash_names(world.cluster.points))),
    ]
    for fault, options in faults[len(name) % stride :: stride]:
        outcomes[fault] = await _run(program, **options)
    return outcomes


def crash_names(points: Sequence[str]) -> list[str]:
    """Name crash points without their positions and hashes, which differ between builds."""
    names, seen = [], Counter[str]()
    for point in points:
        name = "crash " + " ".join(_VOLATILE.sub("", point).split())
        seen[name] += 1
        names.append(name if seen[name] == 1 else f"{name} #{seen[name]}")
    return names


async def _run(
    program: Program,
    *,
    crash_at: int | None = None,
    outage_at: int | None = None,
    early_signals: bool = False,
) -> Outcome:
    async with LocalCluster(crash_at=crash_at) as cluster:
        world.reset(cluster, outage_at)
        cluster.work(program.agent, slots=8, lease_ttl_ms=_LEASE_TTL_MS)
        handle = await (program.start(cluster.client) if program.start else program.task.submit())
        for signal, value in program.signals:
            if not early_signals:
                await cluster.advance(_PAUSE_S)
            if not (await handle.info()).finished:
                await handle.signal(signal, value)
        for approval in program.approvals:
            await cluster.advance(_PAUSE_S)
            if (await handle.info()).state.name == "SUSPENDED":
                await handle.decide(approval)
        for _ in range(_MAX_PAUSES):
            await cluster.advance(_PAUSE_S)
            if (await handle.info()).finished:
                break
        return await _judge(program, cluster, handle, crash_at)


async def _judge(
    program: Program, cluster: LocalCluster, handle: Any, crash_at: int | None
) -> Outcome:
    info = await handle.info()
    ledger = [call.text for call in world.calls] + await _messages(cluster.client)
    if info.state.name == "COMPLETED":  # otherwise the board's values are not final
        entries = await cluster.client.boards.named("status").list()
        ledger += [f"board {entry.key} = {json.dumps(entry.value)}" for entry in entries]
    missing, extra = program.compare(ledger, _unrecorded_calls(cluster.points, crash_at))
    problems = [f"unexpected in the ledger: {extra}"] if extra else []
    if info.state.name != "COMPLETED":
        explanation = await cluster.client.tasks.explain(handle.task_id)
        problems.append(f"{info.state.name}: {explanation.summary}")
        left = [one for one in await cluster.client.tasks.list() if one.state.name != "COMPLETED"]
        errors = "\n".join(one.parked or one.last_error for one in left)
        return Outcome("wrong" if extra else "stopped", "; ".join(problems), errors)
    if missing:
        problems.append(f"missing from the ledger: {missing}")
    if not program.accepts(result := await handle.result(), ledger):
        problems.append(f"the result is {result!r}")
    return Outcome("wrong" if problems else "right", "; ".join(problems))


async def _messages(client: Client) -> list[str]:
    """Return a line of the ledger for each message in a topic or mailbox."""
    lines = []
    for topic in await client.topics.list():
        page = await client.topics.read(topic.name)
        name = topic.name.removeprefix("mailbox/")
        lines += [f"{name} <- {json.dumps(message.json())}" for message in page.messages]
    return lines


def _unrecorded_calls(points: Sequence[str], crash_at: int | None) -> list[str]:
    """Return the calls, other than effects, since the last write that completed before a crash."""
    if crash_at is None:
        return []
    writes = [n for n in range(crash_at) if points[n + 1].startswith("after")]
    last_write = max(writes, default=-1)
    calls = [call for call in world.calls if last_write < call.points <= crash_at]
    return [call.text for call in calls if not call.is_effect]


def run_quietly(name: str, stride: int = 1) -> dict[str, Outcome]:
    """Run a program without the workers' log, which reports every injected fault."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    logging.disable(logging.CRITICAL)
    return asyncio.run(run_program(name, stride))


def main() -> None:
    """Print the outcomes of the programs named in the arguments, and the build's path, as JSON."""
    outcomes = {name: run_quietly(name) for name in sys.argv[1:]}
    print(json.dumps({"build": agentnode.__file__, "outcomes": outcomes}))


load()
