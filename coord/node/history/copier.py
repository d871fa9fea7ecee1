"""The background job that fills the gaps in a node's history from its peers, and answers theirs.

A gap shrinks with each page that is durable, so the gaps are also the record of progress."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, Protocol

import msgpack
import structlog

from coord.core.base.levels import LOWEST_LEVEL
from coord.node.history.catalog import FILLABLE, Gap, GapReason, outside
from coord.node.history.history import History
from coord.node.history.pages import Page, PageReader, Wanted
from coord.node.history.store import Store
from coord.node.runtime.gc import wait_for_futures
from coord.node.runtime.state_machine import ReplicatedStateMachine

_POLL_S: Final = 1.0
_ANSWER_S: Final = 30.0
_ATTEMPTS: Final = 5  # for one page, while the peer is behind
_BEHIND_S: Final = 0.1

log = structlog.get_logger("coord.history")


class Link(Protocol):
    """The connections to the other members. `receive` gets the arguments of a peer's `send`, with
    the ID of that peer."""

    receive: Callable[[str, int, bool, bytes], None]

    def others(self) -> Sequence[str]:
        """Return the other members, in the order in which to ask them."""
        ...

    def send(self, peer_id: str, request: int, is_reply: bool, data: bytes) -> bool:
        """Send a request or a reply. Return False if the peer is not reachable."""
        ...


class Copier:
    """Copies one page at a time, and serves one at a time to each peer."""

    def __init__(self, history: History, machine: ReplicatedStateMachine, link: Link) -> None:
        self._history = history
        self._machine = machine
        self._link = link
        self._replies: dict[tuple[str, int], asyncio.Future[bytes]] = {}
        self._serving: dict[str, asyncio.Task[None]] = {}
        self._readers: dict[str, PageReader] = {}
        self._exhausted: dict[str, list[Gap]] = {}  # the periods of which a peer has nothing more
        self._losses = 0  # of the store; a further one makes `_exhausted` obsolete
        self._problems: dict[str, str] = {}
        self._source = ""  # the peer whose pages are arriving

    def status(self) -> str:
        """Return why other nodes may have runs that this one still lacks, or ""."""
        if self._source:  # a gap can close before the last page
            return f"copying from {self._source}"
        peers = [one for one in self._link.others() if self._to_copy(one)]
        if not peers:
            return "checking for gaps" if self._history.has_unwritten_gaps else ""
        working = [one for one in peers if one not in self._problems]
        if working:
            return f"copying from {working[0]}"
        return "; ".join([f"cannot copy from {one}: {self._problems[one]}" for one in peers])

    async def run(self) -> None:
        """Fill gaps and answer peers until this is cancelled."""
        self._link.receive = self._receive
        try:
            while True:
                # Until the first raise, the store must stay readable by the build that wrote it.
                if self._machine.state.level >= LOWEST_LEVEL:
                    for peer_id in self._link.others():
                        await self._copy_from(peer_id)
                await asyncio.sleep(_POLL_S)
        finally:
            self._link.receive = lambda *_: None
            for task in self._serving.values():
                task.cancel()

    def _to_copy(self, peer_id: str) -> list[Gap]:
        """Return the periods to ask a peer for. Runs older than evicted ones would not fit."""
        history = self._history
        gaps, is_current = history.usage.gaps, history.usage.losses == self._losses
        evicted = [gap.to_ms for gap in gaps if gap.reason == GapReason.EVICTED]
        too_old = Gap(0, max([history.since_ms - 1, *evicted]), GapReason.EVICTED)
        exhausted = self._exhausted.get(peer_id, []) if is_current else []
        return outside([gap for gap in gaps if gap.reason in FILLABLE], [too_old, *exhausted])

    async def _copy_from(self, peer_id: str) -> None:
        try:
            while gaps := self._to_copy(peer_id):
                await self._fill(peer_id, max(gaps))
        except Exception as error:  # the history never stops a node
            problem = str(error) or type(error).__name__
            if problem != self._problems.get(peer_id):
                log.warning("history.copy_failed", peer_id=peer_id, why=problem)
            self._problems[peer_id] = problem
        finally:
            self._source = ""

    async def _fill(self, peer_id: str, gap: Gap) -> None:
        """Copy what a peer has of a period. Return early if the store loses records meanwhile."""
        history, now = self._history, asyncio.get_running_loop().time
        usage, lacking = history.usage, set[Gap]()
        if usage.losses != self._losses:
            self._losses, self._exhausted = usage.losses, {}
        last = usage.revision
        while last:
            began = now()
            page = await self._copy_page(peer_id, Wanted(gap.from_ms, gap.to_ms, last))
            self._problems.pop(peer_id, None)
            self._source = peer_id
            lacking.update(page.gaps)
            done = gap._replace(from_ms=max(gap.from_ms, page.rest_ms + 1))
            await history.read(
                partial(Store.close_gap, period=done, lacking=list(lacking), losses=usage.losses)
            )
            await asyncio.sleep(now() - began)
            if (history.usage.losses, history.usage.evictions) != (usage.losses, usage.evictions):
                return
            last = page.last
        self._exhausted.setdefault(peer_id, []).append(gap)
        log.info("history.copied", peer_id=peer_id, from_ms=gap.from_ms, to_ms=gap.to_ms)

    async def _copy_page(self, peer_id: str, wanted: Wanted) -> Page:
        history = self._history
        if history.lacks_space:
            raise OSError("this node's disk is nearly full")
        for _ in range(_ATTEMPTS):
            if data := await self._ask(peer_id, wanted):
                page = Page.decode(data)
                if await history.merge(page):
                    return page
            await asyncio.sleep(_BEHIND_S)
        raise ConnectionError("it lags this node, or cannot read its history")

    async def _ask(self, peer_id: str, wanted: Wanted) -> bytes:
        request = secrets.randbits(62)  # a reply may be to a request from before a restart
        reply = self._replies[peer_id, request] = asyncio.get_running_loop().create_future()
        try:
            # The request is repeated because a new connection drops it. A busy peer ignores that.
            for _ in range(round(_ANSWER_S / _POLL_S)):
                if not self._link.send(peer_id, request, False, msgpack.packb(wanted)):
                    raise ConnectionError("it is not reachable")
                await wait_for_futures([reply], timeout=_POLL_S)
                if reply.done():
                    packed: bytes = reply.result()
                    return packed
            raise TimeoutError(f"no response within {_ANSWER_S:g} s")
        finally:
            del self._replies[peer_id, request]

    def _receive(self, peer_id: str, request: int, is_reply: bool, data: bytes) -> None:
        if is_reply:
            reply = self._replies.get((peer_id, request))
            if reply is not None and not reply.done():
                reply.set_result(data)
        elif peer_id not in self._serving:
            self._serving[peer_id] = asyncio.create_task(self._serve(peer_id, request, data))

    async def _serve(self, peer_id: str, request: int, data: bytes) -> None:
        """Reply with a page, or with nothing if this node cannot provide it now."""
        page, reader = None, self._readers.setdefault(peer_id, PageReader())
        try:
            wanted = Wanted(*map(int, msgpack.unpackb(data)))
            while page is None and self._machine.state.revision >= wanted.last:
                page = await self._history.read(partial(reader.read, wanted))
        except Exception as error:  # the history never stops a node
            log.debug("history.copy_failed", peer_id=peer_id, why=str(error))
        finally:
            del self._serving[peer_id]
        self._link.send(peer_id, request, True, b"" if page is None else page.encode())
