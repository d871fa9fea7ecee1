"""Detection of a Python debugger that is waiting for its user."""

from __future__ import annotations

import sys
import threading
from types import FrameType
from typing import Final

# The functions in which a stopped thread waits, by module. pdb, ipdb and pudb build on bdb, and the
# debuggers of VS Code, PyCharm and JupyterLab on pydevd.
_WAITS: Final = {
    "interaction": ("pdb", "pudb.debugger"),
    "do_wait_suspend": ("pydevd", "__main__"),
}
_MODULES: Final = ("bdb", "_pydevd_bundle")


def is_at_breakpoint() -> bool:
    """Return whether a debugger has stopped any thread. Being attached is not enough."""
    if not any(name in sys.modules for name in _MODULES):
        return False
    return any(map(_is_stopped, sys._current_frames().values()))


def _is_stopped(frame: FrameType | None) -> bool:
    while frame is not None:
        modules = _WAITS.get(frame.f_code.co_name)
        if modules is not None and frame.f_globals.get("__name__") in modules:
            return True
        frame = frame.f_back
    return False


class UntracedThread(threading.Thread):
    """A thread that keeps running when pydevd stops all the others."""

    pydev_do_not_trace = True
    is_pydev_daemon_thread = True
