"""Scrapes of `/metrics`, and a node in this process that serves it."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

from prometheus_client.parser import text_string_to_metric_families

from coord.client import Client
from coord.core.base.levels import HIGHEST_LEVEL
from coord.node.config import load_config
from coord.node.node import Node
from tests.support.ports import free_port, free_ports
from tests.support.probes import probe
from tests.support.waiting import eventually


class Scrape:
    """The parsed text of one scrape."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.samples = [
            sample for family in text_string_to_metric_families(text) for sample in family.samples
        ]

    def values(self, name: str, **labels: str) -> list[float]:
        """Return the values of all series with this name and at least these labels."""
        wanted = labels.items()
        return [s.value for s in self.samples if s.name == name and wanted <= s.labels.items()]

    def __call__(self, name: str, **labels: str) -> float:
        """Return the value of the only such series."""
        (value,) = self.values(name, **labels)
        return value

    def by(self, name: str, label: str) -> dict[str, float]:
        return {one.labels[label]: one.value for one in self.samples if one.name == name}


async def scrape(port: int) -> Scrape:
    status, text = await probe(port, "/metrics")
    assert status == 200, text
    return Scrape(text + "\n")


@dataclass(frozen=True, slots=True)
class Exporting:
    node: Node
    client: Client
    port: int

    async def scrape(self) -> Scrape:
        return await scrape(self.port)


@asynccontextmanager
async def exporting_node(**settings: Any) -> AsyncIterator[Exporting]:
    """Run a node in memory with an HTTP port."""
    port, (listen, peer) = free_port(), (f"127.0.0.1:{one}" for one in free_ports(2))
    own = {"http_listen": f"127.0.0.1:{port}", "listen": listen, "peer_listen": peer}
    node = Node(load_config({"in_memory": True, "shutdown_grace_ms": 0, **own, **settings}))
    await node.start()
    try:
        await eventually(lambda: node.server.backend.state.level == HIGHEST_LEVEL)
        async with Client(listen) as client:
            yield Exporting(node, client, port)
    finally:
        await node.stop()
