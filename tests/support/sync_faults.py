"""A node whose syncs a test can disable, or that dies at a chosen file operation.

    python -m tests.support.sync_faults CONFIG

Two files next to CONFIG control it. While `skip-syncs` exists, syncs do nothing. `die-at` has a
pattern such as `sync */values/*`, and the node kills itself before the first matching operation.
"""

import os
import signal
import sys
from fnmatch import fnmatch
from pathlib import Path

from coord.node.config import load_config
from coord.node.serve import run


def intercept(folder: Path, function: str, operation: str) -> None:
    real, pattern = getattr(os, function), folder / "die-at"

    def call(target, *args, **kwargs):
        path = Path(f"/proc/self/fd/{target}").readlink() if operation == "sync" else target
        if pattern.exists() and fnmatch(f"{operation} {path}", pattern.read_text()):
            pattern.unlink()
            os.kill(os.getpid(), signal.SIGKILL)
        if operation != "sync" or not (folder / "skip-syncs").exists():
            real(target, *args, **kwargs)

    setattr(os, function, call)


if __name__ == "__main__":
    config = Path(sys.argv[1])
    for function in ("fsync", "fdatasync"):
        intercept(config.parent, function, "sync")
    for function in ("remove", "unlink"):
        intercept(config.parent, function, "remove")
    sys.exit(run(load_config(config_file=config)))
