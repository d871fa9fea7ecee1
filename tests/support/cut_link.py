"""A TCP link that can be cut without anybody being told, as a partitioned network is."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable

from chaos.testbed.proxy import stop_listening


class Link:
    """Passes bytes on while it is whole."""

    def __init__(self, target: str) -> None:
        self.address = ""
        self.on_data: Callable[[bytes], object] = lambda _: None  # sees both directions
        self._host, _, port = target.rpartition(":")
        self._port = int(port)
        self._whole = asyncio.Event()
        self._whole.set()
        self._pumps: set[asyncio.Task[None]] = set()
        self._closed = False

    def cut(self) -> None:
        """From now on nothing arrives; connections stay open."""
        self._whole.clear()

    def mend(self) -> None:
        """What was held up arrives now."""
        self._whole.set()

    async def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            there, back = await asyncio.open_connection(self._host, self._port)
        except BaseException:
            writer.close()
            raise
        if self._closed:
            writer.close()
            back.close()
            return
        for source, sink in ((reader, back), (there, writer)):
            task = asyncio.create_task(self._pump(source, sink))
            self._pumps.add(task)
            task.add_done_callback(self._pumps.discard)

    async def reset(self) -> None:
        """End every connection that there is; new ones can be made."""
        pumps = list(self._pumps)
        for pump in pumps:
            pump.cancel()
        await asyncio.gather(*pumps, return_exceptions=True)

    async def close(self) -> None:
        """End every connection, including those that are still being set up."""
        self._closed = True
        await self.reset()

    async def _pump(self, source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        try:
            while data := await source.read(65_536):
                await self._whole.wait()
                self.on_data(data)
                sink.write(data)
                await sink.drain()
        except OSError:
            return
        finally:
            sink.close()
            with contextlib.suppress(OSError):
                await sink.wait_closed()


@contextlib.asynccontextmanager
async def link_to(target: str) -> AsyncIterator[Link]:
    """A link to `host:port` that listens on a free port of its own."""
    link = Link(target)
    server = await asyncio.start_server(link.accept, "127.0.0.1", 0)
    link.address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
    try:
        yield link
    finally:
        await stop_listening(server)
        await link.close()
        await server.wait_closed()
