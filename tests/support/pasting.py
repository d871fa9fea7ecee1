"""Runs the commands of a page in a real shell, as a reader would."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path


def paste(script: str, folder: Path) -> str:
    """Run a script in bash, and return its output."""
    environment = {
        **os.environ,
        "COORD_ENDPOINTS": "",
        "COORD_DIR": str(folder / ".coord"),
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "PYTHONUNBUFFERED": "1",
    }
    command = ["bash", "-c", f"set -eo pipefail\ntrap 'kill $(jobs -p) || true' EXIT\n{script}"]
    return subprocess.check_output(command, cwd=folder, env=environment, text=True, timeout=200)


def until_logged(text: str) -> str:
    return f"until grep -qs '{text}' log; do kill -0 $!; sleep 0.02; done\n"
