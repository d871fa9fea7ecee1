"""A temporary cluster and its agents, as local processes, for the demo and the examples."""

from __future__ import annotations

import os
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from coord.common.advice import command_line
from coord.localcluster.cluster import LocalCluster
from coord.localcluster.ports import free_base_port
from coord.localcluster.processes import (
    ProcessRecord,
    ProcessState,
    kill,
    process_state,
    spawn_detached,
    terminate,
)
from coord.security.credentials import FILE_VARIABLE, NAMESPACE_VARIABLE, TOKEN_VARIABLE

LEASE_TTL_MS = 3_000  # how long the task of a killed agent waits for another agent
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
            *(sys.executable, "-P", "-m", "agentnode", "run", self._module, "--name", name),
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
        access = {"COORD_ENDPOINTS": ",".join(self.cluster.endpoints)}
        if self.cluster.credentials_file is not None:
            access = {"COORD_CREDENTIALS": str(self.cluster.credentials_file)}
        coord, directory = _coord_command(), ("--dir", str(self.cluster.directory))
        down = command_line("", coord, "local", "down", ("--wipe", True), directory)
        return [
            f"the cluster is still running in {self._directory}",
            f"inspect it: {command_line('', coord, 'status', environment=access)}",
            f"stop it:    {down} && {command_line('rm -r', str(self._directory))}",
        ]

    def remove(self) -> None:
        """Remove everything. A second Ctrl-C does not stop this, so that nothing stays behind."""
        with _handling((signal.SIGINT, signal.SIGTERM, signal.SIGHUP), signal.SIG_IGN):
            self.fleet.stop()
            self.cluster.down(STOP_GRACE_MS)
            shutil.rmtree(self._directory, ignore_errors=True)


@contextmanager
def _handling(
    signals: Sequence[signal.Signals], handler: Callable[..., object] | signal.Handlers
) -> Iterator[None]:
    with ExitStack() as stack:
        for one in signals:
            stack.callback(signal.signal, one, signal.signal(one, handler))
        yield


def _coord_command() -> str:
    """Return how to run `coord` in the user's shell, where its environment may not be active."""
    installed = Path(sys.executable).with_name("coord")
    is_hidden = installed.exists() and shutil.which("coord") != str(installed)
    return str(installed) if is_hidden else "coord"


@contextmanager
def playground(
    module: str,
    *options: str,
    agents: int = 2,
    nodes: int = 3,
    secure: bool = False,
    keep: bool = False,
    python_path: Path | None = None,
    say: Callable[[str], None] = print,
) -> Iterator[Playground]:
    """Start a cluster, and agents a1, a2, ... with these options of `agentnode run`.

    Clients in this process find the cluster by themselves. Everything is stopped and removed in the
    end, also after an interruption. With `keep`, the cluster stays. The agents also look for
    `module` in `python_path`."""
    directory = Path(tempfile.mkdtemp(prefix="coord-example-"))
    cluster = LocalCluster(directory / "cluster", nodes, free_base_port(nodes), secure=secure)
    for name in (FILE_VARIABLE, TOKEN_VARIABLE, NAMESPACE_VARIABLE):
        os.environ.pop(name, None)  # these are meant for another cluster
    environment = {**os.environ, "PYTHONUNBUFFERED": "1"}
    if python_path is not None:
        paths = str(python_path), os.environ.get("PYTHONPATH")
        environment["PYTHONPATH"] = os.pathsep.join(filter(None, paths))
    place = Playground(cluster, Fleet(module, options, directory, environment), directory)
    # These would end this process without its cleanup, and the detached nodes would keep running.
    fatal = [s for s in (signal.SIGTERM, signal.SIGHUP) if signal.getsignal(s) is signal.SIG_DFL]
    try:
        with _handling(fatal, signal.default_int_handler):
            say(f"starting a cluster of {nodes} nodes")
            cluster.up()
            access = {"COORD_ENDPOINTS": ",".join(cluster.endpoints)}
            if cluster.credentials_file is not None:
                access["COORD_CREDENTIALS"] = str(cluster.credentials_file)
            os.environ.update(access)
            environment.update(access)
            next_step = f"; starting {agents} agents" if agents else ""
            say(f"{cluster.wait_for_leader()} is the leader{next_step}")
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
