"""Clusters that start concurrently get different ports."""

from __future__ import annotations

import os
import random
import socket
import subprocess
import sys

import pytest

from coord.localcluster import free_base_port, state, web
from coord.localcluster.ports import HOST

OTHER_PROCESS = """
import random
from coord.localcluster.ports import free_base_port

random.SystemRandom = lambda: random.Random(1)
print(free_base_port(3))
"""


def ports_of(base: int) -> set[int]:
    offsets = 0, 100, state.HTTP_PORT_OFFSET, web.PORT_OFFSET
    return {base + offset + node for offset in offsets for node in range(3)}


@pytest.mark.slow
def test_two_processes_that_draw_the_same_port_get_different_ones(monkeypatch):
    monkeypatch.setattr(random, "SystemRandom", lambda: random.Random(1))
    own = free_base_port(3)
    other = int(subprocess.check_output([sys.executable, "-c", OTHER_PROCESS]))
    assert ports_of(own).isdisjoint(ports_of(other))
    socket.create_server((HOST, own)).close()


def test_recent_clusters_share_no_port_and_older_ones_hold_no_descriptor():
    for _ in range(8):
        free_base_port(3)
    descriptors = len(os.listdir("/dev/fd"))
    for _ in range(50):
        ports = [port for _ in range(8) for port in ports_of(free_base_port(3))]
        assert len(set(ports)) == len(ports)
    assert len(os.listdir("/dev/fd")) < descriptors + 50  # other threads may open some
