"""The TypeScript SDK in the checkout, and the Node.js that runs it."""

from __future__ import annotations

import fcntl
import subprocess
from pathlib import Path

import pytest

from tests.support.nodejs import find_node

_ROOT = Path(__file__).resolve().parents[2]
SDK = _ROOT / "clients" / "typescript"
TSC = SDK / "node_modules" / "typescript" / "bin" / "tsc"


def _build_if_stale() -> None:
    with (SDK / "package.json").open() as lock:  # pytest's workers get here concurrently
        fcntl.flock(lock, fcntl.LOCK_EX)
        built = SDK / "dist" / "index.js"
        newest = max(source.stat().st_mtime for source in (SDK / "src").rglob("*.ts"))
        if not built.exists() or built.stat().st_mtime < newest:
            subprocess.run([NODE, TSC, "-p", SDK / "tsconfig.build.json"], check=True)


NODE = find_node() if TSC.exists() else ""
needs_typescript = pytest.mark.skipif(
    not NODE,
    reason="Node.js 26 or the TypeScript SDK's packages are missing: run scripts/setup-node",
)
if NODE:
    _build_if_stale()
