"""A worker's machine: an unprivileged user, the real tools, and a disk that can be wiped."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import signal
import stat
import subprocess
import sys
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

from chaos.testbed.commands import UserCommand
from tests.e2e.real_tools.registry import DOWNLOADS
from tests.support.repositories import ROOT
from tests.support.waiting import eventually

USER_ID = os.getuid() or 65534
_KEEPER_IS_READY = "leases are renewed by a separate process"
_TOOLS = [str(ROOT / ".venv" / one) for one in ("tools/bin", "node/bin", "bin")]
_PATH = os.pathsep.join([*_TOOLS, f"{sys.base_prefix}/bin", *os.get_exec_path()])


def missing_requirement() -> str | None:
    if not (DOWNLOADS / "complete").exists():
        return "the projects have not been downloaded: run scripts/setup-real-tools"
    for name in ("curl", "git", "npm", "timeout", "uv"):
        if not shutil.which(name, path=_PATH):
            return f"{name} is not installed: see .ci/run"
    version = subprocess.check_output(["git", "--version"], env={"PATH": _PATH}, text=True)
    if [*map(int, re.findall(r"\d+", version))] < [2, 54]:
        return "git 2.54 or newer is not installed: see install_git in .ci/run"
    return None


def set_owner(folder: Path, user_id: int) -> None:
    subprocess.run(["chown", "-R", str(user_id), folder], check=True)


def _drop_privileges() -> list[str]:
    if os.getuid():
        return []
    command = ["setpriv", f"--reuid={USER_ID}", f"--regid={USER_ID}", "--clear-groups"]
    python = Path(sys.base_prefix)  # may be a link, as with pyenv
    parents = [*DOWNLOADS.parents, *python.parents, *python.resolve().parents]
    if all(one.stat().st_mode & stat.S_IXOTH for one in parents):
        return command
    # The clone or Python is in a private directory, such as root's home. The user can still
    # read it, also in access(2), but cannot write more than any other user.
    keep = [f"--{kind}-caps=+dac_read_search" for kind in ("inh", "ambient")]
    return [*command, *keep, "--securebits=+no_setuid_fixup"]


@asynccontextmanager
async def machine(folder: Path, variables: Mapping[str, str]) -> AsyncIterator[Callable[[], None]]:
    """Start a worker on an empty disk, and yield a function that sends it SIGKILL. Afterwards,
    kill all other processes, and wipe the workspaces, the home directory and the tools' caches."""
    (disk := folder / "disk").mkdir()
    set_owner(disk, USER_ID)
    environment = {
        "PATH": _PATH,
        "HOME": str(disk),
        "TMPDIR": str(disk),
        "COORD_RELEASE_KEY": "a key for tests only",  # the home directory is lost with the disk
        "GIT_CONFIG_NOSYSTEM": "1",
        "PYDANTIC_DISABLE_PLUGINS": "__all__",
        "PYTHONPATH": str(ROOT),
        "PYTHONPYCACHEPREFIX": str(folder.parent / "bytecode"),
        **variables,
    }
    for role in ("AUTHOR", "COMMITTER"):
        identity = {"NAME": "Coder", "EMAIL": "coder@example.org", "DATE": "1710000000 +0000"}
        environment |= {f"GIT_{role}_{name}": value for name, value in identity.items()}
    worker = [sys.executable, "-m", "agentnode", "run", "tests.e2e.real_tools.coder"]
    words = ["env", "-i", *(f"{k}={v}" for k, v in environment.items()), *_drop_privileges()]
    # The shell outlives the worker, so that the worker's lease keeper can report the crash.
    start = shlex.join([*words, *worker])
    line = f"cd {shlex.quote(str(disk))}; {start} & echo $! > pid; sleep 3600"
    (log := folder / "worker.log").write_text("")
    processes = UserCommand(line, log, os.environ)
    try:
        await eventually(lambda: _KEEPER_IS_READY in log.read_text(), 120, "the worker's start")
        yield lambda: os.kill(int((disk / "pid").read_text()), signal.SIGKILL)
    finally:
        await processes.kill()
        shutil.rmtree(disk)
