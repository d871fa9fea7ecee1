"""A node for the tests of the TypeScript SDK, and its worker as a process."""

from __future__ import annotations

import json
import os
import subprocess
import uuid
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from coord.client import Client
from tests.support.lone_node import lone_node
from tests.support.typescript import NODE, SDK


class Workers:
    """Starts clients/typescript/test/worker.mjs on a queue of its own."""

    def __init__(self, directory: Path) -> None:
        self.queue = f"q{uuid.uuid4().hex}"
        self.processes: list[subprocess.Popen[bytes]] = []
        self._ledger = directory / "ledger"
        self._ledger.touch()

    def start(
        self, endpoints: str, env: dict[str, str] | None = None, **options: object
    ) -> subprocess.Popen[bytes]:
        settings = json.dumps({"queue": self.queue, "ledger": str(self._ledger), **options})
        environment = {**os.environ, "COORD_ENDPOINTS": endpoints, **(env or {})}
        command = [NODE, str(SDK / "test" / "worker.mjs"), settings]
        self.processes.append(subprocess.Popen(command, env=environment))
        return self.processes[-1]

    def ledger(self) -> list[str]:
        """Return what the handlers have done."""
        return self._ledger.read_text().splitlines()

    def open(self, gate: str) -> None:
        """Let the handlers that wait for a gate continue."""
        self._ledger.with_suffix(f".{gate}").touch()


@pytest.fixture(scope="session")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with lone_node(tmp_path_factory.mktemp("node")) as node:
        yield node.address


@pytest.fixture
async def client(address: str) -> AsyncIterator[Client]:
    async with Client(address) as client:
        yield client


@pytest.fixture
def workers(tmp_path: Path) -> Iterator[Workers]:
    workers = Workers(tmp_path)
    yield workers
    for process in workers.processes:
        process.kill()
        process.wait()
