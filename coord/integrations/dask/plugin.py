"""The part that runs on each Dask worker: it keeps one `agentnode` process alive.

A separate process keeps Dask's computations from delaying lease renewals, and, unlike Dask's
daemonic workers, may use `multiprocessing`."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from distributed import Worker, WorkerPlugin

from agentnode.base.exit_status import REASON_FILE_VARIABLE, how_it_ended
from coord.common.durations import backoff
from coord.integrations.dask.bundle import Bundle
from coord.security.credentials import (
    FILE_VARIABLE,
    NAMESPACE_VARIABLE,
    SECRET_VARIABLES,
    credentials_in,
    save_credentials,
)

WORKER_LABEL: Final = "dask/worker"
# A release's name depends on its folder, and each process has another one.
_NOMINAL_FOLDER: Final = "/coord-dask/app"
_POLL_S: Final = 0.1
_FIRST_PAUSE_S: Final = 1.0
_MAX_PAUSE_S: Final = 30.0

_log = logging.getLogger("distributed.worker")


class Status(NamedTuple):
    """The state of a plugin. `failure` says why its process last exited, if it has."""

    failure: str
    has_ended: bool


class AgentPlugin(WorkerPlugin):
    """`options` are those of `agentnode run`. `credentials` is the text of a credentials file."""

    def __init__(
        self, bundle: Bundle, options: Sequence[str], env: Mapping[str, str], credentials: str
    ) -> None:
        self._bundle = bundle
        self._options = options
        self._env = env
        self._credentials = credentials
        self._process: subprocess.Popen[bytes] | None = None
        self._failure = ""

    def setup(self, worker: Worker) -> None:
        """Start the process in the background, because Dask's worker waits for this method."""
        self._stopping = asyncio.Event()
        self._keeping = asyncio.create_task(self._keep(worker))

    async def teardown(self, worker: Worker) -> None:
        """Drain the process. If Dask's worker is killed first, it stops by itself."""
        self.stop(signal.SIGTERM)
        await self._keeping

    def stop(self, number: signal.Signals) -> None:
        """Signal the process, and do not restart it."""
        self._stopping.set()
        if self._process is not None:
            self._process.send_signal(number)

    def status(self) -> Status:
        """Return the current state."""
        return Status(self._failure, self._keeping.done())

    async def _keep(self, worker: Worker) -> None:
        pause_s = _FIRST_PAUSE_S
        while not self._stopping.is_set():
            started_s = time.monotonic()
            try:
                why = await self._run(worker)
            except (OSError, ValueError) as error:
                why = str(error)
            if self._stopping.is_set():
                return
            self._failure = why
            if time.monotonic() - started_s > 2 * _MAX_PAUSE_S:
                pause_s = _FIRST_PAUSE_S
            _log.error("The coord worker failed, and restarts in %d s: %s", pause_s, why)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(pause_s):
                    await self._stopping.wait()
            pause_s = backoff(pause_s, _MAX_PAUSE_S)

    async def _run(self, worker: Worker) -> str:
        """Run the process once, in a private folder. Return why it has ended."""
        folder = Path(tempfile.mkdtemp(prefix="coord-", dir=worker.local_directory))
        try:
            self._process = await asyncio.to_thread(self._start, worker, folder)
            if self._stopping.is_set():
                self._process.terminate()
            # Outside the main thread, asyncio cannot always watch a child.
            while (code := self._process.poll()) is None:  # noqa: ASYNC110
                await asyncio.sleep(_POLL_S)
            with contextlib.suppress(FileNotFoundError):
                return (folder / "reason").read_text(encoding="utf-8")
            return f"it {how_it_ended(code)}"
        finally:
            await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)

    def _start(self, worker: Worker, folder: Path) -> subprocess.Popen[bytes]:
        (folder / "app").mkdir()
        self._bundle.unpack(str(folder / "app"))
        # Dask's nanny sets a hash seed of its own, which other workers would not share.
        replaced = (*SECRET_VARIABLES, NAMESPACE_VARIABLE, "PYTHONHASHSEED")
        env = {name: value for name, value in os.environ.items() if name not in replaced}
        env |= {**self._env, REASON_FILE_VARIABLE: str(folder / "reason")}
        if self._credentials:
            env[FILE_VARIABLE] = str(folder / "credentials.toml")
            save_credentials(env[FILE_VARIABLE], credentials_in("credentials", self._credentials))
        command = [
            *(sys.executable, "-m", "agentnode", "run", self._bundle.reference),
            f"--parent-pid={os.getpid()}",
            f"--copy-of={_NOMINAL_FOLDER}",
            f"--name=dask-{worker.name}",
            f"--label={WORKER_LABEL}={worker.address}",
            f"--slots={worker.state.nthreads}",
            *(f"--resource={name}={amount}" for name, amount in _resources(worker).items()),
            *self._options,  # later options override earlier ones
        ]
        return subprocess.Popen(
            command, cwd=folder / "app", env=env, stdin=subprocess.DEVNULL, start_new_session=True
        )


def _resources(worker: Worker) -> dict[str, int]:
    found = {"cpu": worker.state.nthreads}
    if limit := worker.memory_manager.memory_limit:
        found["memory_mb"] = int(limit) >> 20
    return found | {name.lower(): int(n) for name, n in worker.state.total_resources.items()}


def status_of(name: str, dask_worker: Worker) -> Status | None:
    """Return the state of a plugin on this Dask worker. For `Client.run`."""
    plugin = dask_worker.plugins.get(name)
    return plugin.status() if isinstance(plugin, AgentPlugin) else None


def retire(dask_worker: Worker) -> bool:
    """Let all agents on this Dask worker finish their tasks. Return whether they have. For
    `Client.run`."""
    plugins = [one for one in dask_worker.plugins.values() if isinstance(one, AgentPlugin)]
    for plugin in plugins:
        if not plugin._stopping.is_set():
            plugin.stop(signal.SIGUSR1)
    return all(plugin.status().has_ended for plugin in plugins)
