"""A cluster of real node processes on this machine, in the background.

`coord local`, the demo, the integration tests and the chaos harness use it. The directory of a
cluster holds everything that is known about it, so any later process can take it over."""

from __future__ import annotations

from coord.localcluster.cluster import LocalCluster, NodeStatus
from coord.localcluster.errors import LocalClusterError
from coord.localcluster.ports import free_base_port

__all__ = ["LocalCluster", "LocalClusterError", "NodeStatus", "free_base_port"]
