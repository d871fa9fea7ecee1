"""The worker's side of a process that runs an earlier release (`agentnode.releases.main`).

It is a handler process, as for `process=True`: the worker keeps the lease and the slot of each
task, and the process neither claims nor declares anything."""

from __future__ import annotations

import asyncio
import json
import os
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
from agentnode.releases.archive import Archive, Manifest, UnusableError, protect
from agentnode.releases.own import OwnRelease
from agentnode.releases.source import is_library_root
from agentnode.runners.process_client import HandlerProcess
from agentnode.runners.process_pool import Crash, run_apart
from agentnode.workspace.disk import temporary_directory

SOURCE: Final = "source"
PLAN: Final = "plan.json"
ERROR: Final = "error.txt"
_START_TIMEOUT_S: Final = 120


class ReleaseProcess:
    """Starts in the background. `started` has the manifest once the application is imported, or
    raises what `load` raises, or UnusableError. The process inherits the working directory `cwd`,
    so that it uses the same data as the worker."""

    def __init__(
        self,
        load: Callable[[], Awaitable[Archive]],
        own: OwnRelease,
        cwd: str,
        kill_after_s: float,
        stdout: int | None = None,
    ) -> None:
        self._own, self._cwd, self._kill_after_s = own, cwd, kill_after_s
        self._stdout = stdout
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
                await asyncio.wrap_future(pool.submit(self._prepare, archive, folder))
            self._process = HandlerProcess(
                str(folder),
                self._cwd,
                main="agentnode.releases.main",
                may_block=lambda held: held.claim.type in archive.manifest.isolated,
                stdout=self._stdout,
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
            async with asyncio.timeout(_START_TIMEOUT_S):
                failure = await process.loaded()
        except TimeoutError:
            raise UnusableError(f"it was not imported within {_START_TIMEOUT_S} s") from None
        if failure:
            with suppress(OSError):
                raise UnusableError((folder / ERROR).read_text(encoding="utf-8"))
            raise UnusableError(f"while it was imported, its process {failure}")

    def _prepare(self, archive: Archive, folder: Path) -> None:
        """Unpack a release. Code often finds its settings and data next to its own file, so link
        those of the current application there. A new file would be lost, so forbid creating one."""
        source, manifest = folder / SOURCE, archive.manifest
        archive.unpack(source)
        for data in self._own.project.data_folders if self._own.project else ():
            with suppress(OSError):  # a fresh checkout lacks it, and the release cannot create it
                data.mkdir(parents=True)
        kept, counterparts = [*map(manifest.place_of, manifest.files)], self._counterparts(manifest)
        newer = {one for path in self._own.paths for one in (path, *path.parents)}
        for inner, live in counterparts:
            self._link(source / inner, live, newer, with_code=manifest.is_pinned)
        for inner_folder, _, _ in os.walk(source):
            protect(Path(inner_folder), is_executable=True)
        plan = {
            "entry": manifest.entry,
            "modules": manifest.modules,
            "newer": [str(one.resolve()) for one in self._own.places],
            "roots": manifest.import_roots,
            "origins": manifest.origins,
            "copies": {str(counterparts[0][1] / one): str(source / one) for one in kept},
        }
        (folder / PLAN).write_text(json.dumps(plan), encoding="utf-8")

    def _counterparts(self, manifest: Manifest) -> list[tuple[str, Path]]:
        """Pair the folders of a release, from its top, with those of the current application."""
        own, first = self._own, manifest.import_roots[0]
        if own.project is not None and manifest.is_pinned:
            return [(".", own.project.top), *zip(own.project.roots, own.roots, strict=True)]
        top = Path(os.path.normpath(own.roots[0] / os.path.relpath(".", first)))
        return [(".", top), *[(first, one) for one in own.roots]]

    def _link(self, copy: Path, live: Path, newer: set[Path], *, with_code: bool) -> None:
        """Link what a live folder has besides the files of either release."""
        is_shared = live in self._own.roots and is_library_root(live)
        for one in live.iterdir() if live.is_dir() and not copy.is_symlink() else ():
            place = copy / one.name
            is_code = one.name == "__pycache__" or (one.suffix in (".py", ".pyc") and not with_code)
            if place.is_dir() or (one in newer and not place.exists()):
                self._link(place, one, newer, with_code=with_code)
            elif not (is_shared or is_code or os.path.lexists(place)):
                copy.mkdir(parents=True, exist_ok=True)
                # A link to one of the application's files must lead to the release's copy.
                target, project = Path(os.path.realpath(one)), self._own.project
                kept = os.path.normpath(copy / os.path.relpath(target, live))
                is_own = with_code and project and target.is_relative_to(project.top)
                place.symlink_to(kept if is_own and os.path.exists(kept) else one)
