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
def find_node() -> str:
    """Return the path of Node.js 26 or newer, or an empty string."""
    node = shutil.which("node", path=_ROOT / ".venv/node/bin") or shutil.which("node")
    if node is None:
        return ""
    version = subprocess.check_output([node, "--version"], text=True)
    return node if int(version[1:].partition(".")[0]) >= 26 else ""


def needs_node() -> str:
    """Return the path of Node.js, or skip the calling module or test."""
    if not (NODE_DIR / "node_modules/.package-lock.json").exists() or not find_node():
        reason = "Node.js 26 or its packages are not installed: run scripts/setup-node"
        pytest.skip(reason, allow_module_level=True)
    return find_node()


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
