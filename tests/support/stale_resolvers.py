"""Three node processes, each with a resolver of its own, and a restart at a new IP address."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
from pathlib import Path

from coord.client import Client
from coord.storage.wal.bootstrap import permit_founding
from tests.support.old_build import NEW
from tests.support.ports import free_ports
from tests.support.probes import probe, until_probe

_NODES = ("n1", "n2", "n3")
_OLD_IP, _NEW_IP = "127.0.0.1", "127.0.0.2"
_SERVE = """
import json, os, socket, sys
from coord.cli.main import main

def getaddrinfo(host, *arguments, real=socket.getaddrinfo, **options):
    with open(os.environ["TEST_HOSTS"]) as hosts:
        return real(json.load(hosts).get(host, host), *arguments, **options)

socket.getaddrinfo = getaddrinfo
sys.exit(main())
"""


class _Cluster:
    def __init__(self, folder: Path) -> None:
        self._folder = folder
        ports = iter(free_ports(9))
        self._peer_port, self.client_port, self.http_port = (
            {name: next(ports) for name in _NODES} for _ in range(3)
        )
        self._hosts: dict[str, dict[str, str]] = {name: {} for name in _NODES}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        permit_founding(self._folder / _NODES[0])

    def publish(self, name: str, ip_address: str, *resolvers: str) -> None:
        for resolver in resolvers:
            self._hosts[resolver][f"{name}.test"] = ip_address
            (draft := self._folder / "draft").write_text(json.dumps(self._hosts[resolver]))
            draft.replace(self._folder / f"{resolver}.hosts")

    def start(self, name: str, ip_address: str) -> None:
        members = (
            f"--member={one}={one}.test:{self._peer_port[one]},127.0.0.1:{self.client_port[one]}"
            for one in _NODES
        )
        command = [
            *(sys.executable, "-c", _SERVE, "serve", "--cluster-id=moving", f"--node-id={name}"),
            *(f"--data-dir={self._folder / name}", *members),
            f"--set=peer_listen={ip_address}:{self._peer_port[name]}",
            f"--set=http_listen=127.0.0.1:{self.http_port[name]}",
            "--set=election_timeout_ms=2000",  # so that a busy machine does not change the leader
        ]
        variables = {**NEW.variables, "TEST_HOSTS": str(self._folder / f"{name}.hosts")}
        self.processes[name] = subprocess.Popen(command, env={**os.environ, **variables})

    async def stop(self, name: str) -> None:
        self.processes[name].terminate()
        assert await asyncio.to_thread(self.processes[name].wait) == 0


async def restart_behind_a_stale_resolver(folder: Path, stale_s: float) -> None:
    """Start a cluster, and restart a follower at a new address. It must not be ready while the
    other follower resolves its old address, and the two must then elect a leader."""
    cluster = _Cluster(folder)
    endpoints = [f"127.0.0.1:{port}" for port in cluster.client_port.values()]
    try:
        for name in _NODES:
            cluster.publish(name, _OLD_IP, *_NODES)
        for name in _NODES:
            cluster.start(name, _OLD_IP)
        for port in cluster.http_port.values():
            await until_probe(port, "/readyz")
        async with Client(endpoints, timeout_ms=60_000) as client:
            leader = (await client.cluster.status()).leader
            moved, stale = (name for name in _NODES if name != leader)
            await cluster.stop(moved)
            cluster.publish(moved, _NEW_IP, leader, moved)
            cluster.start(moved, _NEW_IP)
            await _stays_unready(cluster.http_port[moved], f"a connection from {stale}", stale_s)
            cluster.publish(moved, _NEW_IP, stale)
            await until_probe(cluster.http_port[moved], "/readyz")
            await cluster.stop(leader)
            await client.kv.put("k", "v")
    finally:
        for process in cluster.processes.values():
            process.kill()
            process.wait()


async def _stays_unready(port: int, missing: str, for_s: float) -> None:
    now_s = asyncio.get_running_loop().time
    async with asyncio.timeout(90):
        while (answer := await probe(port, "/readyz")) != (503, f"waiting for {missing}"):
            assert answer[0] != 200, "ready too early"
            await asyncio.sleep(0.05)
    end_s = now_s() + for_s
    while now_s() < end_s:
        await asyncio.sleep(0.25)
        assert (await probe(port, "/readyz"))[0] == 503, "ready too early"
