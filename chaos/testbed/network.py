"""The network between the nodes under test, and between clients and nodes. Every link can have
faults.

The network in this module needs no privileges. `chaos.testbed.netns` has the other one.
"""

from __future__ import annotations

import asyncio
import socket
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from typing import ClassVar

from chaos.testbed.proxy import Door, Links, Namer
from chaos.testbed.socket_owner import SOCK_DIAG, owner_of
from coord.localcluster import free_base_port
from coord.localcluster.state import NodeLayout

PEER_OFFSET = 100
Pids = Callable[[], Mapping[str, int]]


class NetworkError(Exception):
    """The network could not be set up. The text says what is missing."""


class Network(ABC):
    """A network with faults. `name` is its name in options. `links` has every directed link by the
    names of its ends."""

    name: ClassVar[str]
    links: Links

    def __init__(self, node_ids: Sequence[str], seed: int) -> None:
        self.node_ids = list(node_ids)

    @classmethod
    def why_not(cls) -> str:
        """Return the reason why this machine cannot run the network, or an empty text if it can."""
        return ""

    @classmethod
    def lacks(cls) -> frozenset[str]:
        """Return which of "delay", "loss" and `SOCK_DIAG` the network lacks on this machine."""
        return frozenset()

    @abstractmethod
    async def open(self, pids: Pids) -> None:
        """Set up the network. `pids` returns the nodes' process ids at any time. Raises
        NetworkError."""

    @abstractmethod
    async def close(self) -> None:
        """Remove the whole network. Calling this again has no effect."""

    @abstractmethod
    def listening(self, node_id: str) -> NodeLayout:
        """Return the addresses on which the node has to listen."""

    @abstractmethod
    def members(self) -> list[NodeLayout]:
        """Return the public addresses of all nodes."""

    @abstractmethod
    def client_address(self, node_id: str) -> str:
        """Return the address at which clients reach the node, unless they are cut off."""

    def direct_address(self, node_id: str) -> str:
        """Return the address at which the harness always reaches the node."""
        return self.listening(node_id).client_address

    def command(self, node_id: str, argv: list[str]) -> list[str]:
        """Return the command line that runs this command on the node's host."""
        return argv

    def remover(self) -> list[list[str]]:
        """Return commands that remove what would outlive a killed harness."""
        return []


class ProxyNetwork(Network):
    """A network on loopback, with a proxy in front of every port of every node.

    Every node has one public address for calls and one for peers, so that members may come and go.
    The proxies find out who is calling, so each direction between two nodes is a separate link.
    Nobody knows any other address, so a cut applies to every connection.
    """

    name: ClassVar[str] = "proxy"

    def __init__(self, node_ids: Sequence[str], seed: int) -> None:
        super().__init__(node_ids, seed)
        self.links = Links(seed)
        base = free_base_port(len(node_ids), PEER_OFFSET)
        self._listening = {
            node_id: NodeLayout(node_id, base + i, base + PEER_OFFSET + i)
            for i, node_id in enumerate(node_ids)
        }
        self._doors: list[Door] = []
        self._client_ports: dict[str, int] = {}
        self._peer_ports: dict[str, int] = {}

    @classmethod
    def lacks(cls) -> frozenset[str]:
        return frozenset() if hasattr(socket, "AF_NETLINK") else frozenset({SOCK_DIAG})

    async def open(self, pids: Pids) -> None:
        def caller(port: int, door_port: int) -> str:
            return owner_of(port, door_port, pids())

        for node_id, own in self._listening.items():
            self._client_ports[node_id] = await self._door(node_id, own.client_port, caller)
            self._peer_ports[node_id] = await self._door(node_id, own.peer_port, caller)

    async def close(self) -> None:
        await asyncio.gather(*(door.close() for door in self._doors))
        self._doors.clear()

    def listening(self, node_id: str) -> NodeLayout:
        return self._listening[node_id]

    def members(self) -> list[NodeLayout]:
        return [
            NodeLayout(node_id, self._client_ports[node_id], self._peer_ports[node_id])
            for node_id in self.node_ids
        ]

    def client_address(self, node_id: str) -> str:
        return f"127.0.0.1:{self._client_ports[node_id]}"

    async def _door(self, node_id: str, target_port: int, name_source: Namer) -> int:
        door = Door(self.links, node_id, target_port, name_source)
        self._doors.append(door)
        return await door.open()
