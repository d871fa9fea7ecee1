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
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Final

from agentnode.errors import NotConnectedError
from coord.client import Client, UnavailableError
from coord.client.transport.endpoints import VARIABLE
from coord.client.transport.stand_in import StandIn, stand_in

_HELP: Final = (
    'not connected to a cluster: do this inside `async with agent.connect("127.0.0.1:7400"):`, or '
    f"set {VARIABLE}"
)


class Connections:
    """The clients of one agent."""

    def __init__(self) -> None:
        self._clients: dict[AbstractEventLoop, list[Client]] = {}  # the innermost block last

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

    def current(self) -> Client:
        """Return the client to use here. Raises NotConnectedError if there is none."""
        loop = asyncio.get_running_loop()
        if clients := self._clients.get(loop):
            return clients[-1]
        if provider := _providers.get(loop):
            return provider()
        if stand_in() is not None or os.environ.get(VARIABLE, "").strip():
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


async def _open_session(client: Client) -> None:
    try:
        await client.open_session()
    except UnavailableError as error:
        nodes = ",".join(client.endpoints)
        message = f"no node is available at {nodes}: {error.message}"
        raise type(error)(message, error.reason, error.metadata, error.retryable) from None


_Place = tuple[AbstractEventLoop, StandIn | None]
_kept: dict[_Place, tuple[Client, AsyncGenerator[None]]] = {}


def _client_of(loop: AbstractEventLoop) -> Client:
    place = (loop, stand_in())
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
