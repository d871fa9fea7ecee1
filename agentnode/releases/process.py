"""The worker's side of a process that runs an earlier release (`agentnode.releases.main`).

It is a handler process, as for `process=True`: the worker keeps the lease and the slot of each
task, and the process neither claims nor declares anything."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Final

from agentnode.base.held import HeldTask
from agentnode.base.logs import get_logger
from agentnode.base.outcome import Outcome
from agentnode.errors import PermanentError
from agentnode.handler.context import ContextServices
from agentnode.releases.archive import Archive, Manifest, UnusableError
from agentnode.releases.own import OwnRelease
from agentnode.releases.unpacking import ERROR, unpack
from agentnode.runners.process_client import HandlerProcess
from agentnode.runners.process_pool import Crash, run_apart
from agentnode.workspace.disk import temporary_directory

START_TIMEOUT_S: Final = 120


class ReleaseProcess:
    """Starts in the background. `started` has the manifest once the application is imported, or
    raises what `load` raises, or UnusableError. The process inherits the working directory `cwd`,
    so that it uses the same data as the worker."""

    def __init__(
        self, load: Callable[[], Awaitable[Archive]], own: OwnRelease, cwd: str, kill_after_s: float
    ) -> None:
        self._own, self._cwd, self._kill_after_s = own, cwd, kill_after_s
        self._process: HandlerProcess | None = None
        self.started: asyncio.Future[Manifest] = asyncio.get_running_loop().create_future()
        self.running = asyncio.create_task(self._run(load))
        self.running.add_done_callback(lambda _: self.started.cancel())

    @property
    def has_ended(self) -> bool:
        return self.started.done() and (self._process is None or self._process.has_ended)

    def stop(self) -> None:
        if not self.running.cancelling():
            self.running.cancel()

    async def run(self, held: HeldTask, services: ContextServices) -> Outcome | Crash:
        """Run an attempt in the started process."""
        assert self._process is not None
        return await run_apart(held, services, self._process, self._kill_after_s)

    async def _run(self, load: Callable[[], Awaitable[Archive]]) -> None:
        directory = None
        try:
            archive = await load()
            directory = temporary_directory()
            folder = directory.path
            with ThreadPoolExecutor(1) as pool:  # it ends before the folder is removed
                await asyncio.wrap_future(pool.submit(unpack, archive, self._own, folder))
            self._process = HandlerProcess(
                str(folder),
                self._cwd,
                main="agentnode.releases.main",
                may_block=lambda held: held.claim.type in archive.manifest.isolated,
            )
            await self._until_loaded(self._process, folder)
            self.started.set_result(archive.manifest)
            get_logger("agentnode.releases").info("release started", release=archive.manifest.name)
            await asyncio.Event().wait()
        except Exception as error:
            is_local = isinstance(error, OSError | PermanentError)
            self.started.set_exception(
                UnusableError(f"it cannot be unpacked: {error}") if is_local else error
            )
            self.started.exception()  # its attempts may all have been cancelled
        finally:
            if self._process is not None:
                await self._process.close()
            if directory is not None:
                directory.remove(now=True)

    async def _until_loaded(self, process: HandlerProcess, folder: Path) -> None:
        try:
            async with asyncio.timeout(START_TIMEOUT_S):
                failure = await process.loaded()
        except TimeoutError:
            raise UnusableError(f"it was not imported within {START_TIMEOUT_S} s") from None
        if failure:
            with suppress(OSError):
                raise UnusableError((folder / ERROR).read_text(encoding="utf-8"))
            raise UnusableError(f"while it was imported, its process {failure}")
