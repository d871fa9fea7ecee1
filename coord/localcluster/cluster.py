"""The cluster on this machine: methods that start, stop and hurt its nodes.

The directory holds `cluster.json`, with the layout and the processes. For each node it holds a
folder with the configuration, the log and the data. Every change is made under a file lock, and
written down before the next one, so that commands from several terminals agree.
"""

from __future__ import annotations

import os
import secrets
import shutil
import signal
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from coord.common.durations import Duration, to_ms
from coord.localcluster import launch, members, probe, state, web
from coord.localcluster.errors import LocalClusterError
from coord.localcluster.ports import require_free
from coord.localcluster.processes import (
    ProcessRecord,
    ProcessState,
    kill,
    process_state,
    send_signal,
    spawn_detached,
    terminate,
)
from coord.localcluster.secured import Access, SecuredCluster

DEFAULT_NODES = 3
DEFAULT_BASE_PORT = 7400
DEFAULT_PEER_OFFSET = 100
READY_TIMEOUT_MS = 60_000
STOP_GRACE_MS = 15_000
POLL_SECONDS = 0.05


def default_directory() -> Path:
    """Return the directory of the cluster that commands mean when they are given none."""
    home = os.environ.get("XDG_STATE_HOME", "").strip() or str(Path.home() / ".local" / "state")
    return Path(home) / "coord" / "cluster"


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """One node, as seen from outside. `role` is empty when the node does not answer."""

    node_id: str
    state: ProcessState
    pid: int
    client_address: str
    peer_address: str
    role: str = ""
    leader: str = ""
    term: int = 0
    applied_index: int = 0


class LocalCluster:
    """A cluster kept in `directory`.

    `nodes` and `base_port` are needed only to create one (defaults 3 and 7400); for one that
    exists they must agree with it. Client ports are base_port, base_port + 1, ...; peer ports lie
    `peer_offset` above. `settings` are further configuration entries of every node. A `secure` one
    has TLS and rules; `credentials_file` is for its administrator. Every method blocks until what
    it says is true, or raises LocalClusterError. `node_command` returns the command that runs a
    node with a configuration. With `metrics`, nodes get an HTTP port from `up` on.
    """

    def __init__(
        self,
        directory: Path | str,
        nodes: int | None = None,
        base_port: int | None = None,
        peer_offset: int = DEFAULT_PEER_OFFSET,
        settings: Mapping[str, launch.Setting] | None = None,
        *,
        secure: bool = False,
        metrics: bool = False,
        node_command: Callable[[Path], list[str]] | None = None,
    ) -> None:
        self._node_command = node_command
        self.directory = Path(directory).expanduser().absolute()
        self._nodes = nodes
        self._base_port = base_port
        self._peer_offset = peer_offset
        self._settings = dict(settings or {})
        self._secure = secure
        self._metrics = metrics
        self._secured = SecuredCluster(self.directory)

    # ---- looking

    @property
    def exists(self) -> bool:
        return self._state_file.exists()

    @property
    def node_ids(self) -> list[str]:
        return [node.node_id for node in self._load().nodes]

    @property
    def endpoints(self) -> list[str]:
        """The client addresses of all nodes, up or down."""
        return [node.client_address for node in self._load().nodes]

    @property
    def metrics_urls(self) -> dict[str, str]:
        """The URL of the metrics of each node that has an HTTP port."""
        return self._load().metrics_urls

    @property
    def web_url(self) -> str | None:
        """The address of `coord web`; None if it is not running."""
        cluster = self._load()
        return web.url_of(cluster) if web.running(cluster) else None

    @property
    def credentials_file(self) -> Path | None:
        """The credentials of the administrator; None if the cluster is not secured."""
        return self._secured.credentials_file if self._load().secure else None

    @property
    def pids(self) -> dict[str, int]:
        """Return the process ids of the nodes that are running or paused."""
        return {node_id: record.pid for node_id, record in self._alive(self._load()).items()}

    def log_path(self, node_id: str) -> Path:
        """Return the file with everything that the node has printed, over all its starts."""
        self._node(self._load(), node_id)
        return self.directory / node_id / "node.log"

    def data_directory(self, node_id: str) -> Path:
        self._node(self._load(), node_id)
        return self.directory / node_id / "data"

    def logs(self, node_id: str, lines: int = 50) -> list[str]:
        """Return the last `lines` lines that a node has printed."""
        path = self.log_path(node_id)
        if not path.exists():
            return []
        return path.read_text(encoding="utf-8", errors="replace").splitlines()[-lines:]

    def status(self) -> list[NodeStatus]:
        """Return the status of every node. This takes about a second when a node does not
        answer."""
        cluster = self._load()
        alive = self._alive(cluster)
        states = {node_id: process_state(record) for node_id, record in alive.items()}
        answers = probe.ask_nodes(
            [
                node.client_address
                for node in cluster.nodes
                if states.get(node.node_id) is ProcessState.RUNNING
            ],
            self._access(cluster),
        )
        found = []
        for node in cluster.nodes:
            answer = answers.get(node.client_address)
            running = node.node_id in alive
            found.append(
                NodeStatus(
                    node_id=node.node_id,
                    state=states.get(node.node_id, ProcessState.DOWN),
                    pid=alive[node.node_id].pid if running else 0,
                    client_address=node.client_address,
                    peer_address=node.peer_address,
                    role=answer.member.role if answer else "",
                    leader=answer.leader if answer else "",
                    term=answer.member.term if answer else 0,
                    applied_index=answer.member.applied_index if answer else 0,
                )
            )
        return found

    def leader(self) -> str | None:
        """Return the node that calls itself leader in the highest term, if there is one."""
        leaders = [node for node in self.status() if node.role == "leader"]
        return max(leaders, key=lambda node: node.term).node_id if leaders else None

    def wait_for_leader(self, timeout_ms: Duration = READY_TIMEOUT_MS) -> str:
        """Return the leader, as soon as there is one that answers."""
        timeout_ms = to_ms(timeout_ms)
        deadline = time.monotonic() + timeout_ms / 1000
        while (leader := self.leader()) is None:
            if time.monotonic() >= deadline:
                raise LocalClusterError(f"no leader for {timeout_ms} ms; check 'coord local logs'")
            time.sleep(POLL_SECONDS)
        return leader

    # ---- the whole cluster

    def up(self, timeout_ms: Duration = READY_TIMEOUT_MS) -> list[str]:
        """Create the cluster if there is none, start every node that is down, and return when a
        leader serves. The result is the nodes that were started: none when all were running
        already."""
        if not self.exists:
            self._new_state()  # refuses impossible settings before anything is made
        self.directory.mkdir(parents=True, exist_ok=True)
        with state.exclusive(self._lock_file):
            cluster = self._load_or_create()
            cluster.metrics |= self._metrics
            down = [
                node.node_id for node in cluster.nodes if node.node_id not in self._alive(cluster)
            ]
            self._start(cluster, down, to_ms(timeout_ms))
            return down

    def start_web(self, timeout_ms: Duration = READY_TIMEOUT_MS) -> None:
        """Start `coord web` unless it is running. It stops with `down`."""
        with self._changing():
            cluster = self._load()
            if not web.running(cluster):
                cluster.web = web.start(
                    cluster, self.directory, self.credentials_file, to_ms(timeout_ms)
                )
                state.save(self._state_file, cluster)

    def prepare_data(self, cluster_id: str, fill: Callable[[Path, str, bool], object]) -> None:
        """Create the cluster under this name without starting it, and call `fill` with the data
        directory and the id of each node, and whether the cluster is secured. An existing cluster
        must have this name, and no data. If `fill` fails, nothing of its work is left."""
        is_new = not self.exists
        if is_new:
            self._new_state()  # refuses impossible settings before anything is made
        self.directory.mkdir(parents=True, exist_ok=True)
        with state.exclusive(self._lock_file):
            cluster = self._load_or_create()
            folders = {one.node_id: self.directory / one.node_id / "data" for one in cluster.nodes}
            has_data = any(any(folder.glob("*")) for folder in folders.values())
            if has_data or self._alive(cluster) or not (is_new or cluster.cluster_id == cluster_id):
                raise LocalClusterError(
                    f"{self.directory} is not empty: it contains a cluster, and a restore never "
                    "overwrites one; use another --dir, or remove it with 'coord local down --wipe'"
                )
            cluster.cluster_id = cluster_id
            state.save(self._state_file, cluster)
            try:
                for node_id, folder in folders.items():
                    fill(folder, node_id, cluster.secure)
            except BaseException:
                for folder in folders.values():
                    shutil.rmtree(folder, ignore_errors=True)
                if is_new:
                    self._wipe(cluster)
                raise

    def down(self, grace_ms: Duration = STOP_GRACE_MS, *, wipe: bool = False) -> list[str]:
        """Stop all nodes with SIGTERM, and with SIGKILL after `grace_ms`. No process is left.
        Returns the nodes that were running. `wipe` also removes the directory."""
        if not self.exists:
            return []
        with state.exclusive(self._lock_file):
            cluster = self._load()
            alive = self._alive(cluster)
            terminate([*alive.values(), *web.running(cluster)], to_ms(grace_ms))
            cluster.processes.clear()
            state.save(self._state_file, cluster)
            if wipe:
                self._wipe(cluster)
            return list(alive)

    # ---- single nodes

    def kill(self, node_id: str) -> None:
        """Kill the node with SIGKILL, and return when its process is gone."""
        with self._changing():
            kill([self._running(node_id)])

    def stop(self, node_id: str, grace_ms: Duration = STOP_GRACE_MS) -> None:
        """Stop the node with SIGTERM, which is an orderly end, or with SIGKILL after `grace_ms`."""
        with self._changing():
            terminate([self._running(node_id)], to_ms(grace_ms))

    def pause(self, node_id: str) -> None:
        """Pause the node with SIGSTOP: it stands still, and keeps its connections."""
        self._set_paused(node_id, paused=True)

    def resume(self, node_id: str) -> None:
        """Resume the node with SIGCONT."""
        self._set_paused(node_id, paused=False)

    def start(
        self, node_id: str | None = None, timeout_ms: Duration = READY_TIMEOUT_MS
    ) -> list[str]:
        """Start one node, or all that are down. Return when they answer and, if a majority is
        running, a leader serves. The result is the nodes that were started."""
        with self._changing():
            cluster = self._load()
            alive = self._alive(cluster)
            wanted = [node_id] if node_id else [node.node_id for node in cluster.nodes]
            for name in wanted:
                self._node(cluster, name)
            down = [name for name in wanted if name not in alive]
            self._start(cluster, down, to_ms(timeout_ms))
            return down

    def restart(self, node_id: str | None = None, timeout_ms: Duration = READY_TIMEOUT_MS) -> None:
        """Stop and start one node, or all of them one after another. A node that is down is only
        started."""
        for name in [node_id] if node_id else self.node_ids:
            if name in self.pids:
                self.stop(name)
            self.start(name, to_ms(timeout_ms))

    # ---- members

    def add(self, timeout_ms: Duration = READY_TIMEOUT_MS) -> str:
        """Start one more node, and return its id when it has caught up and votes."""
        with self._changing():
            cluster = self._load()
            node = state.next_node(cluster.nodes, self._peer_offset)
            require_free({node.client_port: "its clients", node.peer_port: "its peers"})
            before = [other.client_address for other in cluster.nodes]
            cluster.nodes.append(node)
            cluster.processes[node.node_id] = process = self._launch(cluster, node)
            state.save(self._state_file, cluster)
            try:
                members.join(before, node, self._access(cluster), to_ms(timeout_ms))
            except BaseException:
                kill([process])
                self._forget(cluster, node)
                raise
            return node.node_id

    def remove(self, node_id: str, timeout_ms: Duration = READY_TIMEOUT_MS) -> None:
        """Remove a node from the cluster, whether it is up or down. Its process ends, and its
        folder is deleted."""
        with self._changing():
            cluster = self._load()
            node = self._node(cluster, node_id)
            addresses = [other.client_address for other in cluster.nodes]
            members.leave(addresses, node_id, self._access(cluster), to_ms(timeout_ms))
            process = self._alive(cluster).get(node_id)
            if process is not None:
                terminate([process], STOP_GRACE_MS)
            self._forget(cluster, node)

    def wait_ready(self, timeout_ms: Duration = READY_TIMEOUT_MS) -> None:
        """Return when every running node answers and, if they are a majority, a leader serves."""
        self._wait_ready(self._load(), time.monotonic() + to_ms(timeout_ms) / 1000)

    # ---- inside

    @property
    def _state_file(self) -> Path:
        return self.directory / "cluster.json"

    @property
    def _lock_file(self) -> Path:
        return self.directory / "cluster.lock"

    def _load(self) -> state.ClusterState:
        found = state.load(self._state_file)
        if found is None:
            raise LocalClusterError(
                f"there is no cluster in {self.directory}; create one with 'coord local up', "
                "or pass the --dir of an existing one"
            )
        return found

    @contextmanager
    def _changing(self) -> Iterator[None]:
        """Hold the file lock, so that nobody else changes this cluster meanwhile. The cluster must
        exist."""
        self._load()
        with state.exclusive(self._lock_file):
            yield

    def _load_or_create(self) -> state.ClusterState:
        found = state.load(self._state_file)
        if found is None:
            return self._new_state()
        self._require_same(found)
        return found

    def _new_state(self) -> state.ClusterState:
        layout = state.make_layout(
            DEFAULT_NODES if self._nodes is None else self._nodes,
            DEFAULT_BASE_PORT if self._base_port is None else self._base_port,
            self._peer_offset,
        )
        return state.ClusterState(f"local-{secrets.token_hex(4)}", layout, secure=self._secure)

    def _require_same(self, found: state.ClusterState) -> None:
        count, base = len(found.nodes), state.base_port(found.nodes)
        if self._nodes not in {None, count} or self._base_port not in {None, base}:
            raise LocalClusterError(
                f"{self.directory} contains a cluster of {count} nodes with base port {base}; "
                "omit --nodes and --base-port, use another --dir, or remove it with 'coord local "
                "down --wipe'"
            )
        if self._secure and not found.secure:
            raise LocalClusterError(
                f"{self.directory} contains a cluster that is not secured; use another --dir, or "
                "remove it with 'coord local down --wipe'"
            )

    @staticmethod
    def _node(cluster: state.ClusterState, node_id: str) -> state.NodeLayout:
        for node in cluster.nodes:
            if node.node_id == node_id:
                return node
        known = ", ".join(node.node_id for node in cluster.nodes)
        raise LocalClusterError(f"no node {node_id!r} in this cluster; its nodes are {known}")

    @staticmethod
    def _alive(cluster: state.ClusterState) -> dict[str, ProcessRecord]:
        return {
            node_id: record
            for node_id, record in cluster.processes.items()
            if process_state(record) is not ProcessState.DOWN
        }

    def _running(self, node_id: str) -> ProcessRecord:
        cluster = self._load()
        self._node(cluster, node_id)
        record = self._alive(cluster).get(node_id)
        if record is None:
            raise LocalClusterError(f"node {node_id} is not running")
        return record

    def _set_paused(self, node_id: str, *, paused: bool) -> None:
        number = signal.SIGSTOP if paused else signal.SIGCONT
        with self._changing():
            record = self._running(node_id)
            send_signal(record, number)
            # The kernel stops a process only a moment after the signal was sent.
            deadline = time.monotonic() + 5
            while (process_state(record) is ProcessState.PAUSED) is not paused:
                if time.monotonic() > deadline:
                    raise LocalClusterError(f"node {node_id} did not respond to {number.name}")
                time.sleep(POLL_SECONDS / 5)

    def _start(self, cluster: state.ClusterState, node_ids: list[str], timeout_ms: int) -> None:
        """Start these nodes together. When one does not come up, none of them stays."""
        nodes = [self._node(cluster, node_id) for node_id in node_ids]
        ports = {node.client_port: f"clients of {node.node_id}" for node in nodes}
        ports |= {node.peer_port: f"peers of {node.node_id}" for node in nodes}
        require_free(ports)
        if not self.exists:  # never again, so a node that loses its data can only join
            launch.bootstrap(self.directory / cluster.nodes[0].node_id / "data")
        started = []
        try:
            for node in nodes:
                started.append(self._launch(cluster, node))
                cluster.processes[node.node_id] = started[-1]
                state.save(self._state_file, cluster)
            self._wait_ready(cluster, time.monotonic() + timeout_ms / 1000)
        except BaseException:  # also on Ctrl-C
            kill(started)
            raise

    def _launch(self, cluster: state.ClusterState, node: state.NodeLayout) -> ProcessRecord:
        folder = self.directory / node.node_id
        folder.mkdir(exist_ok=True)
        settings = dict(self._settings)
        if cluster.metrics:
            settings["http_listen"] = cluster.assign_http_port(node)
        if cluster.secure:
            self._secured.prepare(cluster)
            settings |= self._secured.settings_of(node.node_id)
        config = launch.write_config(folder, cluster, node, settings)
        return spawn_detached(
            (self._node_command or launch.node_command)(config),
            folder / "node.log",
            launch.node_environment(os.environ) | launch.NO_BOOTSTRAP_WAIT,
        )

    def _wait_ready(self, cluster: state.ClusterState, deadline: float) -> None:
        expected = {
            node.node_id: record
            for node in cluster.nodes
            if (record := cluster.processes.get(node.node_id)) is not None
            and process_state(record) is ProcessState.RUNNING
        }
        addresses = {
            node.node_id: node.client_address for node in cluster.nodes if node.node_id in expected
        }
        need_leader = len(expected) > len(cluster.nodes) // 2
        access = self._access(cluster)
        while not self._is_ready(addresses, access, need_leader=need_leader):
            for node_id, record in expected.items():
                if process_state(record) is ProcessState.DOWN:
                    raise LocalClusterError(self._explain_end(node_id))
            if time.monotonic() > deadline:
                raise LocalClusterError(
                    f"no leader is ready yet; see the logs in {self.directory}/n*/node.log"
                )
            time.sleep(POLL_SECONDS)

    @staticmethod
    def _is_ready(addresses: Mapping[str, str], access: Access, *, need_leader: bool) -> bool:
        answers = probe.ask_nodes(list(addresses.values()), access)
        if len(answers) < len(addresses):
            return False
        if not need_leader:
            return True
        if not all(answer.leader for answer in answers.values()):
            return False
        return all(probe.serves_reads(address, access) for address in addresses.values())

    def _access(self, cluster: state.ClusterState) -> Access:
        return Access(self._secured.credentials_file if cluster.secure else None)

    def _forget(self, cluster: state.ClusterState, node: state.NodeLayout) -> None:
        """Forget a node that is no member and does not run."""
        cluster.nodes.remove(node)
        cluster.processes.pop(node.node_id, None)
        cluster.http_ports.pop(node.node_id, None)
        state.save(self._state_file, cluster)
        shutil.rmtree(self.directory / node.node_id, ignore_errors=True)
        self._secured.forget(node.node_id)

    def _explain_end(self, node_id: str) -> str:
        tail = "\n".join(f"  {line}" for line in self.logs(node_id, 5))
        return f"node {node_id} exited during startup; its last log lines:\n{tail}"

    def _wipe(self, cluster: state.ClusterState) -> None:
        """Remove what this class has made, and the directory itself if nothing else is in it."""
        for node in cluster.nodes:
            shutil.rmtree(self.directory / node.node_id, ignore_errors=True)
        self._secured.wipe()
        (self.directory / web.LOG_FILE).unlink(missing_ok=True)
        self._state_file.unlink(missing_ok=True)
        self._lock_file.unlink(missing_ok=True)
        if not any(self.directory.iterdir()):
            self.directory.rmdir()
