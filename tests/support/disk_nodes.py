"""Real nodes with data directories in the test's process, each with a configuration file."""

from __future__ import annotations

import asyncio
import json
import shutil
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Self

from coord.client import Client
from coord.node.config import ServerConfig, load_config
from coord.node.node import Node
from coord.storage.wal.bootstrap import permit_founding
from tests.support.ports import free_port
from tests.support.waiting import eventually

SETTINGS = {
    "bootstrap_wait_ms": 0,
    "shutdown_grace_ms": 0,
    "election_timeout_ms": 200,
    "transfer_timeout_ms": 200,
}


class DiskNodes:
    """The machines of a cluster. `nodes` holds those that run. Use it with `async with`."""

    def __init__(self, folder: Path, count: int = 1, **settings: Any) -> None:
        self.folder = folder
        self.ids = tuple(f"n{number + 1}" for number in range(count))
        self.addresses = {
            one: (f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}") for one in self.ids
        }
        self.nodes: dict[str, Node] = {}
        self._settings = SETTINGS | settings
        for node_id in self.ids:
            self.configure(node_id, self.ids)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()

    def configure(self, node_id: str, members: Iterable[str]) -> None:
        """Write the configuration file of a node."""
        listed = [f"{one}={','.join(self.addresses[one])}" for one in members]
        values = {"node_id": node_id, "members": listed, **self._settings}
        self.file(node_id).parent.mkdir(parents=True, exist_ok=True)
        self.file(node_id).write_text(
            "".join(f"{name} = {json.dumps(value)}\n" for name, value in values.items())
        )

    def file(self, node_id: str = "n1") -> Path:
        return self.folder / node_id / "coord.toml"

    def data(self, node_id: str = "n1") -> Path:
        return self.folder / node_id / "data"

    def config(self, node_id: str = "n1") -> ServerConfig:
        return load_config(config_file=self.file(node_id))

    def endpoints(self, *node_ids: str) -> list[str]:
        return [self.addresses[one][1] for one in node_ids or self.ids]

    def client(self, *node_ids: str, **options: Any) -> Client:
        return Client(self.endpoints(*node_ids), **options)

    def lose_disk(self, node_id: str) -> None:
        shutil.rmtree(self.data(node_id), ignore_errors=True)

    def bootstrap_if_empty(self, node_id: str) -> None:
        """Permit a node to found a cluster, unless its data directory has files."""
        data_dir = self.config(node_id).data_dir
        if not any(data_dir.glob("*")):
            permit_founding(data_dir)

    async def start(self, *node_ids: str) -> None:
        """Start nodes. If no node has a data directory in use, the first one founds a cluster."""
        for node_id in node_ids or self.ids:
            if not any((self.data(one) / "IDENTITY").exists() for one in self.ids):
                self.bootstrap_if_empty(node_id)
            node = Node(self.config(node_id))
            await node.start()
            self.nodes[node_id] = node

    async def stop(self, *node_ids: str) -> None:
        stopping = [self.nodes.pop(one) for one in node_ids or list(self.nodes)]
        await asyncio.gather(*(node.stop() for node in stopping))

    async def serving(self, *node_ids: str) -> None:
        """Start nodes, and wait until they follow a leader and have its feature level."""
        await self.start(*node_ids)
        servers = [self.nodes[one].server for one in node_ids or self.ids]
        await eventually(
            lambda: all(one.leadership.leader_id and one.levels.level for one in servers)
        )


def files_in(folder: Path) -> dict[str, bytes]:
    """Return the content of every file, to show that nothing has changed."""
    found = (path for path in folder.rglob("*") if path.is_file())
    return {str(path.relative_to(folder)): path.read_bytes() for path in found}
