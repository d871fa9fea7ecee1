"""A record of events that does not depend on the cluster. It exists only under `chaos run`, which
gives all processes a shared directory."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import NamedTuple


class Entry(NamedTuple):
    event: str
    order: int
    text: str = ""


def write(event: str, order: int, text: str = "") -> None:
    if "CHAOS_DIR" in os.environ:
        with _path().open("a", encoding="utf-8") as file:  # one write, so lines do not interleave
            file.write(json.dumps([event, order, text]) + "\n")


def read() -> list[Entry]:
    lines = _path().read_text(encoding="utf-8").splitlines() if _path().exists() else []
    return [Entry(*json.loads(line)) for line in lines]


def _path() -> Path:
    return Path(os.environ["CHAOS_DIR"], "ledger.jsonl")
