"""The nodes of a cluster that is set up: their names and addresses, and the record of them."""

from __future__ import annotations

import ipaddress
import json
import re
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from typing import Any, Final

from coord.replication.membership import MAX_MEMBERS
from coord.replication.names import NAME_RULE, checked_address, checked_name

CLIENT_PORT: Final = 7400
PEER_OFFSET: Final = 100
LOCAL_HOST: Final = "127.0.0.1"
_FORMAT: Final = 1
_ANY_HOST: Final = ("0.0.0.0", "[::]", "::")
_DNS_NAME: Final = re.compile(r"(\*\.)?[A-Za-z0-9_-]{1,63}(\.[A-Za-z0-9_-]{1,63})*")


class ProvisionError(Exception):
    """Files that cannot be made. The message is one line that says what to do."""


@dataclass(frozen=True, slots=True)
class NodePlan:
    """A node. `host` is a name or an address where the others reach it."""

    node_id: str
    host: str
    client_port: int = CLIENT_PORT
    peer_port: int = CLIENT_PORT + PEER_OFFSET

    @property
    def client_address(self) -> str:
        """Where clients connect."""
        return f"{self.host}:{self.client_port}"

    @property
    def peer_address(self) -> str:
        """Where the other nodes connect."""
        return f"{self.host}:{self.peer_port}"

    @property
    def as_setting(self) -> str:
        """The node as the setting `members` has it."""
        return f"{self.node_id}={self.peer_address},{self.client_address}"

    @property
    def listens(self) -> tuple[str, str]:
        """Where the node listens, for clients and for nodes: on all addresses of its machine, since
        its name may mean another one there. Empty: only on its own address."""
        if self.is_local:
            return "", ""
        any_host = "[::]" if self.host.startswith("[") else "0.0.0.0"
        return f"{any_host}:{self.client_port}", f"{any_host}:{self.peer_port}"

    @property
    def is_local(self) -> bool:
        """Whether only programs on the same machine reach it."""
        if self.host == "localhost":
            return True
        try:
            return ipaddress.ip_address(self.host.strip("[]")).is_loopback
        except ValueError:
            return False


@dataclass(frozen=True, slots=True)
class ClusterPlan:
    """A cluster. `offline_authority`: the nodes do not get the key of the authority.
    `extra_hosts`: further names and addresses for which every node's certificate is valid."""

    cluster_id: str
    nodes: tuple[NodePlan, ...]
    client_certificates: bool = False
    offline_authority: bool = False
    extra_hosts: tuple[str, ...] = ()

    def with_node(self, node: NodePlan) -> ClusterPlan:
        """Return the plan with one more node."""
        plan = replace(self, nodes=(*self.nodes, node))
        check_nodes(plan.nodes)
        return plan

    @property
    def endpoints(self) -> str:
        """The addresses for clients, as COORD_ENDPOINTS has them."""
        return ",".join(node.client_address for node in self.nodes)

    def as_json(self) -> str:
        """Return the record of the plan."""
        return json.dumps({"format": _FORMAT, **asdict(self)}, indent=2) + "\n"


def plan_in(text: str) -> ClusterPlan:
    """Return the plan in a record. Raises ValueError, KeyError or TypeError if it is none."""
    values: dict[str, Any] = json.loads(text)
    if values.pop("format") != _FORMAT:
        raise ValueError("unsupported format")
    nodes = tuple(NodePlan(**node) for node in values.pop("nodes"))
    extra_hosts = tuple(values.pop("extra_hosts", ()))
    return ClusterPlan(nodes=nodes, extra_hosts=extra_hosts, **values)


def nodes_in(text: str) -> tuple[NodePlan, ...]:
    """Return the nodes in `n1=host1,n2=host2:7400`, or for a number that many on this machine.
    Raises ProvisionError."""
    if text.strip().isdecimal():
        return local_nodes(int(text))
    nodes = tuple(node_in(one) for one in text.split(","))
    check_nodes(nodes)
    return nodes


def hosts_in(text: str) -> tuple[str, ...]:
    """Return the hosts in `coord.example.com,192.0.2.7`. Raises ProvisionError."""
    hosts = tuple(one.strip() for one in text.split(",") if one.strip())
    for host in hosts:
        try:
            ipaddress.ip_address(host.strip("[]"))
        except ValueError:
            if not _DNS_NAME.fullmatch(host):
                raise ProvisionError(
                    f"{host!r} is not a host name or an IP address; omit any scheme and port"
                ) from None
    return hosts


def local_nodes(count: int, base_port: int = CLIENT_PORT) -> tuple[NodePlan, ...]:
    """Return nodes n1, n2, ... on this machine, on consecutive ports."""
    if not 1 <= count <= MAX_MEMBERS:
        raise ProvisionError(f"a cluster must have 1 to {MAX_MEMBERS} nodes, not {count}")
    return tuple(
        NodePlan(f"n{i + 1}", LOCAL_HOST, base_port + i, base_port + PEER_OFFSET + i)
        for i in range(count)
    )


def node_in(text: str) -> NodePlan:
    """Return the node in `n1=host1` or `n1=host1:7400`. Its peer port is 100 higher. Raises
    ProvisionError."""
    node_id, equals, place = text.strip().partition("=")
    if not equals or not place:
        raise ProvisionError(f"a node must be ID=HOST or ID=HOST:PORT, not {text.strip()!r}")
    check_node_id(node_id)
    host, port = _host_and_port(place)
    if host in _ANY_HOST:
        raise ProvisionError(
            f"{node_id} needs a host name or address that other nodes can reach, not {host}"
        )
    return NodePlan(node_id, host, port, port + PEER_OFFSET)


def check_node_id(node_id: str) -> None:
    """Raise ProvisionError if no node can have this id."""
    try:
        checked_name(node_id)
    except ValueError:
        raise ProvisionError(f"invalid node id {node_id!r}; use {NAME_RULE}") from None


def check_plan(plan: ClusterPlan) -> None:
    """Raise ProvisionError if there can be no such cluster."""
    try:
        checked_name(plan.cluster_id)
    except ValueError:
        raise ProvisionError(f"invalid cluster id {plan.cluster_id!r}; use {NAME_RULE}") from None
    check_nodes(plan.nodes)


def check_nodes(nodes: Sequence[NodePlan]) -> None:
    """Raise ProvisionError if these cannot be the nodes of one cluster."""
    if len(nodes) > MAX_MEMBERS:
        raise ProvisionError(f"a cluster must have 1 to {MAX_MEMBERS} nodes, not {len(nodes)}")
    names = [node.node_id.lower() for node in nodes]  # as names in certificates are compared
    addresses = [one for node in nodes for one in (node.client_address, node.peer_address)]
    for one in (*names, *addresses):
        if names.count(one) + addresses.count(one) > 1:
            raise ProvisionError(f"{one} appears twice: every node needs its own id and ports")


def _host_and_port(place: str) -> tuple[str, int]:
    if place.count(":") > 1 and not place.startswith("["):
        raise ProvisionError(f"an IPv6 address must be in brackets: [{place}]")
    host, port = place, str(CLIENT_PORT)
    if not place.endswith("]") and ":" in place:
        host, _, port = place.rpartition(":")
    try:
        checked_address(f"{host}:{port}")
        checked_address(f"{host}:{int(port) + PEER_OFFSET}")
    except ValueError:
        raise ProvisionError(
            f"{place!r} is not HOST or HOST:PORT, with a port up to {65_535 - PEER_OFFSET}"
        ) from None
    return host, int(port)
