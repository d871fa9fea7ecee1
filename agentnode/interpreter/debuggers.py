"""Detection of a Python debugger that is waiting for its user."""

from __future__ import annotations

import sys
import threading
from typing import Final

from agentnode.interpreter.stack import frames_from, module_of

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
    frames = (one for top in sys._current_frames().values() for one in frames_from(top))
    return any(module_of(one) in _WAITS.get(one.f_code.co_name, ()) for one in frames)


class UntracedThread(threading.Thread):
    """A thread that keeps running when pydevd stops all the others."""

    pydev_do_not_trace = True
    is_pydev_daemon_thread = True
