"""The parent process of a user's command, which freezes and kills everything that it starts.

    python -m chaos.testbed.supervisor COMMAND

The command runs in a shell, and all its output goes to standard error. Standard input takes one
order per line: "freeze", which is confirmed on standard output, "resume" or "terminate". When
standard input closes, all processes of the command are killed. That also happens if the harness
dies, so nothing stays behind, even if it is frozen.

On Linux, this process adopts the command's orphans, so that daemons are found too. It exits with
the command's exit code, after killing what the command has left running.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import sys
import threading

from chaos.testbed import process_tree

SHELL = "/bin/sh"
PR_SET_CHILD_SUBREAPER = 36


class Supervisor:
    def __init__(self, command: str) -> None:
        if sys.platform == "linux":
            ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, *map(ctypes.c_ulong, (1, 0, 0, 0)))
        self._is_terminating = False
        self._shell = os.posix_spawn(
            SHELL,
            [SHELL, "-c", command],
            os.environ,
            file_actions=[
                (os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0),
                (os.POSIX_SPAWN_DUP2, 2, 1),
            ],
            setpgroup=0,  # so that `kill 0` in a script spares this process
            setsigdef=[signal.SIGINT, signal.SIGPIPE, signal.SIGXFSZ],
        )

    def take_orders(self) -> None:
        for order in sys.stdin:
            match order.strip():
                case "freeze":
                    process_tree.freeze(os.getpid())
                    with contextlib.suppress(BrokenPipeError):
                        os.write(1, b"\n")
                case "resume":
                    process_tree.resume(os.getpid())
                case "terminate":
                    self._is_terminating = True
                    self._signal_group(signal.SIGTERM)
        process_tree.kill(os.getpid())

    def wait(self) -> int:
        """Return the command's exit code as a shell reports it, once all its processes are gone."""
        pid, status = 0, 0
        while pid != self._shell:
            pid, status = os.wait()
        if not self._is_terminating:  # otherwise, a worker may still drain after its wrapper died
            process_tree.kill(os.getpid())
            self._signal_group(signal.SIGKILL)  # for orphans on systems other than Linux
        with contextlib.suppress(ChildProcessError):
            while True:
                os.wait()
        code = os.waitstatus_to_exitcode(status)
        return code if code >= 0 else 128 - code

    def _signal_group(self, number: signal.Signals) -> None:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self._shell, number)


if __name__ == "__main__":
    supervisor = Supervisor(sys.argv[1])
    threading.Thread(target=supervisor.take_orders, daemon=True).start()
    os._exit(supervisor.wait())  # a normal exit would wait for the thread's lock on stdin
