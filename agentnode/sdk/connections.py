"""The clients with which an agent submits tasks.

`Agent.connect` opens one for the time of a block. Without such a block, COORD_ENDPOINTS names the
cluster, and its client is open until the event loop ends. `agentnode run` sets that variable, so
handlers submit to the cluster that they serve. A client belongs to one event loop.
`coord.testing` provides one for its event loop instead.
"""

from __future__ import annotations

import asyncio
import os
from asyncio import AbstractEventLoop
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Iterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager, suppress
from typing import Any, Final

from agentnode.config import WorkerConfig
from agentnode.errors import NotConnectedError
from agentnode.handler.registry import Registry
from coord.client import Client, UnavailableError
from coord.client.transport.endpoints import VARIABLE
from coord.client.transport.stand_in import StandIn, Target, served_cluster, stand_in

_HELP: Final = (
    'not connected to a cluster: do this inside `async with agent.connect("127.0.0.1:7400"):`, or '
    f"set {VARIABLE}. To run tasks in this process, use agent.run() or agent.serve()"
)


class Connections:
    """The clients of one agent."""

    def __init__(self) -> None:
        self._clients: dict[AbstractEventLoop, list[Client]] = {}  # the innermost block last
        self._served: set[Client] = set()

    @asynccontextmanager
    async def made(self, make: Callable[[], Client]) -> AsyncIterator[Client]:
        """Make a client, use it while the block runs, and close it."""
        async with make() as client, self.opened(client):
            yield client

    @asynccontextmanager
    async def opened(self, client: Client) -> AsyncIterator[Client]:
        """Use this client while the block runs. It stays open."""
        loop = asyncio.get_running_loop()
        clients = self._clients.setdefault(loop, [])
        clients.append(client)
        try:
            yield client
        finally:
            clients.remove(client)
            if not clients:
                del self._clients[loop]

    @asynccontextmanager
    async def served(self, client: Client) -> AsyncIterator[None]:
        """Like `opened`, for the client of `Agent.run` or `Agent.serve`."""
        self._served.add(client)
        try:
            async with self.opened(client):
                yield
        finally:
            self._served.remove(client)

    def connected(self) -> Client | None:
        """Return the client of the innermost `Agent.connect` block, preferably on this event loop.
        `Agent.run` always has another loop than the block."""
        here = asyncio._get_running_loop()
        blocks = sorted(self._clients.items(), key=lambda one: one[0] is here)
        found = [one for _, clients in blocks for one in clients if one not in self._served]
        return found[-1] if found else None

    def current(self) -> Client:
        """Return the client to use here. Raises NotConnectedError if there is none."""
        loop = asyncio.get_running_loop()
        if clients := self._clients.get(loop):
            return clients[-1]
        if provider := _providers.get(loop):
            return provider()
        if stand_in() or served_cluster() or os.environ.get(VARIABLE, "").strip():
            return _client_of(loop)
        raise NotConnectedError(_HELP)

    async def client(self) -> Client:
        """Return the client to use here, with a session. Raises NotConnectedError if there is none,
        and CoordError if the cluster does not answer."""
        client = self.current()
        if not client.session_id:
            await _open_session(client)
        return client


_providers: dict[AbstractEventLoop, Callable[[], Client]] = {}
StartWorker = Callable[[Registry, WorkerConfig], AbstractAsyncContextManager[object]]
_test_workers: dict[AbstractEventLoop, StartWorker] = {}


@contextmanager
def provided(client: Callable[[], Client]) -> Iterator[None]:
    """Let all agents on the running event loop use the client that `client` returns, except in a
    block of `Agent.connect`."""
    loop = asyncio.get_running_loop()
    _providers[loop] = client
    try:
        yield
    finally:
        del _providers[loop]


@contextmanager
def provided_workers(start: StartWorker) -> Iterator[None]:
    """Let `Agent.run` and `Agent.serve` use the workers of a test cluster on this event loop."""
    loop = asyncio.get_running_loop()
    _test_workers[loop] = start
    try:
        yield
    finally:
        del _test_workers[loop]


@asynccontextmanager
async def start_test_worker(registry: Registry, config: WorkerConfig) -> AsyncIterator[None]:
    """Run a worker of the test cluster during the block. The caller may have another event loop,
    as an application under Starlette's `TestClient` has."""
    loop = next(reversed(_test_workers))
    worker = _test_workers[loop](registry, config)

    async def on_loop(step: Coroutine[Any, Any, object]) -> None:
        is_here = loop is asyncio.get_running_loop()
        await (
            step if is_here else asyncio.wrap_future(asyncio.run_coroutine_threadsafe(step, loop))
        )

    await on_loop(worker.__aenter__())
    try:
        yield
    finally:
        await on_loop(worker.__aexit__(None, None, None))


async def _open_session(client: Client) -> None:
    try:
        await client.open_session()
    except UnavailableError as error:
        nodes = ",".join(client.endpoints)
        message = f"no node is available at {nodes}: {error.message}"
        raise type(error)(message, error.reason, error.metadata, error.retryable) from None


_Place = tuple[AbstractEventLoop, StandIn | Target | None]
_kept: dict[_Place, tuple[Client, AsyncGenerator[None]]] = {}


def _client_of(loop: AbstractEventLoop) -> Client:
    place = (loop, stand_in() or served_cluster())
    if place not in _kept:
        client = Client()
        keeping = _keep(place, client)
        _kept[place] = client, keeping
        with suppress(StopIteration):
            keeping.asend(None).send(None)  # runs to its yield, which registers it with the loop
    return _kept[place][0]


async def _keep(place: _Place, client: Client) -> AsyncGenerator[None]:
    """Keep a client open. When an event loop ends, it closes the generators that are still open."""
    try:
        async with client:
            yield
    finally:
        del _kept[place]
