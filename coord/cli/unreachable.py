"""The error message for a command that reaches no node."""

from __future__ import annotations

lazy from coord.client.transport.errors import UnavailableError


def no_node_text(endpoints: str, error: UnavailableError, advice: str = "") -> str:
    """Return the message, which ends with `advice` unless the cause is known."""
    if error.reason == "DEADLINE":
        text = f"the cluster at {endpoints} did not respond in time: {error}"
    else:
        text = f"no node is available at {endpoints}: {error}"
    if _is_stopped_local_cluster(endpoints):
        advice = "the local cluster is stopped; start it with `coord local up`"
    return f"{text}; {advice}" if advice else text


def _is_stopped_local_cluster(endpoints: str) -> bool:
    # Imported here, because commands that succeed should not pay for it.
    from coord.localcluster.cluster import LocalCluster, default_directory
    from coord.localcluster.errors import LocalClusterError

    given = {one.strip().replace("localhost:", "127.0.0.1:") for one in endpoints.split(",")}
    try:
        cluster = LocalCluster(default_directory())
        return given <= set(cluster.endpoints) and not any(one.pid for one in cluster.status())
    except LocalClusterError, OSError, RuntimeError:  # no such cluster, or no home directory
        return False
