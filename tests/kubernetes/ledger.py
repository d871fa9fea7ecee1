"""The record of what writers and workers did, kept outside coord. To serve it: ledger.py FILE"""

from __future__ import annotations

import json
import socketserver
import sys
from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

MAX_PAUSE_S = 2.0


class Entry(NamedTuple):
    """`kind` is key or task for an acknowledged write, and otherwise effect, finished or error."""

    time_s: float
    kind: str
    name: str


@dataclass
class Ledger:
    entries: list[Entry]

    @classmethod
    def read(cls, path: Path) -> Ledger:
        return cls([Entry(*json.loads(line)) for line in path.read_text().split("\n")[:-1]])

    def names(self, kind: str) -> list[str]:
        return [one.name for one in self.entries if one.kind == kind]

    def writes_of(self, writer: str) -> list[float]:
        acknowledged = (one for one in self.entries if one.kind in ("key", "task"))
        return [one.time_s for one in acknowledged if one.name.startswith(f"{writer}/")]

    def longest_pause_s(self, writer: str, since_s: float) -> float:
        pairs = pairwise(self.writes_of(writer))
        return max(later - earlier for earlier, later in pairs if later > since_s)

    def unfinished(self) -> set[str]:
        return set(self.names("task")) - set(self.names("finished"))

    def faults(self, stored_keys: Collection[str]) -> list[str]:
        """Judge a run whose writers have stopped, and whose workers have had time to finish."""
        effects = Counter(self.names("effect"))
        return [
            *(f"lost key {one}" for one in set(self.names("key")) - set(stored_keys)),
            *(f"lost task {one}" for one in self.unfinished()),
            *(f"repeated effect {one}" for one, count in effects.items() if count > 1),
            *(f"failed call {one}" for one in self.names("error")),
        ]


class _Handler(socketserver.StreamRequestHandler):
    timeout = 5

    def handle(self) -> None:
        with Path(sys.argv[1]).open("ab") as file:
            file.write(self.rfile.readline())
        self.wfile.write(b"ok")


class _Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    request_queue_size = 128


if __name__ == "__main__":
    _Server(("10.244.0.1", 9000), _Handler).serve_forever()
