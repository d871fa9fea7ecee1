"""The background job that removes erased data from a node's files.

The order to wipe is in the replicated state, so it also reaches a node that was down. The node
records the last order that it has completed, and starts an interrupted one again."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

import structlog

from coord.common.durations import backoff
from coord.core.base.request import Event
from coord.node.history.history import History
from coord.node.history.store import Store
from coord.node.rpc.server import RpcServer
from coord.node.runtime.parts import Part
from coord.replication.host.replicator import PySyncObjReplicator
from coord.storage.values.errors import StoreReplacedError
from coord.storage.values.front import Values
from coord.storage.values.port import ValueStore
from coord.storage.wal.errors import SyncFailedError

_POLL_S: Final = 0.05
_SHORTEST_STEP_S: Final = 0.005  # a step may do nothing but wait
_FIRST_PAUSE_S: Final = 5.0
_MAX_PAUSE_S: Final = 3_600.0
_REST: Final = 10.0  # the shortest pause after a wipe, as a multiple of its duration

log = structlog.get_logger("coord.node")


class Wiper(Part):
    """`wipe_replica(with_log)` starts to replace the snapshots and the log, and returns a function
    that reports whether it has finished. `marker`, a file in the directory of the snapshots,
    records the completed revision."""

    def __init__(
        self,
        history: History,
        values: Values,
        wipe_replica: Callable[[bool], Callable[[], bool]],
        marker: Path,
    ) -> None:
        self._history = history
        self._values = values
        self._wipe_replica = wipe_replica
        self._marker = marker
        self._seen = self._wiped = 0
        self._prepared = 0  # the revision up to which only the values remain to be wiped
        self._activity = self._problem = ""
        self._ordered = asyncio.Event()

    def status(self) -> tuple[int, str, str]:
        """Return the completed revision, the current activity and the last problem."""
        return self._wiped, self._activity, self._problem

    def on_applied(self, events: Iterable[Event]) -> None:
        """See `Part.on_applied`."""
        if (revision := self._history.tables.settings.wipe_values) != self._seen:
            self._seen = revision
            self._ordered.set()

    def on_restored(self) -> None:
        """See `Part.on_restored`."""
        self._ordered.set()

    async def run(self) -> None:
        """Carry out orders until this is cancelled.

        Any tenant can order a wipe with `coord history erase`, so the pause doubles after each
        attempt. Only `coord erase`, which needs an administrator, cuts it short."""
        with suppress(OSError, ValueError):
            wiped = int(await asyncio.to_thread(self._marker.read_text))
            # A wipe leaves a snapshot with its order, so a higher number is from another cluster.
            self._wiped = wiped if wiped <= self._history.tables.settings.wipe_values else 0
        self._prepared = attempted = self._wiped
        now, rest_until, pause_s = asyncio.get_running_loop().time, 0.0, _FIRST_PAUSE_S
        while True:
            settings, began = self._history.tables.settings, now()
            is_pending = settings.wipe_values > self._wiped
            if settings.wipe_files > attempted or began >= rest_until + _MAX_PAUSE_S:
                rest_until, pause_s, self._problem = began, _FIRST_PAUSE_S, ""
            if is_pending and began >= rest_until:
                attempted = settings.wipe_values
                await self._attempt(attempted, all_files=settings.wipe_files > self._prepared)
                rest_until = now() + max(pause_s, _REST * (now() - began))
                pause_s = backoff(pause_s, _MAX_PAUSE_S)
            else:
                self._ordered.clear()
                with suppress(TimeoutError):
                    async with asyncio.timeout_at(rest_until if is_pending else None):
                        await self._ordered.wait()

    async def _attempt(self, revision: int, *, all_files: bool) -> None:
        """Values come last, because the history and the snapshots keep them alive."""
        try:
            if revision > self._prepared:
                await self._wipe_records(all_files=all_files)
                self._prepared = revision
            await self._wipe_values()
            await asyncio.to_thread(self._marker.write_text, f"{revision}\n")
        except Exception as error:  # the node keeps serving
            self._problem = f"cannot wipe {self._activity}: {error}"
            log.warning("erasure.wipe_failed", why=self._problem)
        else:
            self._wiped, self._activity, self._problem = revision, "", ""
            log.info("erasure.wiped", revision=revision)

    async def _wipe_records(self, *, all_files: bool) -> None:
        self._activity = "the run history"
        numbers = await self._history.read(Store.numbers)  # a read applies the erasures first
        for number in numbers if all_files else ():
            await self._history.read(partial(Store.compact, number=number))
        self._activity = "the log and snapshots"
        before = await asyncio.to_thread(self._snapshots)
        await _until(self._wipe_replica(all_files))
        for path in (await asyncio.to_thread(self._snapshots))[:-1]:
            if path in before:  # the replica ignores a failed deletion
                raise OSError(f"{path} could not be deleted; check the disk and the permissions")

    def _snapshots(self) -> list[Path]:
        return sorted(self._marker.parent.glob("*.snapshot"))

    async def _wipe_values(self) -> None:
        self._activity = "the values that a backup or transfer may be reading"
        is_swept = self._values.inventory.watch_sweep()
        await _until(is_swept)
        await self._on_store(lambda store: None)  # a failed deletion reopens the sweep
        await _until(is_swept)
        self._activity = "the value store"
        now = asyncio.get_running_loop().time
        began = now()
        while await self._on_store(lambda store: store.rewrite()):
            await asyncio.sleep(max(now() - began, _SHORTEST_STEP_S))
            began = now()

    async def _on_store(self, job: Callable[[ValueStore], Any]) -> Any:
        outcomes: asyncio.Queue[Any] = asyncio.Queue(1)
        assert self._values.worker is not None
        self._values.worker.run(job, outcomes.put_nowait)
        outcome = await outcomes.get()
        if isinstance(outcome, StoreReplacedError | SyncFailedError):
            self._values.store_failed(outcome)
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome


async def _until(condition: Callable[[], bool]) -> None:
    while not condition():  # noqa: ASYNC110 - the replica has no notifications
        await asyncio.sleep(_POLL_S)


def attach_wiper(server: RpcServer, replicator: PySyncObjReplicator, folder: Path) -> Wiper:
    """Return a wiper for the node whose data is in `folder`. The caller runs it."""
    marker = folder / "snapshots" / "wiped"
    wiper = Wiper(server.history, server.backend.values, replicator.wipe, marker)
    server.state_machine.on_applied(wiper.on_applied)
    server.state_machine.on_restored(wiper.on_restored)
    server.backend.wipe_status = wiper.status
    return wiper
