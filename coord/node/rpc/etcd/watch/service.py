"""The watch streams of a node. Every node serves them from its own applied state."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from itertools import islice
from typing import Final

from coord.core.base.request import Event
from coord.node.rpc.dispatcher import Dispatcher
from coord.node.rpc.etcd.streams import EtcdStreams, header_of
from coord.node.rpc.etcd.watch.stream import PATH, WatchStream
from coord.node.rpc.services.context import Backend
from coord.node.rpc.streams.protocol import StreamHandle
from coord.node.runtime.key_watches.hub import Watcher
from coord.pb import etcd_rpc_pb2 as pb

PROGRESS_INTERVAL_S: Final = 5.0
_MAX_NOTIFIED: Final = 50  # in a tick, so that many idle watchers cost little


class WatchStreams(EtcdStreams[WatchStream]):
    """The streams, and what they share. `quiet_since` has the watchers that want periodic progress
    notices, in the order of their last responses."""

    path = PATH
    message = pb.WatchRequest

    def __init__(self, backend: Backend, dispatcher: Dispatcher) -> None:
        super().__init__(backend)
        self.dispatcher = dispatcher
        self.hub = backend.key_watches
        self.history_turn = asyncio.Lock()
        self.quiet_since: dict[Watcher, tuple[float, WatchStream]] = {}
        self._header = (-1, -1, b"")

    def open(self, handle: StreamHandle) -> WatchStream:
        self.keep_ticking()
        return WatchStream(self, handle)

    def header(self, revision: int) -> bytes:
        """Return the header with this revision, as a field of a WatchResponse."""
        known_term, known_revision, data = self._header
        term = self.backend.leadership.term
        if known_revision != revision or known_term != term:
            data = pb.WatchResponse(header=header_of(self.backend, revision)).SerializeToString()
            self._header = (term, revision, data)
        return data

    def on_applied(self, events: Iterable[Event]) -> None:
        self.hub.on_applied()

    def on_restored(self) -> None:
        self.hub.on_restored(self.backend.state)

    @property
    def has_periodic_work(self) -> bool:
        return bool(self.quiet_since) or self.backend.rules.hold

    def tick(self) -> None:
        super().tick()
        if self.backend.rules.hold:
            for stream in self.streams:
                stream.check_rights()
        now = asyncio.get_running_loop().time()
        due = [
            (watcher, stream)
            for watcher, (since, stream) in islice(self.quiet_since.items(), _MAX_NOTIFIED)
            if now - since >= PROGRESS_INTERVAL_S
        ]
        for watcher, stream in due:
            del self.quiet_since[watcher]
            self.quiet_since[watcher] = (now, stream)
            stream.notify_progress(watcher)
