"""The file cluster.json: the layout of a local cluster, and its present processes."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from coord.common.atomic_files import replacing
from coord.localcluster.errors import LocalClusterError
from coord.localcluster.ports import HOST, preferred_or_free
from coord.localcluster.processes import ProcessRecord

FORMAT = 1
MAX_NODES = 9
HTTP_PORT_OFFSET = 200


@dataclass(frozen=True, slots=True)
class NodeLayout:
    node_id: str
    client_port: int
    peer_port: int
    host: str = HOST

    @property
    def client_address(self) -> str:
        return f"{self.host}:{self.client_port}"

    @property
    def peer_address(self) -> str:
        return f"{self.host}:{self.peer_port}"


@dataclass(slots=True)
class ClusterState:
    """The state of a cluster. `processes` holds the last process of every node that was ever
    started."""

    cluster_id: str
    nodes: list[NodeLayout]
    processes: dict[str, ProcessRecord] = field(default_factory=dict)
    secure: bool = False
    metrics: bool = False  # nodes serve /metrics and the probes
    http_ports: dict[str, int] = field(default_factory=dict)  # as of each node's last start
    web: ProcessRecord | None = None  # the last `coord web`, and its port
    web_port: int = 0

    def assign_http_port(self, node: NodeLayout) -> str:
        """Choose the HTTP port of a node that is about to start, and return its address. If the
        usual port is taken, the node keeps its previous one if it can."""
        previous = self.http_ports.pop(node.node_id, 0)
        taken = {port for one in self.nodes for port in (one.client_port, one.peer_port)}
        port = self.http_ports[node.node_id] = preferred_or_free(
            (node.client_port + HTTP_PORT_OFFSET, previous), {*taken, *self.http_ports.values()}
        )
        return f"{node.host}:{port}"

    @property
    def metrics_urls(self) -> dict[str, str]:
        """The URL of each node's metrics."""
        return {
            node.node_id: f"http://{node.host}:{self.http_ports[node.node_id]}/metrics"
            for node in self.nodes
            if node.node_id in self.http_ports
        }


def make_layout(nodes: int, base_port: int, peer_offset: int) -> list[NodeLayout]:
    """Return nodes n1, n2, ... on consecutive ports."""
    if not 1 <= nodes <= MAX_NODES:
        raise LocalClusterError(f"a local cluster must have 1 to {MAX_NODES} nodes, not {nodes}")
    if peer_offset < nodes:
        raise LocalClusterError(f"peer_offset must be at least {nodes}, so that ports differ")
    if not 1 <= base_port <= 65_535 - peer_offset - nodes:
        raise LocalClusterError(
            f"the base port must be between 1 and {65535 - peer_offset - nodes}, not {base_port}"
        )
    return [
        NodeLayout(f"n{i + 1}", base_port + i, base_port + peer_offset + i) for i in range(nodes)
    ]


def number_of(node: NodeLayout) -> int:
    """Return the number of a node: 3 for n3."""
    return int(node.node_id.removeprefix("n"))


def next_node(nodes: list[NodeLayout], peer_offset: int) -> NodeLayout:
    """Return one more node, with the next number. The number of a removed node is not used again
    while a later node has a higher one."""
    last = max(nodes, key=number_of)
    if len(nodes) >= MAX_NODES or number_of(last) >= peer_offset:
        raise LocalClusterError(f"a local cluster can have at most {MAX_NODES} nodes")
    return NodeLayout(
        f"n{number_of(last) + 1}", last.client_port + 1, last.client_port + 1 + peer_offset
    )


def base_port(nodes: list[NodeLayout]) -> int:
    """Return the client port of n1, even if n1 was removed."""
    return nodes[0].client_port - number_of(nodes[0]) + 1


def load(path: Path) -> ClusterState | None:
    """Return the state kept in `path`, or None when there is none."""
    try:
        raw = json.loads(path.read_text(encoding="utf-8"))
    except FileNotFoundError:
        return None
    except (OSError, ValueError) as error:
        raise LocalClusterError(f"cannot read {path}: {error}") from error
    try:
        return _from_json(raw)
    except (KeyError, TypeError, ValueError) as error:
        raise LocalClusterError(
            f"{path} is not a cluster file that this version can read"
        ) from error


def save(path: Path, state: ClusterState) -> None:
    """Replace the file as a whole, so that a reader never sees half of it."""
    raw = {
        "format": FORMAT,
        "cluster_id": state.cluster_id,
        "secure": state.secure,
        "metrics": state.metrics,
        "http_ports": state.http_ports,
        "web": state.web and {"pid": state.web.pid, "started": state.web.started},
        "web_port": state.web_port,
        "nodes": [
            {"id": node.node_id, "client_port": node.client_port, "peer_port": node.peer_port}
            for node in state.nodes
        ],
        "processes": {
            node_id: {"pid": record.pid, "started": record.started}
            for node_id, record in state.processes.items()
        },
    }
    with replacing(path) as file:
        file.write(f"{json.dumps(raw, indent=2)}\n".encode())


@contextmanager
def exclusive(path: Path) -> Iterator[None]:
    """Hold a lock, so that only one process at a time changes a cluster. Others wait for it."""
    import fcntl  # missing on Windows, where `coord --help` imports this module

    handle = os.open(path, os.O_RDWR | os.O_CREAT, 0o644)
    try:
        fcntl.flock(handle, fcntl.LOCK_EX)
        yield
    finally:
        os.close(handle)


def _from_json(raw: dict[str, Any]) -> ClusterState:
    if raw["format"] != FORMAT:
        raise ValueError(raw["format"])
    return ClusterState(
        cluster_id=str(raw["cluster_id"]),
        nodes=[
            NodeLayout(str(node["id"]), int(node["client_port"]), int(node["peer_port"]))
            for node in raw["nodes"]
        ],
        processes={
            str(node_id): ProcessRecord(int(record["pid"]), str(record["started"]))
            for node_id, record in raw["processes"].items()
        },
        secure=bool(raw.get("secure")),
        web=ProcessRecord(int(web["pid"]), str(web["started"]))
        if (web := raw.get("web"))
        else None,
        web_port=int(raw.get("web_port", 0)),
        metrics=bool(raw.get("metrics")),
        http_ports={str(name): int(port) for name, port in dict(raw.get("http_ports", {})).items()},
    )
