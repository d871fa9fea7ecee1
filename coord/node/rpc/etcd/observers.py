"""v3electionpb.Election/Observe. Every node serves it from its own applied state. An observer that
reads slowly skips to the latest leader, so nothing is buffered for it."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterable
from dataclasses import field

from coord.common.records import dataclass
from coord.core.base.request import Event
from coord.core.kv.keys import KeyValue, validate_keys
from coord.node.rpc.call import Call
from coord.node.rpc.dispatcher import Dispatcher
from coord.node.rpc.etcd.locks import ELECTION, READS_CONTENDERS, leader_of, leader_response
from coord.node.rpc.etcd.streams import EtcdStream, EtcdStreams
from coord.node.rpc.services.context import Backend
from coord.node.rpc.status import etcd_refusal
from coord.node.rpc.streams.protocol import StreamHandle
from coord.node.runtime import errors
from coord.pb import etcd_election_pb2 as pb


@dataclass(slots=True)
class _Election:
    """The observers of one name. They share one search for its leader after each change."""

    observers: set[asyncio.Event] = field(default_factory=set)
    leader: KeyValue | None = None
    is_known: bool = False

    def changed(self) -> None:
        if self.is_known:  # otherwise its observers are awake, or waiting for their clients
            self.is_known = False
            for observer in self.observers:
                observer.set()


class Observer(EtcdStream):
    """One stream. Its client sends one request and ends its side."""

    def __init__(self, service: ObserveStreams, handle: StreamHandle) -> None:
        super().__init__(service.backend, handle)
        self._service = service
        self._request: pb.LeaderRequest | None = None

    async def on_message(self, message: pb.LeaderRequest) -> None:
        if self._request is not None:
            raise errors.invalid("Observe takes a single request")
        refused = validate_keys(message.name + b"/", b"")
        if refused is not None:
            raise etcd_refusal(refused)
        self._request = message

    async def finish(self) -> None:
        if self._request is None:
            raise errors.invalid("Observe needs a request")
        name, handle, changed = self._request.name, self.handle, asyncio.Event()
        call = self._service.call(self._request, handle)
        handle.failed.add_done_callback(lambda _: changed.set())
        election = self._service.add(name, changed)
        sent = 0
        try:
            while not handle.failed.done():
                changed.clear()
                self.backend.rules.check(call, READS_CONTENDERS, name)
                if not election.is_known:
                    election.leader, election.is_known = leader_of(self.backend.state, name), True
                leader = election.leader
                if leader is not None and leader.mod_revision != sent:
                    sent = leader.mod_revision
                    handle.put(leader_response(self.backend, leader))
                    await handle.outgoing.flushed()
                await changed.wait()
            handle.failed.result()
        finally:
            self._service.remove(name, changed)


class ObserveStreams(EtcdStreams[Observer]):
    """The streams, by the prefixes of their elections."""

    path = f"{ELECTION}Observe"
    message = pb.LeaderRequest

    def __init__(self, backend: Backend, dispatcher: Dispatcher) -> None:
        super().__init__(backend)
        self._dispatcher = dispatcher
        self._elections: dict[bytes, _Election] = {}
        self._lengths: Counter[int] = Counter()  # of the prefixes

    def open(self, handle: StreamHandle) -> Observer:
        self.keep_ticking()
        return Observer(self, handle)

    def call(self, request: pb.LeaderRequest, handle: StreamHandle) -> Call:
        """Return the call against which the access rules are checked."""
        call = self._dispatcher.call(request, handle.context)
        call.path = self.path
        return call

    def add(self, name: bytes, observer: asyncio.Event) -> _Election:
        election = self._elections.setdefault(name + b"/", _Election())
        election.observers.add(observer)
        self._lengths[len(name) + 1] += 1
        return election

    def remove(self, name: bytes, observer: asyncio.Event) -> None:
        observers = self._elections[name + b"/"].observers
        observers.remove(observer)
        if not observers:
            del self._elections[name + b"/"]
        self._lengths -= Counter([len(name) + 1])

    def on_applied(self, events: Iterable[Event]) -> None:
        for length in self._lengths:
            for _, key, _, _ in self.backend.state.ctx.key_changes:
                election = self._elections.get(key[:length])
                if election is not None:
                    election.changed()

    def on_restored(self) -> None:
        for election in self._elections.values():
            election.changed()
