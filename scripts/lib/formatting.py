"""The formatting of generated modules."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from ruff import find_ruff_bin  # type: ignore[import-untyped]

ROOT = Path(__file__).resolve().parents[2]


def formatted(path: Path, text: str) -> str:
    """Return the text of a module with its imports sorted and its lines broken. Exits if the text
    is not valid Python."""
    for step in (["check", "--select", "I,F401", "--fix", "--quiet"], ["format", "--quiet"]):
        done = subprocess.run(
            [find_ruff_bin(), *step, "--stdin-filename", str(path), "-"],
            input=text,
            capture_output=True,
            text=True,
            cwd=ROOT,
            check=False,
        )
        if done.returncode != 0:
            sys.exit(f"cannot format {path.name}: {done.stderr or done.stdout}")
        text = done.stdout
    return text
