"""The bare loop of `bench/floor`."""

from __future__ import annotations

import sys
from pathlib import Path

from bench.floor.wire import HOST
from bench.harness.workspace import Child, free_ports, listens
from bench.systems.base import System


class FloorSystem(System):
    """A fixed leader and its followers, `nodes` in total."""

    name = "floor"
    operations = frozenset({"cycle", "fill", "put"})

    def __init__(self, nodes: int = 3) -> None:
        self._nodes = nodes
        self._children: list[Child] = []
        self._port = 0

    def check(self) -> None:
        """Do nothing, because it needs no more than this store."""

    def start(self, directory: Path) -> None:
        self._port, *followers = free_ports(self._nodes)
        for port in followers:
            self._run(directory, port)
        self._run(directory, self._port, ",".join(map(str, followers)))

    def _run(self, directory: Path, port: int, *followers: str) -> None:
        """Start a node, and return when it listens."""
        file = directory / f"{port}.journal"
        argv = [sys.executable, "-m", "bench.floor.node", str(file), str(port), *followers]
        child = Child(argv, directory / f"{port}.log")
        self._children.append(child)
        child.wait_until(lambda: listens(port), "waiting for a node of the bare loop to listen")

    def stop(self) -> None:
        for child in self._children:
            child.stop()

    def connect(self) -> dict[str, str]:
        return {"leader": f"{HOST}:{self._port}"}

    def pids(self) -> list[int]:
        return [child.pid for child in self._children if child.running]

    def configuration(self) -> str:
        return (
            f"a bare loop with the same libraries, {self._nodes} nodes with a fixed leader: "
            "fdatasync on a majority before every acknowledgement, and nothing else"
        )
