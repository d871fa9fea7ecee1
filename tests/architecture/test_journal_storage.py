"""Code that read a journal's rows directly would mistake a sealed journal for an empty one."""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DIRECT_ACCESS = re.compile(rb"storage\.(rows|indexes)\b")


def test_only_the_storage_of_journals_knows_their_rows() -> None:
    found = {
        path.relative_to(ROOT).as_posix()
        for package in ("coord", "chaos")
        for path in (ROOT / package).rglob("*.py")
        if DIRECT_ACCESS.search(path.read_bytes())
    }
    assert found == {
        f"coord/core/journal/{name}.py" for name in ("invariants", "rebuilding", "sealing", "state")
    }
