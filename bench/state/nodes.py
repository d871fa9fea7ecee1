"""The nodes of a cluster as child processes of this benchmark, each with a probe inside."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from bench.harness.workspace import free_ports
from bench.state.probes import AT_ONCE, BEGIN, ask_probe, probed_command, wait_for
from coord.localcluster.launch import bootstrap
from coord.localcluster.probe import ask_nodes
from coord.pb import cluster_pb2 as pb


@dataclass
class ProbedNode:
    """One node process. Its figures come from the probe inside."""

    node_id: str
    folder: Path
    client: str
    peer: str
    process: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        assert self.process is not None, "start it first"
        return self.process.pid

    def take(self) -> dict[str, Any]:
        """Return the measurements of the probe since the last call."""
        return ask_probe(self.pid, self.folder, BEGIN)

    def cpu_s(self) -> float:
        """Return the processor time that the process has used so far."""
        fields = Path(f"/proc/{self.pid}/stat").read_text(encoding="ascii").rpartition(")")[2]
        user, system = fields.split()[11:13]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

    def status(self) -> pb.NodeStatusResponse | None:
        """Return the status that the node reports, or None if it does not answer."""
        return ask_nodes([self.client]).get(self.client)

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None


@dataclass
class ProbedCluster:
    """A cluster of `size` nodes under `folder`. `settings` are configuration entries of every
    node."""

    folder: Path
    size: int
    settings: Mapping[str, Any]
    nodes: list[ProbedNode] = field(default_factory=list)

    def __post_init__(self) -> None:
        ports = free_ports(2 * self.size)
        for number in range(1, self.size + 1):
            folder = self.folder / f"n{number}"
            folder.mkdir(parents=True)
            client, peer = (f"127.0.0.1:{ports.pop()}" for _ in range(2))
            self.nodes.append(ProbedNode(f"n{number}", folder, client, peer))
        bootstrap(self.nodes[0].folder / "data")

    @property
    def endpoints(self) -> str:
        return ",".join(node.client for node in self.nodes)

    def start(self, node: ProbedNode, **settings: Any) -> None:
        """Start a node's process without waiting for it."""
        config = node.folder / "node.toml"
        config.write_text(self._config(node, {**self.settings, **settings}), encoding="utf-8")
        with (node.folder / "node.log").open("ab") as log:
            node.process = subprocess.Popen(
                [*probed_command(config), AT_ONCE], stdout=log, stderr=log
            )

    def start_all(self, **settings: Any) -> None:
        for node in self.nodes:
            self.start(node, **settings)
        self.leader()

    def leader(self, timeout_s: float = 120) -> ProbedNode:
        """Wait for a node that leads and serves, and return it."""

        def look() -> ProbedNode | None:
            for node in self.nodes:
                status = node.status() if node.process is not None else None
                if status is not None and status.member.role == "leader":
                    return node
            return None

        return wait_for("a leader", look, timeout_s)

    def kill_all(self) -> None:
        for node in self.nodes:
            node.kill()

    def _config(self, node: ProbedNode, settings: Mapping[str, Any]) -> str:
        entries = {
            "cluster_id": "big-state",
            "node_id": node.node_id,
            "data_dir": str(node.folder / "data"),
            **settings,
        }
        lines = [f"{name} = {json.dumps(value)}" for name, value in entries.items()]
        for member in self.nodes:
            lines += ["", "[[members]]", f"node_id = {json.dumps(member.node_id)}"]
            lines += [f"peer_address = {json.dumps(member.peer)}"]
            lines += [f"client_address = {json.dumps(member.client)}"]
        return "\n".join(lines) + "\n"
