"""Running JavaScript and TypeScript with the packages that scripts/setup-node installs."""

from __future__ import annotations

import asyncio
import functools
import os
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

import pytest

_ROOT = Path(__file__).resolve().parents[2]
NODE_DIR = _ROOT / "tests" / "node"


@functools.cache
def _find_node() -> str | None:
    node = shutil.which("node", path=_ROOT / ".venv/node/bin") or shutil.which("node")
    if node is None or not (NODE_DIR / "node_modules/.package-lock.json").exists():
        return None
    probe = [node, "-e", "process.exit(process.features.typescript ? 0 : 1)"]
    return None if subprocess.run(probe, check=False).returncode else node


def needs_node() -> str:
    """Return the path of Node.js, or skip the calling module or test."""
    reason = "Node.js 22 or its packages are not installed: run scripts/setup-node"
    return _find_node() or pytest.skip(reason, allow_module_level=True)


async def run_node(
    *arguments: str | Path,
    stdin: str = "",
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
) -> str:
    """Run Node.js, which must succeed, and return its standard output."""
    process = await asyncio.create_subprocess_exec(
        needs_node(),
        *arguments,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        cwd=cwd or NODE_DIR,
        env={**os.environ, "DO_NOT_TRACK": "1", "REDOCLY_TELEMETRY": "off", **(env or {})},
    )
    try:
        out, errors = await process.communicate(stdin.encode())
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
    assert process.returncode == 0, (out + errors).decode()
    return out.decode()
