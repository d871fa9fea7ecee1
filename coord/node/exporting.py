"""Connects a node's parts to its metrics."""

from __future__ import annotations

from collections.abc import Callable

from coord.common.histogram import Histogram
from coord.node.config import ServerConfig
from coord.node.rpc.server import RpcServer
from coord.node.runtime.state_quota import DiskSpace
from coord.replication.host.replicator import PySyncObjReplicator

# A node without an HTTP port does not import prometheus_client.
lazy from coord.node.metrics.exporter import Exporter
lazy from coord.node.metrics.families import Node
lazy from coord.node.metrics.groups import Naming


def make_exporter(
    config: ServerConfig, server: RpcServer, is_ready: Callable[[], bool]
) -> Exporter:
    """Return the exporter of a node that has started."""
    replicator = server.replicator
    node = Node(server.backend, server.call_counts, replicator.status(), is_ready, Histogram())
    node.connections = server.connections
    if isinstance(replicator, PySyncObjReplicator) and config.data_dir is not None:
        node.wal_syncs = replicator.sync_times
        node.free_disk_bytes = DiskSpace(config.data_dir).free_bytes
    # On a secured cluster, names are subject to access control, which the HTTP port lacks.
    patterns = config.metrics_names or (("*",) if config.tls_dir is None else ())
    return Exporter(node, Naming(patterns, config.metrics_max_names))
