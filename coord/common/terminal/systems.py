"""What the commands do differently on Windows, which runs clients only."""

from __future__ import annotations

import codecs
import io
import json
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
    represent most characters. If PYTHONIOENCODING or a POSIX locale selects such an encoding,
    escape the characters that it lacks."""
    is_chosen = is_posix() or "PYTHONIOENCODING" in os.environ
    for stream in (sys.stdout, sys.stderr):
        if not isinstance(stream, io.TextIOWrapper):
            continue
        if not is_chosen:
            stream.reconfigure(encoding="utf-8", errors=stream.errors)
        elif stream.errors == "strict" and not stream.encoding.lower().startswith("utf"):
            codecs.register_error("coord.escape", _escape_as_json)
            stream.reconfigure(errors="coord.escape")


def _escape_as_json(error: UnicodeError) -> tuple[str, int]:
    """Unlike "backslashreplace", this keeps JSON output valid."""
    assert isinstance(error, UnicodeEncodeError)
    return json.dumps(error.object[error.start : error.end])[1:-1], error.end
