"""The configuration of one node of a local cluster, and the command that starts it."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from coord.localcluster.errors import LocalClusterError
from coord.localcluster.state import ClusterState, NodeLayout

# Loaded on first use, because only a new cluster needs them.
lazy from coord.storage.wal import StorageError
lazy from coord.storage.wal.bootstrap import permit_founding

Setting = str | int | bool
# The `members` of a local node are always current, so no cluster that it does not know can call it.
NO_BOOTSTRAP_WAIT: Final = {"COORD_BOOTSTRAP_WAIT_MS": "0"}


def write_config(
    folder: Path, cluster: ClusterState, node: NodeLayout, settings: Mapping[str, Setting]
) -> Path:
    """Write the configuration file of the node, and return its path."""
    entries: dict[str, Setting] = {
        "cluster_id": cluster.cluster_id,
        "node_id": node.node_id,
        "data_dir": str(folder / "data"),
        **settings,
    }
    lines = [f"{name} = {_toml(value)}" for name, value in entries.items()]
    for member in cluster.nodes:
        lines += [
            "",
            "[[members]]",
            f"node_id = {_toml(member.node_id)}",
            f"peer_address = {_toml(member.peer_address)}",
            f"client_address = {_toml(member.client_address)}",
        ]
    path = folder / "node.toml"
    path.write_text("\n".join(lines) + "\n", encoding="utf-8")
    return path


def bootstrap(data_dir: Path) -> None:
    """Permit the first node of a new cluster to found it. Raises LocalClusterError."""
    try:
        permit_founding(data_dir)
    except StorageError as error:
        raise LocalClusterError(str(error)) from None


def node_command(config: Path) -> list[str]:
    """Return the command that runs a node with this configuration in the current interpreter.

    -P keeps the working directory, where a user may have a `queue.py`, off the module path."""
    return [sys.executable, "-P", "-m", "coord.cli", "serve", "--config", str(config)]


def node_environment(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the caller's environment without settings that are meant for another node."""
    return {name: value for name, value in environment.items() if not name.startswith("COORD_")} | {
        "PYTHONUNBUFFERED": "1"
    }


def _toml(value: Setting) -> str:
    """Return a value in TOML. For text, whole numbers and truth values, JSON has the same
    notation."""
    return json.dumps(value, ensure_ascii=False)
