"""Rolling restarts in which each node returns at a new IP address, as a pod does.

`python -m tests.support.moving_pods FOLDER OLD_ADDRESS` must run as root in network, mount and PID
namespaces of its own. Each node has its own DNS cache, and the clients share another, which is as
late as it can be: it learns a node's address just before the last node that it knows stops.
OLD_ADDRESS is one of `OLD_ADDRESSES`. It prints each client's longest pause, as JSON."""

from __future__ import annotations

import asyncio
import itertools
import json
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

import grpc.aio
import httpx

from coord.client import Client
from coord.pb import cluster_pb2
from coord.storage.wal.bootstrap import permit_founding
from tests.support.typescript import NODE, SDK

OLD_ADDRESSES = ("black-hole", "no-route", "no-record")
NODES = ("n1", "n2", "n3")
CACHES = {name: f"127.0.53.{number}" for number, name in enumerate((*NODES, "clients"), 1)}
ENDPOINTS = [f"{name}.coord.test:7400" for name in NODES]
LAG_S = 3  # between the last cache's update and the next restart
_SUBNET = "192.0.2"
# Packets to unassigned addresses leave through an interface whose other end ignores them.
_BLACK_HOLE = f"""
ip link add void type veth peer name sink
ip link set sink up
ip link set void arp off up
ip route add {_SUBNET}.0/24 dev void
"""
_TYPESCRIPT = f"""
import {{ Client }} from "{SDK}/dist/index.js";
const client = new Client({{ endpoints: {json.dumps(ENDPOINTS)} }});
for (;;) {{
  await client.put("typescript", "v");
  console.log();
  await new Promise((resolve) => setTimeout(resolve, 50));
}}
"""


def _shell(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True)


class Cache(asyncio.DatagramProtocol):
    """A DNS server for the A records in `known`, by the first label of the name."""

    def __init__(self) -> None:
        self.known: dict[str, str] = {}

    def connection_made(self, transport) -> None:
        self._transport = transport

    def datagram_received(self, query: bytes, sender) -> None:
        end = query.index(0, 12) + 5  # of the question: its name, type and class
        address = self.known.get(query[13 : 13 + query[12]].decode().lower())
        record = b""
        if address and query[end - 4 : end - 2] == b"\0\1":
            record = struct.pack("!HHHIH", 0xC00C, 1, 1, 30, 4) + socket.inet_aton(address)
        header = struct.pack("!5H", 0x8180 if address else 0x8183, 1, bool(record), 0, 0)
        self._transport.sendto(query[:2] + header + query[12:end] + record, sender)


class Pods:
    def __init__(self, folder: Path, old_address: str) -> None:
        self._folder, self._old_address = folder, old_address
        permit_founding(folder / NODES[0])
        self._numbers = itertools.count(1)
        self._processes: dict[str, asyncio.subprocess.Process] = {}
        self.caches = {name: Cache() for name in CACHES}
        self.addresses: dict[str, str] = {}
        self.http = httpx.AsyncClient(trust_env=False, timeout=60)

    async def set_up(self) -> None:
        _shell("ip link set lo up" + _BLACK_HOLE * (self._old_address != "no-route"))
        for name, address in CACHES.items():
            (self._folder / f"{name}.conf").write_text(f"nameserver {address}\n")
            await asyncio.get_running_loop().create_datagram_endpoint(
                lambda name=name: self.caches[name], (address, 53)
            )
        _shell(f"mount --bind {self._folder}/clients.conf /etc/resolv.conf")
        for name in NODES:
            await self._start(name)
            self.publish(name, *CACHES)
        for name in NODES:
            await self.until_ready(f"{self.addresses[name]}:7600")
        await self.check_status()

    def publish(self, name: str, *caches: str) -> None:
        for cache in caches:
            self.caches[cache].known[name] = self.addresses[name]

    async def move(self, name: str) -> None:
        """Restart a node at a new address, which the clients do not learn."""
        self._processes[name].terminate()
        assert await self._processes[name].wait() == 0
        _shell(f"ip address del {self.addresses[name]}/32 dev lo")
        if self._old_address == "no-record":
            for cache in self.caches.values():
                del cache.known[name]
        await self._start(name)
        early, late = (other for other in NODES if other != name)
        self.publish(name, name, early)
        asyncio.get_running_loop().call_later(5, self.publish, name, late)
        await self.until_ready(f"{self.addresses[name]}:7600")
        assert self.caches[late].known.get(name) == self.addresses[name], "ready too early"
        await self.check_status()

    async def check_status(self) -> None:
        """Every node must report all others as reachable, on the first request."""
        for name, address in self.addresses.items():
            async with grpc.aio.insecure_channel(f"{address}:7400") as channel:
                raw = await channel.unary_unary("/coord.v1.Cluster/Status")(b"", timeout=10)
            members = cluster_pb2.StatusResponse.FromString(raw).members
            assert [one.id for one in members if not one.reachable] == [], f"says {name}"

    async def until_ready(self, address: str) -> None:
        async with asyncio.timeout(90):
            while True:
                with suppress(httpx.TransportError):
                    if (await self.http.get(f"http://{address}/readyz")).is_success:
                        return
                await asyncio.sleep(0.1)

    async def _start(self, name: str) -> None:
        address = self.addresses[name] = f"{_SUBNET}.{next(self._numbers)}"
        _shell(f"ip address add {address}/32 dev lo")
        ports = {"listen": 7400, "peer_listen": 7500, "http_listen": 7600}
        options = [
            *(f"--member={n}={n}.coord.test:7500,{n}.coord.test:7400" for n in NODES),
            *(f"--set={setting}={address}:{port}" for setting, port in ports.items()),
            "--insecure",
            *("--cluster-id=pods", f"--node-id={name}", f"--data-dir={self._folder / name}"),
        ]
        own_cache = f'mount --bind {self._folder}/{name}.conf /etc/resolv.conf; exec "$@"'
        self._processes[name] = await self.spawn(
            name, "serve", *options, prefix=("unshare", "--mount", "sh", "-ec", own_cache, "sh")
        )

    async def spawn(self, log: str, *arguments: str, prefix=()) -> asyncio.subprocess.Process:
        with (self._folder / f"{log}.log").open("ab") as output:
            return await asyncio.create_subprocess_exec(
                *prefix, sys.executable, "-m", "coord.cli", *arguments, stdout=output, stderr=output
            )


async def _serve_tasks() -> None:
    async with Client(ENDPOINTS) as client, client.tasks.work(["q"]) as work:
        async for task in work:
            await work.complete(task, b"done")


async def _roll(pods: Pods) -> None:
    for name in (*NODES, *NODES):
        known = pods.caches["clients"].known
        if not any(known.get(other) == pods.addresses[other] for other in NODES if other != name):
            pods.publish(NODES[(NODES.index(name) + 1) % 3], "clients")
        await asyncio.sleep(LAG_S)
        await pods.move(name)


async def main(folder: Path, old_address: str) -> None:
    pods = Pods(folder, old_address)
    await pods.set_up()
    await pods.spawn("web", "web", "--listen=127.0.0.1:7700", "--endpoints", ",".join(ENDPOINTS))
    await pods.until_ready("127.0.0.1:7700")
    node = await asyncio.create_subprocess_exec(
        NODE, "--input-type=module", "-e", _TYPESCRIPT, stdout=subprocess.PIPE
    )
    await node.stdout.readline()
    pauses_s: dict[str, float] = {}
    is_rolling = True

    async def repeat(name: str, write: Callable[[], Awaitable[object]], rest_s: float) -> None:
        while is_rolling:
            began_s = time.monotonic()
            await write()
            pauses_s[name] = max(pauses_s.get(name, 0), round(time.monotonic() - began_s, 2))
            await asyncio.sleep(rest_s)

    async def run_a_task() -> None:
        await submitter.tasks.result((await submitter.tasks.submit("q")).task_id, 60_000)

    async def connect_and_write() -> None:
        async with Client(ENDPOINTS) as new:
            await new.kv.put("new", "v")

    async def write_over_http() -> None:
        url = "http://127.0.0.1:7700/coord.v1.Tasks/Submit"
        (await pods.http.post(url, json={"tasks": [{"queue": "web"}]})).raise_for_status()

    async with (
        Client(ENDPOINTS) as busy,
        Client(ENDPOINTS) as quiet,
        Client(ENDPOINTS) as submitter,
        asyncio.TaskGroup() as group,
    ):
        worker = group.create_task(_serve_tasks())
        loads = [
            group.create_task(repeat(*load))
            for load in (
                ("busy client", lambda: busy.kv.put("busy", "v"), 0.05),
                ("quiet client", lambda: quiet.kv.put("quiet", "v"), 7),
                ("new client", connect_and_write, 0.5),
                ("worker", run_a_task, 0.05),
                ("dashboard", write_over_http, 0.05),
                ("TypeScript", lambda: node.stdout.readexactly(1), 0),
            )
        ]
        await _roll(pods)
        is_rolling = False
        await asyncio.wait(loads)
        worker.cancel()
    sys.stdout.write(json.dumps(pauses_s))


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1]), sys.argv[2]))
