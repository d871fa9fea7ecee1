"""Real `agentnode` processes, for workloads and nemeses that involve agents.

Most agents run a short command for each task. The result is the task as the agent received it,
which identifies the attempt that produced it. Others run a handler with steps and side effects or
with locks, or workflow tasks.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
import sys
from collections.abc import Callable
from pathlib import Path

from coord.localcluster.launch import node_environment
from coord.localcluster.processes import (
    ProcessRecord,
    ProcessState,
    kill,
    process_state,
    send_signal,
    spawn_detached,
)

QUEUE = "chaos-agents"
JOURNAL_QUEUE = "chaos-journal"
JOURNAL_CHILD_QUEUE = "chaos-journal-children"
TRANSFER_QUEUE = "chaos-transfers"
SCRIPT_QUEUE = "chaos-scripts"
WORKFLOW_QUEUE = "chaos-workflows"
LEASE_MS = 1_500
SCRIPT_LEASE_MS = 4_000  # a lease that a busy machine lets expire would cause an overlap
SCRIPT = 'task=$(cat) && sleep 0.1 && printf "%s" "$task"'
# These handlers are installed with the harness, so a release would copy the working directory.
_RUN = "run", "--no-pin-releases"
# What agents serve, by the name of the workload: a queue, how its tasks are run, and the last
# arguments, which override the usual options.
SERVICES = {
    "agents": (QUEUE, ["exec"], ["--", shutil.which("sh") or "/bin/sh", "-c", SCRIPT]),
    "journal": (
        JOURNAL_QUEUE,
        [*_RUN, "chaos.handlers.journal:agent"],
        # Children come first and have slots, so that their parents stay alive and finish.
        ["--queues", f"{JOURNAL_CHILD_QUEUE},{JOURNAL_QUEUE}", "--slots", "8"],
    ),
    "transfers": (TRANSFER_QUEUE, [*_RUN, "chaos.handlers.transfers:agent"], []),
    "scripts": (
        SCRIPT_QUEUE,
        [*_RUN, "chaos.handlers.scripts:agent"],
        ["--slots", "8", "--lease-ttl-ms", str(SCRIPT_LEASE_MS), "--drain-timeout-ms", "0"],
    ),
    "workflows": (WORKFLOW_QUEUE, [*_RUN, "chaos.handlers.workflows:agent"], []),
}


class Agents:
    """The agent processes of a test run, started by `up`. Every process is passed to `hold`, so
    that none outlives the harness."""

    def __init__(self, directory: Path, hold: Callable[[ProcessRecord], None]) -> None:
        self._directory, self._hold = directory, hold
        self.credentials_file: Path | None = None
        self._endpoints = ""
        self._processes: dict[str, ProcessRecord] = {}
        self._services: dict[str, str] = {}  # by the name of the agent

    @property
    def names(self) -> list[str]:
        return list(self._processes)

    def state(self, name: str) -> ProcessState:
        return process_state(self._processes[name])

    def up(self, count: int, endpoints: str, service: str = "agents") -> None:
        """Start `count` additional agents. The cluster does not have to be running."""
        self._endpoints = endpoints
        for _ in range(count):
            name = f"agent-{len(self._processes) + 1}"
            self._services[name] = service
            self._spawn(name)

    async def down(self) -> None:
        """Kill all agents with SIGKILL. Calling this again has no effect."""
        await self.kill(*self._processes)
        self._processes.clear()

    async def kill(self, *names: str) -> None:
        await asyncio.to_thread(kill, [self._processes[name] for name in names])

    def terminate(self, *names: str) -> None:
        for name in names:
            send_signal(self._processes[name], signal.SIGTERM)

    def pause(self, *names: str) -> None:
        for name in names:
            send_signal(self._processes[name], signal.SIGSTOP)

    def heal(self) -> None:
        """Resume all paused agents and restart those that are down."""
        for name, record in list(self._processes.items()):
            send_signal(record, signal.SIGCONT)
            if self.state(name) is ProcessState.DOWN:
                self._spawn(name)

    def log_path(self, name: str) -> Path:
        return self._directory / f"{name}.log"

    def _spawn(self, name: str) -> None:
        queue, how, arguments = SERVICES[self._services[name]]
        command = [
            *(sys.executable, "-m", "agentnode", *how, "--name", name, "--queues", queue),
            *("--endpoints", self._endpoints, "--slots", "2", "--lease-ttl-ms", str(LEASE_MS)),
            *arguments,
        ]
        environment = node_environment(os.environ) | {"CHAOS_WORKER": name}
        if self.credentials_file is not None:
            environment["COORD_CREDENTIALS"] = str(self.credentials_file)
        self._processes[name] = spawn_detached(command, self.log_path(name), environment)
        self._hold(self._processes[name])
