"""The soft limit on open files. Servers and workers raise their own, and the commands that they
start get the original one: a program that uses `select` cannot handle a higher descriptor."""

from __future__ import annotations

import contextlib
import os
from typing import Final

# macOS reports no hard limit, but may refuse more than its OPEN_MAX, which is the second number.
_WANTED_FILES: Final = (65_536, 10_240)
_VARIABLE: Final = "COORD_ORIGINAL_FILE_LIMIT"
_originals: Final[dict[int, int]] = {}  # by the limit that replaced them


def allow_many_files() -> None:
    """Raise the limit of this process, as far as the system allows it."""
    import resource  # Windows has no such module

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    for files in _WANTED_FILES:
        wanted = files if hard == resource.RLIM_INFINITY else min(hard, files)
        if soft == resource.RLIM_INFINITY or soft >= wanted:
            return
        with contextlib.suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
            _originals[wanted] = soft
            return


def original_file_limit() -> int | None:
    """Return the limit from before it was raised. Return None if it was not, or if the application
    has set another since."""
    if not _originals:
        return None
    import resource

    return _originals.get(resource.getrlimit(resource.RLIMIT_NOFILE)[0])


def restore_file_limit() -> None:
    """Undo `allow_many_files`, before this process replaces its program."""
    import resource

    if (soft := original_file_limit()) is not None:
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def file_limit_variables() -> dict[str, str]:
    """Return the environment variables for a child that calls `inherit_file_limit`."""
    return {_VARIABLE: str(original_file_limit() or "")}


def inherit_file_limit() -> None:
    """Keep the raised limit of the parent, and learn its original one."""
    import resource

    if original := os.environ.pop(_VARIABLE, ""):
        _originals[resource.getrlimit(resource.RLIMIT_NOFILE)[0]] = int(original)
