"""The cluster under test: real node processes on this machine, with network fault injection.

Starting a node does not wait for the cluster to become available, which may never happen while
faults are active.
"""

from __future__ import annotations

import asyncio
import os
import secrets
import shutil
import signal
import sys
import time
from collections.abc import Callable, Coroutine, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from chaos.testbed.agents import Agents
from chaos.testbed.commands import last_lines, with_last_line
from chaos.testbed.disk_image import DiskImage
from chaos.testbed.hardware import Hardware
from chaos.testbed.netns import NamespaceNetwork
from chaos.testbed.network import WORKER_LINKS, Network, ProxyNetwork
from chaos.testbed.proxy import Links
from chaos.testbed.socket_owner import CLIENTS
from chaos.testbed.workers import Workers
from coord.client import Client, CoordError
from coord.localcluster import launch, probe
from coord.localcluster.leash import Leash
from coord.localcluster.ports import HOST
from coord.localcluster.processes import (
    ProcessRecord,
    ProcessState,
    kill,
    process_state,
    send_signal,
    spawn_detached,
    terminate,
)
from coord.localcluster.secured import OPEN, Access, SecuredCluster
from coord.localcluster.state import ClusterState

NETWORKS: dict[str, type[Network]] = {
    network.name: network for network in (ProxyNetwork, NamespaceNetwork)
}
READY_TIMEOUT_S = 60.0
STOP_GRACE_MS = 10_000
PAUSE_WITHIN_S = 5.0
REGISTER_WITHIN_S = 5.0


class ClusterError(Exception):
    """The cluster under test could not be started."""


@dataclass(frozen=True, slots=True)
class UnexpectedEnd:
    """A node exit that was not caused by an injected fault."""

    node_id: str
    at_ns: int
    last_words: tuple[str, ...]


@dataclass(slots=True)
class Turnover:
    """The replacement of members so far: the nodes that have left for good, the faults that were
    injected meanwhile, and why a replacement failed, if one did."""

    retired: list[str] = field(default_factory=list)
    kills: int = 0
    lost_disks: int = 0
    complaint: str = ""


class ClusterUnderTest:
    """A cluster of `nodes` local processes that store their data under `directory`.

    `settings` are extra settings for every node. With `steered`, the nodes run `chaos.nodes`
    instead of `coord serve`, so that the harness can control their disks and clocks. `network` is
    one of NETWORKS. `secure` enables TLS and access control. `disk_images` gives each node its own
    file system, for `cut_power`. `base_port` fixes the ports of the proxy network. `spare_hosts`
    is the number of additional hosts, for `add_node`. Call `up` first and `down` last, and call all
    methods on the same event loop.
    """

    def __init__(
        self,
        directory: Path,
        nodes: int,
        *,
        seed: int = 0,
        settings: Mapping[str, launch.Setting] | None = None,
        steered: bool = False,
        network: str = ProxyNetwork.name,
        secure: bool = False,
        disk_images: bool = False,
        base_port: int = 0,
        spare_hosts: int = 0,
    ) -> None:
        self.directory = directory
        hosts = [f"n{i + 1}" for i in range(nodes + spare_hosts)]
        self.node_ids, self._vacant = hosts[:nodes], hosts[nodes:]
        self.network = NETWORKS[network](hosts, seed, base_port)
        self.turnover = Turnover()
        self.unexpected_ends: list[UnexpectedEnd] = []
        self.hardware = Hardware(
            directory,
            self.node_ids,
            lambda node_id: self.state(node_id) is ProcessState.RUNNING,
            steered=steered,
        )
        self._cluster_id = f"chaos-{secrets.token_hex(4)}"
        self._settings = dict(settings or {})
        self._processes: dict[str, ProcessRecord] = {}
        self._expected: set[str] = set()  # nodes that should be running
        self._leash: Leash | None = None
        self.agents = Agents(directory, self._hold)
        self.workers = Workers(directory, self.network)
        self._secured = SecuredCluster(directory) if secure else None
        self._access = OPEN
        self._images = {n: DiskImage(directory / n) for n in hosts if disk_images}

    # Status

    @property
    def links(self) -> Links:
        """The links between nodes, and between clients and nodes."""
        return self.network.links

    @property
    def clients(self) -> list[str]:
        """The names of the links' ends that are not nodes: the workers, and all other clients."""
        return [CLIENTS, *(() if WORKER_LINKS in self.network.lacks() else self.workers.names)]

    @property
    def endpoints(self) -> str:
        """The client addresses of all hosts, which are subject to network faults. They include
        the spare hosts, so they remain valid when nodes are replaced."""
        return ",".join(self.address(node_id) for node_id in self.network.node_ids)

    def address(self, node_id: str) -> str:
        """Return a node's client address."""
        return self.network.client_address(node_id)

    def member_addresses(self, node_id: str) -> tuple[str, str]:
        """Return a node's advertised client and peer addresses."""
        own = next(n for n in self.network.members() if n.node_id == node_id)
        return own.client_address, own.peer_address

    @property
    def majority(self) -> int:
        return len(self.node_ids) // 2 + 1

    def client(self, name: str, **settings: Any) -> Client:
        """Return a client whose connections are subject to network faults. In a secured cluster, it
        authenticates as the administrator."""
        return Client(self.endpoints, name=name, credentials=self._access.credentials, **settings)

    def state(self, node_id: str) -> ProcessState:
        record = self._processes.get(node_id)
        return ProcessState.DOWN if record is None else process_state(record)

    def pid(self, node_id: str) -> int:
        """Return the ID of the node's most recent process. Raises KeyError if it was never
        started."""
        return self._processes[node_id].pid

    def running(self) -> list[str]:
        return [n for n in self.node_ids if self.state(n) is ProcessState.RUNNING]

    def log_path(self, node_id: str) -> Path:
        return self.directory / node_id / "node.log"

    def data_directory(self, node_id: str) -> Path:
        image = self._images.get(node_id)
        return (image.mount_point if image else self.directory / node_id) / "data"

    async def roles(self) -> dict[str, tuple[str, int]]:
        """Return (role, term) by node, bypassing network faults. Unresponsive nodes are omitted."""
        addresses = {self.network.direct_address(n): n for n in self.running()}
        answers = await asyncio.to_thread(probe.ask_nodes, list(addresses), self._access)
        return {
            addresses[address]: (answer.member.role, answer.member.term)
            for address, answer in answers.items()
        }

    async def leader(self) -> str | None:
        """Return the node that claims leadership in the highest term."""
        leaders = [
            (term, n) for n, (role, term) in (await self.roles()).items() if role == "leader"
        ]
        return max(leaders)[1] if leaders else None

    async def serves(self) -> bool:
        """Return whether every node responds and one of them is the leader."""
        return len(await self.roles()) == len(self.node_ids) and await asyncio.to_thread(
            probe.serves_reads, self.address(self.node_ids[0]), self._access
        )

    # The whole cluster

    async def up(self) -> None:
        """Set up the network, start every node and wait for a leader. Raises ClusterError or
        NetworkError on failure."""
        unmounts = [image.unmount_command for image in self._images.values()]
        self._leash = Leash(self.directory, [*unmounts, *self.network.remover()])
        await self.network.open(self._callers)
        for image in self._images.values():
            await _surely(image.create)
        if self._secured is not None:
            self._secured.prepare(self._layout())
            self._access = Access(self._secured.credentials_file)
            self.agents.credentials_file = self._secured.credentials_file
            self.workers.credentials_file = self._secured.credentials_file
        for node_id in self.node_ids:
            await self.start(node_id)
        deadline = time.monotonic() + READY_TIMEOUT_S
        while not await self.serves():
            self.note_unexpected_ends(0)
            if self.unexpected_ends:
                end = self.unexpected_ends[0]
                words = "\n".join(end.last_words)
                raise ClusterError(f"node {end.node_id} ended while starting:\n{words}")
            if time.monotonic() > deadline:
                raise ClusterError(f"no leader serves after {READY_TIMEOUT_S:.0f} s")
            await asyncio.sleep(0.05)

    async def until_agents_serve(self) -> None:
        """Wait until all agents are claiming tasks, so that their startup does not take CPU time
        from the nodes during a test. Raises ClusterError on failure."""
        if not self.agents.names:
            return
        deadline = time.monotonic() + READY_TIMEOUT_S
        async with self.client("agents", use_session=False) as client:
            while missing := {*self.agents.names}.difference(await _workers(client)):
                if time.monotonic() > deadline:
                    names = ", ".join(sorted(missing))
                    raise ClusterError(
                        f"agents do not serve after {READY_TIMEOUT_S:.0f} s: {names}"
                    )
                await asyncio.sleep(0.2)

    async def until_workers_connect(self) -> None:
        """Wait until the user's workers are ready for tasks. Raises ClusterError if one exits or
        does not connect.

        A worker that only calls `Claim` never appears in the list of workers, so the wait for that
        list is short.
        """
        names = self.workers.names
        has_links = WORKER_LINKS not in self.network.lacks()
        deadline, all_connected_at = time.monotonic() + READY_TIMEOUT_S, None
        async with self.client("workers", use_session=False) as client:
            while True:
                for end in self.workers.unexpected_exits():
                    what = f"exited with code {end.code} while starting"
                    raise self._worker_error(end.name, what)
                listed, now = len(await _workers(client)), time.monotonic()
                silent = [name for name in names if not self.workers.has_connected(name)]
                if not silent or (listed and not has_links):
                    all_connected_at = all_connected_at or now
                    if listed >= len(names) or now > all_connected_at + REGISTER_WITHIN_S:
                        return
                elif now > deadline:
                    what = f"did not connect to COORD_ENDPOINTS within {READY_TIMEOUT_S:.0f} s"
                    raise self._worker_error(silent[0], what)
                await asyncio.sleep(0.2)

    async def down(self) -> None:
        """Stop every process and close every port. Calling this again has no effect."""
        self._expected.clear()
        await self.workers.down()
        await self.agents.down()
        records, self._processes = list(self._processes.values()), {}
        await _surely(terminate, records, STOP_GRACE_MS)
        for image in self._images.values():
            await _surely(image.unmount)
        await self.network.close()
        leash, self._leash = self._leash, None
        if leash is not None:
            await _surely(leash.let_go)

    def keep_logs(self, directory: Path) -> None:
        """Copy the log of every node, worker and command to `directory`."""
        directory.mkdir(parents=True, exist_ok=True)
        for node_id in (*self.turnover.retired, *self.node_ids):
            if self.log_path(node_id).exists():
                shutil.copyfile(self.log_path(node_id), directory / f"{node_id}.log")
        for log in self.directory.glob("*.log"):
            shutil.copyfile(log, directory / log.name)

    # Single nodes

    async def start(self, node_id: str) -> None:
        """Start a node if it is down and not retired, without waiting for it to become ready. Its
        configuration is written at its first start, and never changed."""
        if self.state(node_id) is not ProcessState.DOWN or node_id in self.turnover.retired:
            return
        config = self.directory / node_id / "node.toml"
        if not config.exists():
            self._write_config(node_id)
            if node_id == "n1":  # no later node gets this name
                launch.bootstrap(self.data_directory(node_id))
        environment = launch.node_environment(os.environ)
        command = self.network.command(node_id, self.node_command(config))
        self._processes[node_id] = spawn_detached(command, self.log_path(node_id), environment)
        self._hold(self._processes[node_id])
        self._expected.add(node_id)

    def add_node(self) -> str:
        """Put a node with a new name on the host that has been vacant longest, and return the name.
        Its configuration lists the current nodes. It is neither started nor made a member."""
        node_id = f"n{len(self.turnover.retired) + len(self.node_ids) + 1}"
        previous = self._vacant.pop(0)
        self.network.reassign(previous, node_id)
        if self._images:
            self._images[node_id] = self._images[previous]
        self.hardware.add(node_id)
        self.node_ids = [*self.node_ids, node_id]
        if self._secured is not None:
            self._secured.prepare(self._layout())
        return node_id

    async def retire(self, node_id: str) -> None:
        """Stop a node that is no longer a member for good, and vacate its host."""
        self.node_ids = [one for one in self.node_ids if one != node_id]
        self.turnover.retired.append(node_id)
        await self.erase(node_id)
        self._processes.pop(node_id, None)
        self.hardware.emptied.discard(node_id)
        if self._secured is not None:
            self._secured.forget(node_id)
        self._vacant.append(node_id)

    async def erase(self, node_id: str) -> None:
        """Kill a node, and delete its data directory."""
        await self.kill(node_id)
        while self.state(node_id) is not ProcessState.DOWN:  # another fault has restarted it
            await self.kill(node_id)
        shutil.rmtree(self.data_directory(node_id), ignore_errors=True)
        await self.sync_disk(node_id)

    def node_command(self, config: Path) -> list[str]:
        """Return the command that runs a node with this configuration file."""
        if self.hardware.steered:
            return [sys.executable, "-m", "chaos.nodes", str(config.parent)]
        return launch.node_command(config)

    async def kill(self, *node_ids: str) -> None:
        """Kill the nodes simultaneously with SIGKILL, and wait for them to exit."""
        await _surely(kill, self._give_up(node_ids))

    async def cut_power(self, *node_ids: str) -> None:
        """Kill the nodes simultaneously, and discard what has not reached their disk images."""
        await self.kill(*node_ids)
        for node_id in node_ids:
            await _surely(self._images[node_id].cut_power)

    async def sync_disk(self, node_id: str) -> None:
        """Make the harness's own changes to a node's files survive a later `cut_power`."""
        if node_id in self._images:
            await _surely(self._images[node_id].sync)

    async def stop(self, *node_ids: str) -> None:
        """Stop the nodes gracefully with SIGTERM, and kill any that are still running after the
        grace period."""
        await _surely(terminate, self._give_up(node_ids), STOP_GRACE_MS)

    async def pause(self, *node_ids: str) -> None:
        """Pause the nodes with SIGSTOP. Their connections stay open.

        Waits until they have actually stopped, which happens shortly after the signal is sent.
        """
        self._signal(node_ids, signal.SIGSTOP)
        deadline = time.monotonic() + PAUSE_WITHIN_S
        while any(self.state(node_id) is ProcessState.RUNNING for node_id in node_ids):
            if time.monotonic() > deadline:
                raise ClusterError(f"{', '.join(node_ids)} did not stop on SIGSTOP")
            await asyncio.sleep(0.002)

    def resume(self, *node_ids: str) -> None:
        """Resume the nodes with SIGCONT."""
        self._signal(node_ids, signal.SIGCONT)

    async def heal(self) -> None:
        """Clear all faults: restore links, ports, disks and clocks, resume paused nodes, and
        restart those that are down."""
        self.links.clear()
        for node_id in self.node_ids:
            await self.network.unblock_client_port(node_id)
        self.resume(*self.node_ids)
        await self.hardware.heal()
        self.agents.heal()
        self.workers.heal()
        for node_id in self.node_ids:
            await self.start(node_id)

    async def until_down(self, node_id: str, within_s: float) -> bool:
        """Return whether the node exits on its own within `within_s` seconds."""
        deadline = time.monotonic() + within_s
        while self.state(node_id) is not ProcessState.DOWN:
            if time.monotonic() > deadline:
                return False
            await asyncio.sleep(0.01)
        return True

    def note_unexpected_ends(self, now_ns: int) -> None:
        """Record the nodes that have exited since the last call, unless an injected fault explains
        the exit."""
        for node_id in sorted(self._expected):
            if self.state(node_id) is not ProcessState.DOWN:
                continue
            self._expected.discard(node_id)
            if node_id in self.hardware.excused:
                continue
            try:
                text = self.log_path(node_id).read_text(encoding="utf-8", errors="replace")
            except OSError:
                text = ""
            self.unexpected_ends.append(UnexpectedEnd(node_id, now_ns, last_words(text)))

    # Internals

    def _layout(self) -> ClusterState:
        members = [one for one in self.network.members() if one.node_id in self.node_ids]
        return ClusterState(self._cluster_id, members)

    def _write_config(self, node_id: str) -> None:
        folder = self.directory / node_id
        folder.mkdir(parents=True, exist_ok=True)
        own = self.network.listening(node_id)
        launch.write_config(
            folder,
            self._layout(),
            own,
            {
                "listen": own.client_address,
                "peer_listen": own.peer_address,
                "data_dir": str(self.data_directory(node_id)),
                **self._security_of(node_id, own.host),
                **self._settings,
            },
        )

    def _callers(self) -> Iterator[tuple[str, int]]:
        """Yield the processes that may have opened a connection. The workers come last, because
        finding their processes takes milliseconds."""
        yield from ((node_id, record.pid) for node_id, record in self._processes.items())
        if self.workers.names:
            yield CLIENTS, os.getpid()
            yield from self.workers.processes()

    def _worker_error(self, name: str, what: str) -> ClusterError:
        message = f"{name} ({self.workers.command(name)}) {what}"
        return ClusterError(with_last_line(message, last_lines(self.workers.log_path(name))))

    def _security_of(self, node_id: str, host: str) -> dict[str, launch.Setting]:
        if self._secured is not None:
            return self._secured.settings_of(node_id)
        return {} if host == HOST else {"insecure": True}

    def _hold(self, record: ProcessRecord) -> None:
        if self._leash is not None:
            self._leash.hold(record)

    def _give_up(self, node_ids: tuple[str, ...]) -> list[ProcessRecord]:
        self._expected.difference_update(node_ids)
        return [self._processes[n] for n in node_ids if n in self._processes]

    def _signal(self, node_ids: tuple[str, ...], number: signal.Signals) -> None:
        for node_id in node_ids:
            record = self._processes.get(node_id)
            if record is not None:
                send_signal(record, number)


def last_words(log: str) -> tuple[str, ...]:
    """Return the last errors in a log, followed by its last lines."""
    lines = log.splitlines()
    errors = [line for line in lines[-200:-6] if "[error" in line or "[critical" in line]
    return tuple(errors[-4:] + lines[-6:])


async def to_the_end(work: Coroutine[Any, Any, None]) -> None:
    """Finish `work` even if the caller is cancelled, and raise the cancellation afterwards."""
    working = asyncio.ensure_future(work)
    try:
        await asyncio.shield(working)
    except asyncio.CancelledError:
        await asyncio.wait({working})
        raise


async def _surely(function: Callable[..., None], *arguments: object) -> None:
    """Run a function to its end in a thread."""
    await to_the_end(asyncio.to_thread(function, *arguments))


async def _workers(client: Client) -> list[str]:
    """Return the names of all workers that the cluster knows; none while nobody answers."""
    try:
        return [worker.name for worker in await client.workers.list()]
    except CoordError:
        return []
