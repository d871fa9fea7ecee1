"""What the commands do differently on Windows, which runs clients only."""

from __future__ import annotations

import io
import os
import sys


def is_posix() -> bool:
    """Return whether the system has the process groups, signals and file locks of Linux and
    macOS."""
    return hasattr(os, "killpg")


def needs_posix(command: str) -> str:
    """Return the error message for a command that cannot run on Windows."""
    return f"{command} needs Linux or macOS; on Windows, run it in WSL 2 or in a container"


def write_utf8() -> None:
    """Write UTF-8 on Windows, where redirected output otherwise has a code page that cannot
    represent most characters. PYTHONIOENCODING takes precedence."""
    if is_posix() or "PYTHONIOENCODING" in os.environ:
        return
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(encoding="utf-8", errors=stream.errors)
