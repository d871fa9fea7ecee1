"""A playground: a cluster and agents of their own for an example, as processes on this machine.

with playground("examples.evaluation", agents=2):
    asyncio.run(main())
"""

from __future__ import annotations

import os
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from coord.localcluster import LocalCluster, free_base_port
from coord.localcluster.processes import (
    ProcessRecord,
    ProcessState,
    kill,
    process_state,
    spawn_detached,
    terminate,
)

ROOT = Path(__file__).resolve().parents[1]
LEASE_TTL_MS = 3_000  # so long a task of a killed agent waits for another one
STOP_GRACE_MS = 5_000


class Fleet:
    """Agents that run the tasks of one module, with their logs in `directory`."""

    def __init__(
        self, module: str, options: Sequence[str], directory: Path, environment: dict[str, str]
    ) -> None:
        self._module = module
        self._options = options
        self._directory = directory
        self._environment = environment
        self._agents: dict[str, ProcessRecord] = {}

    def start(self, name: str, *options: str) -> None:
        """Start an agent, with these options of `agentnode run` beside those that all have."""
        command = [
            *(sys.executable, "-m", "agentnode", "run", self._module, "--name", name),
            *("--lease-ttl-ms", str(LEASE_TTL_MS), *self._options, *options),
        ]
        log = self._directory / f"{name}.log"
        self._agents[name] = spawn_detached(command, log, self._environment)

    @property
    def running(self) -> list[str]:
        return [
            name
            for name, record in self._agents.items()
            if process_state(record) is not ProcessState.DOWN
        ]

    def kill(self, name: str) -> None:
        """Kill an agent with SIGKILL."""
        kill([self._agents[name]])

    def stop(self) -> None:
        """Leave no agent behind."""
        terminate([*self._agents.values()], STOP_GRACE_MS)


class Playground:
    """A running cluster, and the fleet of its agents."""

    def __init__(self, cluster: LocalCluster, fleet: Fleet, directory: Path) -> None:
        self.cluster = cluster
        self.fleet = fleet
        self._directory = directory

    @property
    def how_to_use(self) -> list[str]:
        """The commands to look at a playground that was kept, and to stop it."""
        access = f"COORD_ENDPOINTS={','.join(self.cluster.endpoints)}"
        if self.cluster.credentials_file is not None:
            access = f"COORD_CREDENTIALS={self.cluster.credentials_file}"
        down = f"scripts/cluster down --wipe --dir {self.cluster.directory}"
        return [
            f"kept, still running: {self._directory}",
            f"look at it: {access} .venv/bin/coord status",
            f"stop it:    {down} && rm -r {self._directory}",
        ]

    def remove(self) -> None:
        """Remove everything. A second Ctrl-C does not stop this, so that nothing stays behind."""
        before = signal.signal(signal.SIGINT, signal.SIG_IGN)
        try:
            self.fleet.stop()
            self.cluster.down(STOP_GRACE_MS)
            shutil.rmtree(self._directory, ignore_errors=True)
        finally:
            signal.signal(signal.SIGINT, before)


@contextmanager
def playground(
    module: str,
    *options: str,
    agents: int = 2,
    nodes: int = 3,
    secure: bool = False,
    keep: bool = False,
    say: Callable[[str], None] = print,
) -> Iterator[Playground]:
    """Start a cluster, and agents a1, a2, ... with these options of `agentnode run`.

    Clients in this process find the cluster by themselves. Everything is stopped and removed in the
    end, also after an interruption. With `keep`, the cluster stays."""
    directory = Path(tempfile.mkdtemp(prefix="coord-example-"))
    cluster = LocalCluster(directory / "cluster", nodes, free_base_port(nodes), secure=secure)
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "PYTHONUNBUFFERED": "1"}
    place = Playground(cluster, Fleet(module, options, directory, environment), directory)
    try:
        say(f"starting a cluster of {nodes} nodes")
        cluster.up()
        access = {"COORD_ENDPOINTS": ",".join(cluster.endpoints)}
        if cluster.credentials_file is not None:
            access["COORD_CREDENTIALS"] = str(cluster.credentials_file)
        os.environ.update(access)
        environment.update(access)
        say(f"{cluster.wait_for_leader()} leads{f'; starting {agents} agents' if agents else ''}")
        for number in range(1, agents + 1):
            place.fleet.start(f"a{number}")
        yield place
    except BaseException:
        place.remove()
        raise
    if keep:
        place.fleet.stop()
        for line in place.how_to_use:
            say(line)
    else:
        place.remove()
