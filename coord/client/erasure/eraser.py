"""An erasure from start to end.

Every step can be repeated, and runs are removed last, descendants first. So an interrupted erasure
leaves the links by which the next one finds the rest."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Final, TypeVar

from coord.client.cluster import Cluster
from coord.client.context import ClientContext
from coord.client.erasure.planning import (
    ATTACHED,
    BY_PREFIX,
    CONTAINERS,
    OF_NAMESPACE,
    RUNS,
    SOURCES,
    Plan,
    Planner,
    Selection,
)
from coord.client.erasure.threads import ThreadSearch
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import (
    CoordError,
    NoLeaderError,
    UnavailableError,
)
from coord.core.base.levels import WHOLE_ERASURE_LEVEL
from coord.pb import common_pb2
from coord.pb import erasure_pb2 as pb

T = TypeVar("T")

_SERVICE: Final = "/coord.v1.Erasure/"
FIND_ERASABLE = ClientMethod(
    _SERVICE + "Find", pb.FindErasableRequest, pb.FindErasableResponse, bulky=True
)
ERASE = ClientMethod(_SERVICE + "Erase", pb.EraseRequest, pb.EraseResponse)
ERASURE_STATUS = ClientMethod(
    _SERVICE + "Status", pb.ErasureStatusRequest, pb.ErasureStatusResponse, bulky=True
)

_BATCH: Final = 250
_ROUNDS: Final = 20
_PATIENCE_S: Final = 60.0  # without a leader, or without progress
_POLL_S: Final = 0.1
_DOWN_S: Final = 3.0  # longer than an election


class IncompleteError(Exception):
    """The erasure has stopped before its end."""


class Eraser:
    """`show` gets what is being done, how much of it is done, and the total if that is known.
    `namespace` is that of the client."""

    def __init__(self, core: ClientContext, selection: Selection, namespace: str = "") -> None:
        self._core = core
        self._selection = selection
        self._scanned = 0  # the revision up to which the history is known
        self._revision = self._seen = 0  # where this scan began, and how many records it has read
        self._began = 0  # the revision at which the first scan began
        self._patience_s = 0.0
        self.planner = Planner(selection)
        self.home = f"{namespace}/" if namespace else ""  # the start of its keys
        self.threads = ThreadSearch(core, selection, namespace)
        self.show: Callable[[int, str, int | None], None] = lambda done, text, total: None
        self.removed: dict[str, set[str]] = defaultdict(set)
        self.blocked: set[str] = set()
        self.enclosing: set[str] = set()
        self.aborted = False
        self.covers_sessions = False  # and the other kinds of `OF_NAMESPACE`

    async def scan(self) -> Plan:
        """Return what there is to erase now."""
        selection, self._revision, self._seen = self._selection, 0, 0
        for kind in (*SOURCES, *ATTACHED, *CONTAINERS, *RUNS):
            async for record in self._records(kind, selection.prefixes):
                self.planner.add(kind, record)
        self._began = self._began or self._revision
        if selection.everything:
            await self._add_namespace()
        plan = self.planner.plan()
        await self._add_threads(plan)
        self._scanned, self._patience_s = self._revision, _PATIENCE_S
        self.blocked = plan.blocked
        self.enclosing |= plan.enclosing
        return plan

    async def _add_namespace(self) -> None:
        """Add what belongs to the namespace as a whole. Sessions that were opened after the first
        scan stay, because a connected client replaces each one that it loses."""
        if (await self._retried(Cluster(self._core).level)).level < WHOLE_ERASURE_LEVEL:
            return
        self.covers_sessions = True
        for kind in OF_NAMESPACE:
            async for record in self._records(kind, ()):
                session_id = int(record.key) if kind == "sessions" else -1
                if session_id <= self._began and session_id != self._core.keeper.session_id:
                    self.planner.add(kind, record)

    async def _add_threads(self, plan: Plan) -> None:
        """Add the keys and blobs of the threads that belong to the selected runs."""
        found = [one async for one in self._records("threads", ())]
        prefixes = await self.threads.prefixes(found, plan, self.planner.seen)
        for start in range(0, len(prefixes), _BATCH):
            for kind in BY_PREFIX:
                async for record in self._records(kind, prefixes[start : start + _BATCH]):
                    if record.matches:
                        plan.records.setdefault(kind, []).append(record)

    async def _records(self, kind: str, prefixes: Sequence[str]) -> AsyncIterator[pb.Erasable]:
        labels, after = self._selection.labels, self._scanned
        request = pb.FindErasableRequest(
            kind=kind, labels=labels, prefixes=prefixes, after_revision=after
        )
        while True:
            page = await self._retried(lambda: self._core.read(FIND_ERASABLE, request, None))
            self._revision = self._revision or page.header.revision
            self._seen += len(page.records)
            self.show(0, f"searching: {self._seen:,} records", None)
            for record in page.records:
                yield record
            request.cursor = page.cursor
            if not page.cursor:
                return

    async def erase(self, cleanup_s: float) -> int:
        """Remove records until a scan finds none, and order the wipe. Return its revision.
        Compensations and exit handlers get `cleanup_s`. Raises IncompleteError."""
        for _ in range(_ROUNDS):
            plan = await self.scan()
            if not (found := plan.keys()):
                return await self._order_wipe()
            await self._remove(plan, SOURCES)
            if running := [run for run in plan.runs if run.running]:
                await self._stop(running, cleanup_s)
            else:
                await self._remove(plan, ATTACHED)
                await self._finish("remove", "tasks", [run.key for run in reversed(plan.runs)])
                self.planner.removed(plan)
                await self._remove(plan, (*CONTAINERS, *OF_NAMESPACE))
            for kind, keys in found.items():
                self.removed[kind] |= keys
        kinds = ", ".join(found).replace("_", " ")
        raise IncompleteError(f"new {kinds} keep appearing: stop the programs that create them")

    async def wait(self, revision: int) -> list[pb.NodeErasure]:
        """Return the members once each has wiped its files, has failed to, or is down."""
        now, request = asyncio.get_running_loop().time, pb.ErasureStatusRequest()
        working_at = now()
        while True:
            reply = await self._retried(lambda: self._core.read(ERASURE_STATUS, request, None))
            left = [one for one in reply.nodes if one.wiped_revision < revision]
            if working := [one for one in left if one.available and not one.problem]:
                working_at, doing = now(), working[0].activity or "its files"
                text = f"node {working[0].id} is wiping {doing}"
                self.show(len(reply.nodes) - len(left), text, len(reply.nodes))
            if not left or now() - working_at >= _DOWN_S:
                return list(reply.nodes)
            await asyncio.sleep(_POLL_S)

    async def _stop(self, runs: list[pb.Erasable], cleanup_s: float) -> None:
        if left := await self._apply("cancel", "tasks", [run.key for run in runs], cleanup_s):
            self.aborted = True
            await self._finish("abort", "tasks", left)
        for run in runs:
            run.running = False

    async def _remove(self, plan: Plan, kinds: Sequence[str]) -> None:
        for kind in kinds:
            await self._finish("remove", kind, [one.key for one in plan.records.get(kind, ())])

    async def _finish(self, step: str, kind: str, keys: list[str]) -> None:
        if left := await self._apply(step, kind, keys, _PATIENCE_S):
            raise IncompleteError(f"timed out with {len(left):,} {_noun(kind)} left to {step}")

    async def _apply(self, step: str, kind: str, keys: list[str], patience_s: float) -> list[str]:
        """Repeat a step until it has made no progress for some time. Return the remaining keys."""
        now, total, done = asyncio.get_running_loop().time, len(keys), 0
        progress_at, verb = now(), "removing" if step == "remove" else "cancelling"
        while keys:
            left: list[str] = []
            for start in range(0, len(keys), _BATCH):
                self.show(done, f"{verb} {_noun(kind)}: {done:,} of {total:,}", total)
                pending = await self._batch(step, kind, batch := keys[start : start + _BATCH])
                left += pending
                done += len(batch) - len(pending)
            if len(left) < len(keys):
                progress_at = now()
            elif now() - progress_at >= patience_s:
                break
            else:
                await asyncio.sleep(max(_POLL_S, (now() - progress_at) / 10))
            keys = left
        return keys

    async def _batch(self, step: str, kind: str, keys: list[str]) -> list[str]:
        """A log entry may have capacity for only a part of a batch, so continue with the rest."""
        while True:
            pending = [keys[at] for at in (await self._write(step, kind, keys)).pending]
            if len(pending) in (0, len(keys)):
                return pending
            keys = pending

    async def _order_wipe(self) -> int:
        for _ in range(int(_PATIENCE_S / _POLL_S)):
            if revision := (await self._write("wipe", "", ())).wipe_revision:
                return revision
            await asyncio.sleep(_POLL_S)
        raise IncompleteError("timed out while the cluster was purging the removed records")

    async def _write(self, step: str, kind: str, keys: Sequence[str]) -> pb.EraseResponse:
        labels, everything = self._selection.labels, self._selection.everything

        def build(header: common_pb2.RequestHeader) -> pb.EraseRequest:
            return pb.EraseRequest(
                header=header, step=step, kind=kind, keys=keys, labels=labels, everything=everything
            )

        return await self._retried(lambda: self._core.write(ERASE, build, None))

    async def _retried(self, call: Callable[[], Awaitable[T]]) -> T:
        """Outlast a failover that exceeds the timeout of one call, except in the first scan."""
        now = asyncio.get_running_loop().time
        until = now() + self._patience_s
        while True:
            try:
                return await call()
            except CoordError as error:
                is_outage = isinstance(error, NoLeaderError | UnavailableError)
                if now() >= until or (error.definite and not is_outage and not error.retryable):
                    raise
            await asyncio.sleep(_POLL_S)


def _noun(kind: str) -> str:
    return "runs" if kind in RUNS else kind.replace("_", " ")
