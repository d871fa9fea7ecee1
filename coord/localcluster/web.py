"""The `coord web` process that accompanies a local cluster."""

from __future__ import annotations

import os
import socket
import sys
import time
from pathlib import Path
from typing import Final

from coord.localcluster import launch, state
from coord.localcluster.errors import LocalClusterError
from coord.localcluster.ports import HOST, preferred_or_free
from coord.localcluster.processes import (
    POLL_SECONDS,
    ProcessRecord,
    ProcessState,
    kill,
    process_state,
    spawn_detached,
)

PORT_OFFSET: Final = 300
LOG_FILE: Final = "web.log"
CONTROL_VARIABLE: Final = "COORD_DEV_CONTROL_FD"
"""Names a pipe to `coord dev`, which kills the node whose ID is written to it as a line."""


def choose_port(cluster: state.ClusterState) -> None:
    """Set the port of a process that is about to start. If the usual one is taken, it keeps its
    previous one if it can."""
    taken = {port for node in cluster.nodes for port in (node.client_port, node.peer_port)}
    preferred = (state.base_port(cluster.nodes) + PORT_OFFSET, cluster.web_port)
    cluster.web_port = preferred_or_free(preferred, {*taken, *cluster.http_ports.values()})


def url_of(cluster: state.ClusterState) -> str:
    """Return the address of the dashboard."""
    return f"http://{HOST}:{cluster.web_port}"


def command(cluster: state.ClusterState, credentials_file: Path | None) -> list[str]:
    """Return the command that runs the process. It takes only the CA from the credentials."""
    endpoints = ",".join(node.client_address for node in cluster.nodes)
    return [
        *(sys.executable, "-P", "-m", "coord.cli", "web", "--endpoints", endpoints),
        *("--listen", f"{HOST}:{cluster.web_port}"),
        *(("--credentials", str(credentials_file)) if credentials_file else ()),
    ]


def environment(directory: Path) -> dict[str, str]:
    """Return the environment of the process, in which it finds no login for another cluster."""
    return launch.node_environment(os.environ) | {"XDG_CONFIG_HOME": str(directory)}


def is_listening(cluster: state.ClusterState) -> bool:
    """Return whether the port accepts connections."""
    with socket.socket() as probe:
        probe.settimeout(1)
        return probe.connect_ex((HOST, cluster.web_port)) == 0


def running(cluster: state.ClusterState) -> list[ProcessRecord]:
    """Return the process if it is running."""
    is_up = cluster.web is not None and process_state(cluster.web) is not ProcessState.DOWN
    return [cluster.web] if cluster.web is not None and is_up else []


def start(
    cluster: state.ClusterState, directory: Path, credentials_file: Path | None, timeout_ms: int
) -> ProcessRecord:
    """Start the process in the background, and return it once it listens."""
    choose_port(cluster)
    log, deadline = directory / LOG_FILE, time.monotonic() + timeout_ms / 1_000
    process = spawn_detached(command(cluster, credentials_file), log, environment(directory))
    try:
        while not is_listening(cluster):
            if process_state(process) is ProcessState.DOWN or time.monotonic() > deadline:
                raise LocalClusterError(f"coord web did not start; see {log}")  # noqa: TRY301
            time.sleep(POLL_SECONDS)
    except BaseException:  # also on Ctrl-C
        kill([process])
        raise
    return process
