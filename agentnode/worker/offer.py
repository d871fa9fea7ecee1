"""The offer of a worker: the types of tasks that it handles, its labels, and its resources.

The cluster hands a worker only tasks that its offer is enough for. The client declares the offer
again with every new session. Here it is declared at the start and whenever it changes: once a task
is lost or cancelled, the cluster takes its resources for free, but its handler may still run. So
the worker offers less until that handler has ended.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from typing import Final
from weakref import WeakKeyDictionary, WeakSet

from agentnode.base.held import HeldTask
from agentnode.base.logs import get_logger
from agentnode.base.ports import CoordError, InvalidArgumentError, WorkersApi, is_worth_repeating
from agentnode.errors import WorkerRefusedError

_RETRY_S: Final = 0.5
_REFUSED_S: Final = 60.0  # an operator may remove the cause of a refusal
# A client has a single offer, so the workers that share one declare the types of them all.
_running: Final[WeakKeyDictionary[WorkersApi, WeakSet[Offer]]] = WeakKeyDictionary()


class Offer:
    """The offer of one worker. All methods must be called on the event loop."""

    def __init__(
        self,
        workers: WorkersApi,
        types: Sequence[str],
        labels: Mapping[str, str],
        resources: Mapping[str, int],
        version: str = "",
    ) -> None:
        self.settled = asyncio.Event()  # the cluster has an offer, or takes none
        self.trouble: CoordError | None = None  # why the last attempt failed
        self._workers = workers
        self._own_types = self._types = types
        self._labels = labels
        self._resources = resources
        self._version = {"version": version} if version else {}
        self._terms = labels, resources, version
        self._withheld: dict[tuple[str, int], Mapping[str, int]] = {}  # by task
        self._changed = asyncio.Event()
        self._log = get_logger("agentnode.offer")

    def add_types(self, types: Sequence[str]) -> None:
        """Offer these types too, instead of those that were added earlier."""
        offered = list(dict.fromkeys((*self._own_types, *types)))
        if offered != list(self._types):
            self._types = offered
            self._changed.set()

    def withhold(self, held: HeldTask) -> None:
        """Offer less by what this task takes, until its handler has ended."""
        if held.claim.resources:
            self._withheld[held.key] = held.claim.resources
            self._changed.set()

    def handler_ended(self, held: HeldTask) -> None:
        """Offer again what was withheld for this task."""
        if self._withheld.pop(held.key, None) is not None:
            self._changed.set()

    async def run(self) -> None:
        """Declare the offer now and after every change, until cancelled. Raises WorkerRefusedError
        when the cluster says that there can be no such offer."""
        peers = _running.setdefault(self._workers, WeakSet())
        if any(one._terms != self._terms for one in peers):
            raise WorkerRefusedError(
                "this worker shares its client with one that has other labels, resources or another"
                " version, so each would get the other's tasks. Give each worker its own Client"
            )
        peers.add(self)
        for one in peers:
            one._changed.set()
        try:
            await self._keep_declared(peers)
        finally:
            peers.discard(self)
            for one in peers:
                one._changed.set()

    async def _keep_declared(self, peers: WeakSet[Offer]) -> None:
        declared: tuple[Sequence[str], Mapping[str, int]] | None = None
        while True:
            self._changed.clear()
            types, each = self._types, [one._types for one in peers]
            if len(each) > 1:  # an empty list stands for all types
                types = sorted({name for one in each for name in one}) if all(each) else ()
            wait_s, offer = None, (types, self._free())
            if offer != declared:
                wait_s = await self._declare(*offer)
                declared = offer if wait_s is None else None
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(wait_s):
                    await self._changed.wait()

    async def _declare(self, types: Sequence[str], resources: Mapping[str, int]) -> float | None:
        """Return after how many seconds to try again; None if the cluster has the offer."""
        try:
            await self._workers.offer(
                types=types, labels=self._labels, resources=resources, **self._version
            )
        except InvalidArgumentError as error:
            raise WorkerRefusedError(
                f"the cluster rejected its labels or resources: {error}"
            ) from error
        except CoordError as error:
            if is_worth_repeating(error):
                self.trouble = error
                return _RETRY_S
            if self._version:  # without the offer, it would continue runs of any version
                raise WorkerRefusedError(f"the cluster rejected its version: {error}") from error
            if not self.settled.is_set():
                self._log.info(
                    "the worker continues without advertising its capabilities", reason=error.reason
                )
            self.settled.set()
            return _REFUSED_S
        self.settled.set()
        return None

    def _free(self) -> Mapping[str, int]:
        free = dict(self._resources)
        for taken in self._withheld.values():
            for name in free.keys() & taken.keys():
                free[name] = max(0, free[name] - taken[name])
        return free
