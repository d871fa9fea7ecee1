"""The network between the nodes under test, and between clients and nodes. Faults can be injected
on every link.

The network in this module needs no privileges. See `chaos.testbed.netns` for one based on network
namespaces.
"""

from __future__ import annotations

import asyncio
import socket
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import ClassVar

from chaos.testbed.proxy import Door, Links, Namer
from chaos.testbed.socket_owner import SOCK_DIAG, owner_of
from coord.localcluster import free_base_port
from coord.localcluster.ports import port_is_free
from coord.localcluster.state import NodeLayout

PEER_OFFSET = 100
MAX_FIXED_HOSTS = 7  # with a base port N, all ports are between N and N+116
NODE_OFFSET = 10  # from the port of a proxy to that of its node, if there is a base port
WORKER_LINKS = "links for each worker (--network proxy on Linux)"  # a capability of networks
Pids = Callable[[], Iterable[tuple[str, int]]]


class NetworkError(Exception):
    """The network could not be set up. The message says what is missing."""


class Network(ABC):
    """A network that supports fault injection. `name` identifies it in options. `links` holds every
    directed link, keyed by the names of its ends. The network has a fixed number of hosts, and
    `node_ids` names the node on each."""

    name: ClassVar[str]
    links: Links

    def __init__(self, node_ids: Sequence[str], seed: int, base_port: int = 0) -> None:
        self.node_ids = list(node_ids)
        self._hosts = {node_id: host for host, node_id in enumerate(node_ids)}

    def reassign(self, old: str, new: str) -> None:
        """Give the host and the addresses of a node that has left to a new node."""
        host = self._hosts[new] = self._hosts[old]
        self.node_ids[host] = new

    @classmethod
    def why_not(cls) -> str:
        """Return why this machine cannot run the network, or an empty string if it can."""
        return ""

    @classmethod
    def lacks(cls) -> frozenset[str]:
        """Return which of "delay", "loss", `HALF_OPEN`, `SOCK_DIAG` and `WORKER_LINKS` the network
        lacks here."""
        return frozenset()

    @abstractmethod
    async def open(self, pids: Pids) -> None:
        """Set up the network. `pids` is a function that returns the name and ID of each process
        that has links of its own. Raises NetworkError on failure."""

    @abstractmethod
    async def close(self) -> None:
        """Tear down the network. Calling this again has no effect."""

    @abstractmethod
    def listening(self, node_id: str) -> NodeLayout:
        """Return the addresses on which the node must listen."""

    @abstractmethod
    def members(self) -> list[NodeLayout]:
        """Return the advertised addresses of all nodes."""

    @abstractmethod
    def client_address(self, node_id: str) -> str:
        """Return the node's client address, which is subject to network faults."""

    @abstractmethod
    async def block_client_port(self, node_id: str) -> None:
        """Block the node's client address for clients and other nodes, including existing
        connections. Its peer address and its direct address keep working."""

    @abstractmethod
    async def unblock_client_port(self, node_id: str) -> None:
        """Undo `block_client_port`. This has no effect if the port is not blocked."""

    def direct_address(self, node_id: str) -> str:
        """Return an address of the node that bypasses network faults, for the harness."""
        return self.listening(node_id).client_address

    def command(self, node_id: str, argv: list[str]) -> list[str]:
        """Return the command line that runs this command on the node's host."""
        return argv

    def remover(self) -> list[list[str]]:
        """Return the commands that clean up after the harness if it is killed."""
        return []


class ProxyNetwork(Network):
    """A loopback network with a proxy in front of each node's ports.

    Each node has one advertised address for clients and one for peers, so members can be added and
    removed. The proxies identify the caller, so each direction between two nodes is a separate
    link. No other addresses are advertised, so a partition affects every connection.
    """

    name: ClassVar[str] = "proxy"

    def __init__(self, node_ids: Sequence[str], seed: int, base_port: int = 0) -> None:
        super().__init__(node_ids, seed)
        self.links = Links(seed)
        if base_port and len(node_ids) > MAX_FIXED_HOSTS:
            raise NetworkError(
                f"--base-port has ports for {MAX_FIXED_HOSTS} nodes, but the nodes and their "
                f"replacements are {len(node_ids)}; omit it, or lower --nodes"
            )
        self._has_fixed_ports = bool(base_port)
        base = base_port + NODE_OFFSET if base_port else free_base_port(len(node_ids), PEER_OFFSET)
        self._listening = {
            node_id: NodeLayout(node_id, base + i, base + PEER_OFFSET + i)
            for i, node_id in enumerate(node_ids)
        }
        self._doors: dict[int, Door] = {}  # by the node's own port
        self._client_ports: dict[str, int] = {}
        self._peer_ports: dict[str, int] = {}

    @classmethod
    def lacks(cls) -> frozenset[str]:
        return frozenset(() if hasattr(socket, "AF_NETLINK") else (SOCK_DIAG, WORKER_LINKS))

    async def open(self, pids: Pids) -> None:
        def caller(port: int, door_port: int) -> str:
            return owner_of(port, door_port, pids())

        for node_id, own in self._listening.items():
            self._client_ports[node_id] = await self._door(node_id, own.client_port, caller)
            self._peer_ports[node_id] = await self._door(node_id, own.peer_port, caller)

    async def close(self) -> None:
        await asyncio.gather(*(door.close() for door in self._doors.values()))
        self._doors.clear()

    def reassign(self, old: str, new: str) -> None:
        super().reassign(old, new)
        own = self._listening[new] = replace(self._listening[old], node_id=new)
        self._client_ports[new] = self._client_ports[old]
        self._peer_ports[new] = self._peer_ports[old]
        self._doors[own.client_port].target = self._doors[own.peer_port].target = new

    def listening(self, node_id: str) -> NodeLayout:
        return self._listening[node_id]

    def members(self) -> list[NodeLayout]:
        return [
            NodeLayout(node_id, self._client_ports[node_id], self._peer_ports[node_id])
            for node_id in self.node_ids
        ]

    def client_address(self, node_id: str) -> str:
        return f"127.0.0.1:{self._client_ports[node_id]}"

    async def block_client_port(self, node_id: str) -> None:
        await self._doors[self._listening[node_id].client_port].block()

    async def unblock_client_port(self, node_id: str) -> None:
        if door := self._doors.get(self._listening[node_id].client_port):
            await door.unblock()

    async def _door(self, node_id: str, target_port: int, name_source: Namer) -> int:
        port = target_port - NODE_OFFSET if self._has_fixed_ports else 0
        for one in (port, target_port) if port else ():
            if not port_is_free(one):
                raise NetworkError(f"port {one} is already in use; choose another --base-port")
        door = Door(self.links, node_id, target_port, name_source)
        self._doors[target_port] = door
        return await door.open(port)
