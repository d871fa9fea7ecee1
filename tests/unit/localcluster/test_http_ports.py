"""The HTTP ports of a local cluster's nodes."""

from __future__ import annotations

import socket
from pathlib import Path

from coord.localcluster import state
from tests.support.ports import free_port


def test_a_taken_port_gives_a_free_one_that_is_kept(tmp_path: Path) -> None:
    usual = free_port()
    cluster = state.ClusterState("c", state.make_layout(1, usual - 200, 100), metrics=True)
    (node,) = cluster.nodes
    with socket.create_server(("127.0.0.1", usual)):
        other = cluster.assign_http_port(node)
        assert other != f"127.0.0.1:{usual}"
        state.save(tmp_path / "cluster.json", cluster)
        assert state.load(tmp_path / "cluster.json") == cluster
        assert cluster.assign_http_port(node) == other
        assert cluster.metrics_urls == {"n1": f"http://{other}/metrics"}
    assert cluster.assign_http_port(node) == f"127.0.0.1:{usual}"


def test_the_port_is_valid_and_not_one_of_the_clusters_own() -> None:
    for base, peer_offset in ((free_port() - 200, 200), (65_400, 100)):
        cluster = state.ClusterState("c", state.make_layout(1, base, peer_offset))
        cluster.assign_http_port(cluster.nodes[0])
        assert cluster.http_ports["n1"] not in {base + 200, 0}
