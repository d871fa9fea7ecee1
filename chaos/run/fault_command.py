"""The operator's command that injects one fault into a deployed cluster and undoes it.

Killing the command could leave the cluster broken, so it gets time to finish. Processes that it
leaves running, such as a restarted node, are not touched.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import random
import signal
import subprocess

from chaos.histories.recorder import Recorder
from chaos.run.application import CommandResult
from chaos.run.faults import Fault
from chaos.run.runner import RunOptions
from chaos.run.schedule import FIRST_QUIET_S
from chaos.testbed.commands import exit_code_of, last_lines
from chaos.testbed.supervisor import SHELL

NAME = "fault-command"
STOP_GRACE_S = 10.0


class FaultCommand:
    """`faults` has one fault for each run of the command, and `result` is that of the last one."""

    def __init__(self, options: RunOptions, recorder: Recorder) -> None:
        self.faults: list[Fault] = []
        self.current: Fault | None = None
        self.result: CommandResult | None = None
        self._options, self._recorder = options, recorder
        self._log = options.out / "logs" / f"{NAME}.log"
        self._process: subprocess.Popen[bytes] | None = None

    async def run(self) -> None:
        """Run the command repeatedly. Return if it fails, or after the last requested fault. If
        this is cancelled, the command keeps running."""
        options, clock = self._options, asyncio.get_running_loop().time
        if not options.fault_command:
            await asyncio.Event().wait()
        self._log.write_bytes(b"")
        rng = random.Random(f"{options.seed}/schedule")
        await asyncio.sleep(rng.uniform(*FIRST_QUIET_S))
        for number in itertools.count(1):
            next_s = clock() + options.every_s
            process = self._start(number)
            exit_code = await exit_code_of(process, float("inf"))
            self._note_end(exit_code)
            if exit_code or number == options.max_faults:
                return
            await asyncio.sleep(
                next_s - clock() if options.every_s else rng.uniform(*options.quiet_s)
            )

    async def wait(self) -> None:
        """Give a running command the time to undo its fault."""
        if self._process is not None:
            exit_code = await exit_code_of(self._process, self._options.drain_s)
            if exit_code is not None:
                self._note_end(exit_code)

    async def stop(self) -> None:
        """End a command that is still running, first with SIGTERM."""
        if self._process is None:
            return
        for number in (signal.SIGTERM, signal.SIGKILL):
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(self._process.pid, number)
            if await exit_code_of(self._process, STOP_GRACE_S) is not None:
                break
        self._note_end(None)

    def _start(self, number: int) -> subprocess.Popen[bytes]:
        variables = {"COORD_ENDPOINTS": self._options.cluster, "CHAOS_FAULT": str(number)}
        with self._log.open("ab") as output:
            self._process = subprocess.Popen(
                [SHELL, "-c", self._options.fault_command],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=os.environ | variables,
                start_new_session=True,  # Ctrl-C must not stop it halfway
            )
        self.current = Fault(NAME, self._recorder.now_ns(), words=f"run {number}")
        self.faults.append(self.current)
        self._recorder.fault("invoke", NAME, self.current.words)
        return self._process

    def _note_end(self, exit_code: int | None) -> None:
        self.faults[-1].end_ns = self._recorder.now_ns()
        self._recorder.fault("ok", NAME, "over")
        self.result = CommandResult(self._options.fault_command, exit_code, last_lines(self._log))
        self._process = self.current = None
