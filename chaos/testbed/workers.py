"""The user's workers: shell commands in any language, which can be killed, frozen and cut off.

A fault hits all processes of a worker, including wrappers such as `npm` and the lease keeper. The
proxies attribute each connection to the worker whose process opened it, so every worker has its own
links to the nodes, whichever address it dials.
"""

from __future__ import annotations

import asyncio
import os
import secrets
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from chaos.testbed.commands import UserCommand, last_lines
from chaos.testbed.network import Network
from chaos.testbed.proxy import Mode
from coord.common.processes.table import descendants, running_processes
from coord.localcluster.launch import node_environment
from coord.localcluster.processes import ProcessState

CUT_OFF = "cut off"


@dataclass(frozen=True, slots=True)
class WorkerExit:
    """A worker's exit that no fault has caused."""

    name: str
    code: int
    last_lines: tuple[str, ...]


@dataclass(slots=True)
class _Worker:
    command: str
    environment: Mapping[str, str]
    process: UserCommand
    is_paused: bool = False
    is_cut: bool = False
    should_run: bool = True


class Workers:
    """The workers that `add` has started, by name."""

    def __init__(self, directory: Path, network: Network) -> None:
        self._directory, self._network = directory, network
        self.credentials_file: Path | None = None
        self._release_key = secrets.token_hex()
        self._workers: dict[str, _Worker] = {}
        self._exits: list[WorkerExit] = []

    @property
    def names(self) -> list[str]:
        return list(self._workers)

    def environment(self, name: str) -> dict[str, str]:
        """Return the environment in which a user's command reaches this cluster and no other."""
        found = node_environment(os.environ)
        found["AGENTNODE_WORKSPACE_DIR"] = str(self.disk(name))  # a check may run handlers too
        addresses = map(self._network.client_address, self._network.node_ids)
        found["COORD_ENDPOINTS"] = ",".join(addresses)
        found["COORD_RELEASE_KEY"] = self._release_key  # the addresses may not be on loopback
        if self.credentials_file is not None:
            found["COORD_CREDENTIALS"] = str(self.credentials_file)
        # `agentnode` and `coord` are found even if their virtual environment is not activated.
        found["PATH"] = os.pathsep.join([*os.get_exec_path(), os.path.dirname(sys.executable)])
        return found

    def add(self, command: str, variables: Mapping[str, str] | None = None) -> str:
        """Start a worker with these additional environment variables, and return its name."""
        name = f"worker-{len(self._workers) + 1}"
        environment = {**self.environment(name), "CHAOS_WORKER": name, **(variables or {})}
        process = UserCommand(command, self.log_path(name), environment)
        self._workers[name] = _Worker(command, environment, process)
        return name

    # Status

    def command(self, name: str) -> str:
        return self._workers[name].command

    def log_path(self, name: str) -> Path:
        return self._directory / f"{name}.log"

    def disk(self, name: str) -> Path:
        """Return the directory for the worker's workspaces, which no other worker uses. Like a
        machine's disk, it survives a restart of the worker. It is removed with the cluster."""
        return self._directory / f"{name}-disk"

    def exit_code(self, name: str) -> int | None:
        """Return None while the worker runs."""
        return self._workers[name].process.exit_code

    def state(self, name: str) -> ProcessState:
        if self.exit_code(name) is not None:
            return ProcessState.DOWN
        return ProcessState.PAUSED if self._workers[name].is_paused else ProcessState.RUNNING

    def states(self) -> dict[str, str]:
        """Return each worker's state for the timeline: a `ProcessState`, or `CUT_OFF`."""
        return {
            name: CUT_OFF if worker.is_cut and state is ProcessState.RUNNING else str(state)
            for name, worker in self._workers.items()
            for state in (self.state(name),)
        }

    def has_connected(self, name: str) -> bool:
        """Return whether a node has ever answered the worker. This needs `WORKER_LINKS`."""
        links = self._network.links
        return any(links.between(node, name).passed_bytes for node in self._network.node_ids)

    def processes(self) -> Iterator[tuple[str, int]]:
        """Yield the ID of every process of every worker, with the worker's name."""
        table = running_processes(or_ps=True)
        for name, worker in self._workers.items():
            if worker.process.exit_code is None:
                for pid in descendants(worker.process.root, table):
                    yield name, pid

    def unexpected_exits(self) -> list[WorkerExit]:
        """Return all exits so far that `kill` and `terminate` do not explain."""
        for name, worker in self._workers.items():
            if worker.should_run and (code := worker.process.exit_code) is not None:
                worker.should_run = False
                self._exits.append(WorkerExit(name, code, last_lines(self.log_path(name))))
        return list(self._exits)

    # Faults

    def start(self, name: str) -> None:
        """Start a worker again if it is down."""
        worker = self._workers[name]
        if self.state(name) is ProcessState.DOWN:
            self.unexpected_exits()
            worker.process.abandon()
            worker.process = UserCommand(worker.command, self.log_path(name), worker.environment)
            worker.is_paused, worker.should_run = False, True

    async def kill(self, *names: str) -> None:
        """Kill workers with SIGKILL, and wait until all their processes are gone."""
        processes = self._expect_exit(names)
        for process in processes:
            process.abandon()
        await asyncio.gather(*(process.kill() for process in processes))

    def terminate(self, *names: str) -> None:
        """Ask workers to shut down with SIGTERM."""
        for process in self._expect_exit(names):
            process.terminate()

    async def pause(self, *names: str) -> None:
        """Freeze workers with SIGSTOP. Their connections stay open."""
        for name in names:
            self._workers[name].is_paused = True
        await asyncio.gather(*(self._workers[name].process.freeze() for name in names))

    def resume(self, *names: str) -> None:
        for worker in (self._workers[name] for name in names):
            if worker.is_paused:
                worker.is_paused = False
                worker.process.resume()

    def cut(self, *names: str) -> None:
        """Hold back all traffic between workers and the nodes. This needs `WORKER_LINKS`."""
        for name in names:
            self._set_links(name, Mode.DROP)

    def reconnect(self, *names: str) -> None:
        for name in names:
            if self._workers[name].is_cut:
                self._set_links(name, Mode.PASS)

    def heal(self) -> None:
        """Reconnect, resume and restart all workers."""
        self.reconnect(*self.names)
        self.resume(*self.names)
        for name in self.names:
            self.start(name)

    async def down(self) -> None:
        """Kill all workers. Calling this again has no effect."""
        await self.kill(*self.names)

    def _expect_exit(self, names: tuple[str, ...]) -> list[UserCommand]:
        self.unexpected_exits()
        for name in names:
            self._workers[name].should_run = False
        return [self._workers[name].process for name in names]

    def _set_links(self, name: str, mode: Mode) -> None:
        self._workers[name].is_cut = mode is Mode.DROP
        for node_id in self._network.node_ids:
            self._network.links.update(name, node_id, mode=mode)
            self._network.links.update(node_id, name, mode=mode)
