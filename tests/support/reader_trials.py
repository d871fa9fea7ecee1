"""Runs that the last release begins under its default rules, and that move between the builds.

One process of the release serves all runs. A run travels with the log of its cluster, and its
handler is pickled by name, so that must be a function at the top level of a module."""

from __future__ import annotations

import asyncio
import json
import os
import pickle
import subprocess
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, NamedTuple

from agentnode import Agent
from coord.testing import LocalCluster
from coord.testing.cluster import START
from tests.edit_search.oracle.other_python import cluster_from
from tests.support.old_build import ROOT, Build

paid: list[str] = []  # by the steps and effects of the current run, in either process

_SCRIPT = f"""
import sys, agentnode, coord
sys.path.insert(0, {str(ROOT)!r})  # for the tests only, since both packages are imported
from tests.support.reader_trials import serve
serve()
"""


class Status(NamedTuple):
    result: Any
    parked: str
    last_error: str


@dataclass
class MovingRun:
    """`options` are those of `agent.task`."""

    handler: Callable[..., Any]
    options: dict[str, Any]
    task_id: str = ""
    log: list[bytes] = field(default_factory=list)
    now: datetime = START

    @asynccontextmanager
    async def opened(self) -> AsyncIterator[tuple[LocalCluster, Agent]]:
        """Run the cluster, and declare the handler on the build of this process."""
        task = (agent := Agent()).task(**self.options)(self.handler)
        async with cluster_from(self.log, self.now) as cluster:
            self.task_id = self.task_id or (await task.submit()).task_id
            yield cluster, agent
            self.now = cluster.now

    async def work(self, signal: str = "", *, seconds: float = 5) -> Status:
        """Run a worker of this process's build for a while."""
        async with self.opened() as (cluster, agent):
            async with cluster.work(agent):
                if signal:
                    await cluster.client.tasks.signal(self.task_id, signal)
                await cluster.advance(seconds)
            task = await cluster.client.tasks.get(self.task_id)
        return Status(json.loads(task.result or "null"), task.parked, task.last_error)


class Release:
    """The process of the last release."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self._process = process

    def begin(self, handler: Callable[..., Any], **options: Any) -> MovingRun:
        """Start a run, and let the release work on it."""
        paid.clear()
        self.work(run := MovingRun(handler, options))
        return run

    def work(self, run: MovingRun, signal: str = "", *, seconds: float = 5) -> Status:
        """Do what `MovingRun.work` does, on the release."""
        pickle.dump((run, paid, signal, seconds), self._process.stdin)
        self._process.stdin.flush()
        continued, paid[:], status = pickle.load(self._process.stdout)
        vars(run).update(vars(continued))
        return status


@contextmanager
def started(build: Build) -> Iterator[Release]:
    with subprocess.Popen(
        [build.python, "-c", _SCRIPT],
        env=os.environ | build.variables,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as process:
        try:
            yield Release(process)
        finally:
            process.kill()


def serve() -> None:
    replies, sys.stdout = sys.stdout.buffer, sys.stderr  # workers log to standard output
    while sys.stdin.buffer.peek(1):
        run, paid[:], signal, seconds = pickle.load(sys.stdin.buffer)
        status = asyncio.run(run.work(signal, seconds=seconds))
        pickle.dump((run, paid, status), replies)
        replies.flush()
