"""A watch stream of etcd's protocol, without the client."""

from __future__ import annotations

from collections import defaultdict
from typing import Any

from coord.pb import etcd_rpc_pb2 as pb


class RawWatch:
    """It reads only when it is asked to. `events` has the events so far, by watch ID."""

    def __init__(self, channel: Any, metadata: tuple[tuple[str, str], ...] = ()) -> None:
        self.rpc = channel.stream_stream("/etcdserverpb.Watch/Watch")(metadata=metadata)
        self.events: defaultdict[int, list[Any]] = defaultdict(list)

    async def send(self, **fields: Any) -> None:
        await self.rpc.write(pb.WatchRequest(**fields).SerializeToString())

    async def read(self) -> pb.WatchResponse:
        """Return the next response, without what says which server it comes from."""
        response: pb.WatchResponse = pb.WatchResponse.FromString(await self.rpc.read())
        header = response.header
        header.cluster_id = header.member_id = header.raft_term = 0
        self.events[response.watch_id] += response.events
        return response

    async def notice(self) -> pb.WatchResponse:
        """Return the next response without events."""
        while (response := await self.read()).events:
            pass
        return response

    async def create(self, request: Any = None, **fields: Any) -> pb.WatchResponse:
        await self.send(create_request=request or fields)
        return await self.notice()

    async def cancel(self, watch_id: int) -> None:
        await self.send(cancel_request={"watch_id": watch_id})

    async def sync(self) -> pb.WatchResponse:
        """Request a progress notice, and return the next notice."""
        await self.send(progress_request={})
        return await self.notice()

    async def wait_for(self, watch_id: int, count: int) -> list[Any]:
        while len(self.events[watch_id]) < count:
            await self.read()
        return self.events[watch_id]

    def close(self) -> None:
        self.rpc.cancel()
