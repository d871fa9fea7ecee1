"""The guide in docs/operations/security.md works when it is pasted into a shell, from its first
line on.

Each machine is a directory with a loopback address of its own. `ssh` and `scp` are stand-ins that
go there."""

from __future__ import annotations

import asyncio
import os
import random
import re
import signal
import sys
from contextlib import suppress
from pathlib import Path

import pytest

PAGE = Path(__file__).resolve().parents[2] / "docs" / "operations" / "security.md"
SSH = """#!/bin/bash
host=$1; shift
mkdir -p "$MACHINES/$host" && cd "$MACHINES/$host"
for name in ${!COORD_*}; do unset "$name"; done
exec bash -c "$*" </dev/null
"""
SCP = """#!/bin/bash
[ "$1" = -rp ] || exit 9
host=${3%%:*}
mkdir -p "$MACHINES/$host"
exec cp -rp "$2" "$MACHINES/$host/${3#*:}"
"""

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(sys.platform != "linux", reason="needs all addresses of 127.0.0.0/8"),
]


def snippets(network: str) -> str:
    """All commands of the guide, with the addresses of these machines."""
    blocks = re.findall(r"^```bash\n(.*?)^```$", PAGE.read_text("utf-8"), re.M | re.S)
    commands = "\n".join(blocks).replace("10.0.0.", network)
    # On one machine, a new node cannot see which of the addresses it should take.
    joins = "--data-dir coord-n4"
    assert commands.count(joins) == 1
    return commands.replace(joins, f"{joins} --listen {network}4:7400")


def machine_in(folder: Path) -> dict[str, str]:
    """Return the environment of a shell that reaches the machines."""
    tools = folder / "bin"
    tools.mkdir()
    for name, text in (("ssh", SSH), ("scp", SCP)):
        (tools / name).write_text(text, encoding="utf-8")
        (tools / name).chmod(0o755)
    environment = {name: value for name, value in os.environ.items() if "COORD_" not in name}
    path = os.pathsep.join((str(tools), str(Path(sys.executable).parent), os.environ["PATH"]))
    return environment | {"PATH": path, "MACHINES": str(folder / "machines")}


async def said_by(script: str, folder: Path) -> str:
    """Run a script, and end everything that it has started."""
    (folder / "home").mkdir()
    process = await asyncio.create_subprocess_exec(
        *("bash", "-c", script),
        cwd=folder / "home",
        env=machine_in(folder),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        start_new_session=True,
    )
    try:
        out, _ = await asyncio.wait_for(process.communicate(), 180)
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
    assert process.returncode == 0, out.decode()
    return out.decode()


@pytest.mark.slow
async def test_the_guide_works_when_pasted(tmp_path: Path) -> None:
    network = f"127.{random.randrange(1, 255)}.{random.randrange(255)}."
    said = await said_by(f"set -e\n{snippets(network)}", tmp_path)
    assert "error:" not in said
    assert "user      admin" in said
    assert "you are ann until" in said
    assert '"payload": "ready"' in said
    assert f"n4    {network}4:7400" in said
