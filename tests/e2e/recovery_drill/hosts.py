"""The hosts of a secured cluster, each a directory, and an operator who pastes the manual there.

Every command is a process. Those that apply the log have the bugs of
`tests.support.state_machine_bugs`."""

from __future__ import annotations

import asyncio
import shlex
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from coord.node.node import EXIT_FATAL
from tests.support.bash import paste
from tests.support.pages import Shell
from tests.support.ports import free_ports
from tests.support.state_machine_bugs import FAULTY_COORD

_COORD = (sys.executable, "-m", "coord.cli")  # starts faster


class Hosts(Shell):
    """`ids` are the current members. `addresses` has each host's client and peer address."""

    def __init__(self, folder: Path) -> None:
        super().__init__(())
        self.folder = self._directory = folder
        self.ids = ["n1", "n2", "n3"]
        self.addresses = {
            one: [f"127.0.0.1:{port}" for port in free_ports(2)] for one in (*self.ids, "n4")
        }
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    async def on(self, host: str, block: str) -> str:
        """Paste a block in a host's directory, with its ID and addresses for the manual's n2."""
        for shown, address in zip((7400, 7500), self.addresses[host], strict=True):
            block = block.replace(f"10.0.0.2:{shown}", address)
        self._directory = self.folder / host
        script = f"cd {shlex.quote(str(self._directory))}\n" + block.replace(" n2", f" {host}")
        return " ".join((await paste(self, script)).split())

    async def coord(self, *arguments: str) -> None:
        """Run a command and confirm its question. A node keeps running in the background."""
        applies_log = arguments[0] in ("serve", "recover", "backup")
        command = [*(FAULTY_COORD if applies_log else _COORD), *arguments]
        if arguments[0] == "serve":
            self.start(self._directory.name, command)
            return
        done = await asyncio.to_thread(
            subprocess.run,
            command,
            cwd=self._directory,
            input="y\n",
            capture_output=True,
            text=True,
            timeout=180,
        )
        assert not done.returncode, f"coord {shlex.join(arguments)}\n{done.stdout}{done.stderr}"
        print(done.stdout)

    def start(self, host: str, command: Sequence[str]) -> None:
        assert host not in self.processes
        (home := self.folder / host).mkdir(exist_ok=True)
        with self.log(host).open("wb") as log:
            self.processes[host] = subprocess.Popen(command, cwd=home, stdout=log, stderr=log)

    def log(self, host: str) -> Path:
        return self.folder / f"{host}.log"

    def kill(self, *hosts: str) -> None:
        """Send SIGKILL to those that run, so that no leader stores a last piece of its log."""
        killed = [self.processes.pop(one) for one in hosts if one in self.processes]
        for process in killed:
            process.kill()
        for process in killed:
            process.wait()

    def crashed(self) -> list[str]:
        return [one for one, process in self.processes.items() if process.poll() == EXIT_FATAL]
