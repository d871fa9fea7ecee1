"""One client's watch stream: its watchers, and the order of its responses.

One task writes all responses, and builds each only when the previous one has been sent. The
watchers with something to send take turns, and each sends all that has accumulated in one response.

A requested progress notice promises that every event up to its revision has been sent, and clients
resume from that revision, so no later event may precede it either. While one is owed, the watchers
therefore stop at its revision."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterable, Iterator
from typing import Final, Protocol

from coord.core.auth.authorize import valid_grants
from coord.core.auth.intervals import EVERYTHING, Intervals
from coord.core.base.access import INTERNAL, Span, Thing, Verb
from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.base.refusal import unauthenticated
from coord.core.kv.keys import interval, validate_keys
from coord.core.state import State
from coord.node.rpc.call import SMALL_BYTES, Call
from coord.node.rpc.dispatcher import Dispatcher
from coord.node.rpc.etcd.streams import EtcdStream
from coord.node.rpc.needs import reads
from coord.node.rpc.services.context import Backend
from coord.node.rpc.status import etcd_refusal, refusal
from coord.node.rpc.streams.answer_room import NoRoomError
from coord.node.rpc.streams.outgoing import LAST_WRITE_S
from coord.node.rpc.streams.protocol import StreamHandle
from coord.node.runtime import errors
from coord.node.runtime.errors import CallError
from coord.node.runtime.gc import wait_for_futures
from coord.node.runtime.key_watches.events import MAX_REVISION_BYTES, MESSAGE_BYTES, Batch, Interest
from coord.node.runtime.key_watches.hub import (
    MAX_WATCHERS,
    Watcher,
    WatchHub,
    catch_up,
    compact_revision,
)
from coord.pb import etcd_rpc_pb2 as pb

PATH: Final = "/etcdserverpb.Watch/Watch"

# Reasons of cancellations. The first three are etcd's, and clients compare them.
EMPTY_RANGE: Final = "mvcc: watcher range is empty"
DUPLICATE_ID: Final = "mvcc: duplicate watch ID provided on the WatchStream"
DENIED: Final = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
TOO_MANY: Final = (
    f"too many watchers: a node serves {MAX_WATCHERS}, and one user or connection half of them; "
    "cancel some, or watch a prefix instead of many keys"
)
TOO_LARGE: Final = (
    f"the events of one revision exceed {MAX_REVISION_BYTES} bytes; watch with `fragment`"
)

_NO_ID: Final = -1
_MAX_FILTERS: Final = 64
_NO_CEILING: Final = 1 << 63
_MAX_NOTICES: Final = 1_024  # unsent responses without events, beyond one for each watcher
_LOOK_AGAIN_S: Final = 0.1
_WAIT_FOR_ROOM_S: Final = 60.0
_CLOSED_PER_TURN: Final = 2_000
_FRAGMENT_FIELD: Final = pb.WatchResponse(fragment=True).SerializeToString()
_READS_KEYS: Final = (Verb.READ.value, Thing.KEY.value)


def _range_of(state: State, namespace: str, interest: Interest) -> Iterable[Span]:
    return (Span(interest.low, interest.high),)


_NEEDS: Final = reads(Thing.KEY, _range_of)


class Shared(Protocol):
    """What the streams of a node share: see `coord.node.rpc.etcd.watch.service`."""

    backend: Backend
    dispatcher: Dispatcher
    hub: WatchHub
    history_turn: asyncio.Lock
    quiet_since: dict[Watcher, tuple[float, WatchStream]]

    def header(self, revision: int) -> bytes: ...
    def keep_ticking(self) -> None: ...


class WatchStream(EtcdStream):
    """An open stream."""

    def __init__(self, shared: Shared, handle: StreamHandle) -> None:
        super().__init__(shared.backend, handle)
        self._shared = shared
        self._hub = shared.hub
        self._loop = asyncio.get_running_loop()
        self._watchers: dict[int, Watcher] = {}
        self._next_id = 0
        self._readable = EVERYTHING  # as of the last check of all watchers
        self._notices: deque[bytes] = deque()
        self._ready: deque[Watcher] = deque()
        self._work = asyncio.Event()
        self._sent = asyncio.Event()
        self._is_closed = False
        # ---- requested progress notices
        self._owed = 0
        self._ceiling = _NO_CEILING
        self._parked: list[Watcher] = []  # ready, but only with events above the ceiling
        self._future_start = (0, 0.0)  # the highest start revision, and when it was requested
        self._future_starts: dict[int, int] = {}  # by watch ID, if in the future when requested
        self._retry: asyncio.TimerHandle | None = None
        self._writer = self._loop.create_task(self._write_all())
        self._writer.add_done_callback(self._on_writer_done)

    # ---- requests

    async def on_message(self, message: pb.WatchRequest) -> None:
        match message.WhichOneof("request_union"):
            case "create_request":
                self._create(message.create_request)
            case "cancel_request":
                watcher = self._watchers.get(message.cancel_request.watch_id)
                if watcher is not None:
                    self._cancel(watcher)
            case "progress_request":
                self._owed += 1
                self._set_ceiling()
            case _:
                pass  # as in etcd
        while len(self._notices) > len(self._watchers) + _MAX_NOTICES:
            self._sent.clear()
            await self._sent.wait()

    def _create(self, request: pb.WatchCreateRequest) -> None:
        state = self.backend.state
        interest = _interest_in(request)
        watcher = Watcher(interest, request.start_revision or state.key_revision + 1, self._wake)
        reason = self._objection(request, interest)
        if not reason and not self._hub.add(watcher, self.handle.owner):
            reason = TOO_MANY
        if reason:
            self._notify(watch_id=_NO_ID, created=True, canceled=True, cancel_reason=reason)
            return
        watcher.watch_id = request.watch_id or self._new_id()
        watcher.id_field = pb.WatchResponse(watch_id=watcher.watch_id).SerializeToString()
        watcher.fragments = request.fragment
        self._watchers[watcher.watch_id] = watcher
        self._notify(watch_id=watcher.watch_id, created=True)
        if request.progress_notify:
            self._shared.quiet_since[watcher] = (self._loop.time(), self)
            self._shared.keep_ticking()
        if watcher.next_revision > state.key_revision + 1:
            highest = max(self._future_start[0], watcher.next_revision)
            self._future_start = (highest, self._loop.time())
            self._future_starts[watcher.watch_id] = watcher.next_revision
        if watcher.behind:
            self._wake(watcher)
        if self._owed:
            self._set_ceiling()  # or the notice would be older than this watcher

    def _objection(self, request: pb.WatchCreateRequest, interest: Interest) -> str:
        """Return why a watch is refused, or an empty text. Raises CallError to end the stream."""
        invalid = validate_keys(interest.low, request.range_end)
        if invalid is not None:
            return etcd_refusal(invalid).metadata.get("message", invalid.message)
        if len(request.filters) > _MAX_FILTERS:
            return f"a watch may have at most {_MAX_FILTERS} filters"
        self.check_rights()
        try:
            if self._readable is not EVERYTHING:
                self.backend.rules.check(self._call(), _NEEDS, interest)
        except CallError as error:
            if error.reason != "PERMISSION_DENIED":
                raise
            return DENIED
        if interest.high is not None and interest.high <= interest.low:
            return EMPTY_RANGE
        return DUPLICATE_ID if request.watch_id and request.watch_id in self._watchers else ""

    def _call(self) -> Call:
        call = self._shared.dispatcher.call(b"", self.handle.context)
        call.path = PATH
        return call

    def _new_id(self) -> int:
        while self._next_id in self._watchers:
            self._next_id += 1
        self._next_id += 1
        return self._next_id - 1

    def _cancel(self, watcher: Watcher, reason: str = "", compacted: int = 0) -> None:
        self._forget(self._watchers.pop(watcher.watch_id))
        self._notify(
            watch_id=watcher.watch_id,
            canceled=True,
            cancel_reason=reason,
            compact_revision=compacted,
        )

    def _forget(self, watcher: Watcher) -> None:
        self._shared.quiet_since.pop(watcher, None)
        self._future_starts.pop(watcher.watch_id, None)
        self._hub.remove(watcher, self.handle.owner)

    def check_rights(self) -> None:
        """Cancel the watchers whose keys the caller may no longer read. This runs before every
        response, so no event that follows a revocation is sent."""
        principal = self.handle.caller.principal
        if not self.backend.rules.hold or principal == INTERNAL:
            return
        grants = valid_grants(self.backend.state, principal)
        if grants is None:
            self.handle.fail(refusal(unauthenticated()))
            self._is_closed = True
            return
        readable = grants.within(DEFAULT_NAMESPACE).get(_READS_KEYS) or Intervals(())
        if readable is not self._readable and readable.spans != self._readable.spans:
            for watcher in list(self._watchers.values()):
                if not readable.covers(Span(watcher.interest.low, watcher.interest.high)):
                    self._cancel(watcher, DENIED)
        self._readable = EVERYTHING if readable.is_all else readable

    # ---- progress

    def notify_progress(self, watcher: Watcher) -> None:
        """Tell a watcher that has nothing to send up to which revision that is so."""
        is_stalled = len(self._notices) >= _MAX_NOTICES
        is_idle = not (watcher.is_ready or watcher.behind or is_stalled or self._owed)
        if is_idle and watcher.next_revision <= self.backend.state.key_revision + 1:
            self._notify(watch_id=watcher.watch_id)

    def _set_ceiling(self) -> None:
        """Fix the revision of the notices that are owed. A watcher may have resumed here from a
        node that was further ahead; then the notices wait until this node has caught up."""
        self._unpark()
        revision = self.backend.state.key_revision
        start, requested_at = self._future_start
        age_ms = self.backend.replicator.age_ms()
        is_current = age_ms is not None and age_ms <= (self._loop.time() - requested_at) * 1_000
        if start <= revision + 1 or is_current:
            self._ceiling = revision
        elif self._retry is None:
            self._retry = self._loop.call_later(_LOOK_AGAIN_S, self._look_again)
        self._work.set()

    def _look_again(self) -> None:
        self._retry = None
        if self._owed:
            self._set_ceiling()

    def _unpark(self) -> None:
        self._ceiling = _NO_CEILING
        self._ready.extend(self._parked)
        self._parked.clear()

    def _answer_progress_request(self) -> None:
        """A notice to the whole stream would make a watcher that starts later resume before its
        start. If there is one, each of the others gets its own notice."""
        header, starts = self._shared.header(self._ceiling), self._future_starts
        later = {watch_id for watch_id, start in starts.items() if start > self._ceiling + 1}
        for watch_id in self._watchers.keys() - later if later else (_NO_ID,):
            self._notices.append(header + pb.WatchResponse(watch_id=watch_id).SerializeToString())
        self._owed -= 1
        if not self._owed:
            self._unpark()

    # ---- responses

    def _notify(self, **fields: object) -> None:
        notice = pb.WatchResponse(**fields).SerializeToString()  # type: ignore[arg-type]
        self._notices.append(self._shared.header(self.backend.state.key_revision) + notice)
        self._work.set()

    def _wake(self, watcher: Watcher) -> None:
        watcher.is_ready = True
        self._ready.append(watcher)
        self._work.set()

    async def _write_all(self) -> None:
        while True:
            self.check_rights()
            if self._is_closed:
                return
            if self._notices:
                await self._write(self._notices.popleft())
                self._sent.set()
            elif self._ready:
                await self._serve(self._ready.popleft())
            elif self._ceiling != _NO_CEILING:
                self._answer_progress_request()
                await asyncio.sleep(0)
            else:
                self._work.clear()
                await self._work.wait()

    async def _serve(self, watcher: Watcher) -> None:
        """Give a watcher its turn."""
        if watcher.behind:
            batches = await self._read_history(watcher)
        else:
            batches = self._hub.take(watcher, self._ceiling)
        if not watcher.behind and not watcher.queue:
            watcher.is_ready = False
        elif (watcher.next_revision if watcher.behind else watcher.queue[0].first) > self._ceiling:
            self._parked.append(watcher)
        else:
            self._ready.append(watcher)
        if not batches:
            return
        quiet_since = self._shared.quiet_since
        if quiet_since.pop(watcher, None) is not None:
            quiet_since[watcher] = (self._loop.time(), self)
        if batches[0].size <= MESSAGE_BYTES:
            await self._send(watcher, batches)
        else:
            await self._send_parts(watcher, batches[0].split(fragments=watcher.fragments))

    async def _read_history(self, watcher: Watcher) -> list[Batch]:
        """Return the next events of a watcher that is behind. The node reads one page of history in
        each turn of its event loop."""
        async with self._shared.history_turn:
            await asyncio.sleep(0)
        self.check_rights()
        state = self.backend.state
        if self._is_closed or not watcher.behind:
            return []
        if compacted := compact_revision(watcher, state.kv):
            self._cancel(watcher, compacted=compacted)
            return []
        batch = catch_up(watcher, state, self._ceiling)
        return [] if batch is None else [batch]

    async def _send_parts(self, watcher: Watcher, parts: Iterator[Batch]) -> None:
        """Send the parts without anything between them, because clients expect that of
        fragments."""
        for part in parts:
            if self._is_closed:
                return
            if part.size > MAX_REVISION_BYTES:
                if self._watchers.get(watcher.watch_id) is watcher:
                    self._cancel(watcher, TOO_LARGE)
                return
            await self._send(watcher, [part])

    async def _send(self, watcher: Watcher, batches: list[Batch]) -> None:
        last = batches[-1]
        fields = [self._shared.header(last.last), watcher.id_field]
        size = 0
        for batch in batches:
            size += batch.size
            self._hub.events_sent += len(batch.changes)
        is_large = size > SMALL_BYTES
        if is_large:
            await self._reserve(size)
        try:
            fields += [batch.encoded() for batch in batches]
            if last.fragment:
                fields.append(_FRAGMENT_FIELD)
            await self._write(b"".join(fields))
        finally:
            if is_large:
                self._shared.dispatcher.room.give_back(self.handle.reader, size)

    async def _reserve(self, size: int) -> None:
        room = self._shared.dispatcher.room
        while True:
            try:
                await room.reserve(self.handle.reader, size, self._loop.time() + _WAIT_FOR_ROOM_S)
            except NoRoomError:
                await asyncio.sleep(_LOOK_AGAIN_S)
            else:
                return

    async def _write(self, message: bytes) -> None:
        try:
            await self.handle.write(message)
        except Exception:  # gRPC has no public type for this error; the stream has ended
            self._is_closed = True

    # ---- the end

    def _on_writer_done(self, writer: asyncio.Task[None]) -> None:
        """A client must never wait on a stream that nothing writes to any more."""
        is_bug = not writer.cancelled() and writer.exception() is not None
        self.handle.fail(errors.internal() if is_bug else errors.shutting_down())
        if is_bug:
            writer.result()  # the event loop logs it

    async def finish(self) -> None:
        """As in etcd, watches continue after the client has ended its side."""
        await self.handle.failed

    async def close(self) -> None:
        await super().close()
        self._is_closed = True
        self._work.set()
        if self._retry is not None:
            self._retry.cancel()
        self._remove_some()
        try:
            await wait_for_futures({self._writer}, timeout=LAST_WRITE_S)  # see `Outgoing.close`
        finally:
            self._writer.cancel()
            del self._writer
            self._ready.clear()
            self._parked.clear()

    def _remove_some(self) -> None:
        for _ in range(min(len(self._watchers), _CLOSED_PER_TURN)):
            self._forget(self._watchers.popitem()[1])
        if self._watchers:
            self._loop.call_soon(self._remove_some)


def _interest_in(request: pb.WatchCreateRequest) -> Interest:
    low, high = interval(request.key or b"\0", request.range_end)
    filters = request.filters[:_MAX_FILTERS]
    return Interest(
        low,
        high,
        puts=pb.WatchCreateRequest.NOPUT not in filters,
        deletes=pb.WatchCreateRequest.NODELETE not in filters,
        prev_kv=request.prev_kv,
    )
