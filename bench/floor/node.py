"""The process of one node of the bare loop.

`python -m bench.floor.node FILE PORT` follows, and `python -m bench.floor.node FILE PORT FOLLOWERS`
leads: FOLLOWERS has the ports of the others, which must listen already, with commas between them.
It may be empty. FILE receives the log.
"""

from __future__ import annotations

import asyncio
import gc
import sys
from collections.abc import Sequence
from pathlib import Path

import grpc.aio
import uvloop

from bench.floor.disk import Disk
from bench.floor.follower import Follower
from bench.floor.leader import Handlers, Leader
from bench.floor.wire import GRPC_OPTIONS, HOST, READ_BYTES
from coord.security.channels import add_port


async def follow(disk: Disk, port: int) -> None:
    server = await asyncio.start_server(Follower(disk).follow, HOST, port, limit=READ_BYTES)
    await server.serve_forever()


async def lead(disk: Disk, port: int, followers: Sequence[int]) -> None:
    """Serve clients until a follower ends."""
    links = [await asyncio.open_connection(HOST, one, limit=READ_BYTES) for one in followers]
    leader = Leader(disk, [writer for _, writer in links])
    server = grpc.aio.server(options=GRPC_OPTIONS)
    server.add_generic_rpc_handlers((Handlers(leader),))
    add_port(server, f"{HOST}:{port}")
    async with asyncio.TaskGroup() as tasks:
        for node, (reader, _) in enumerate(links, start=1):
            tasks.create_task(leader.listen(node, reader))
        tasks.create_task(leader.replicate())
        await server.start()


async def run(file: Path, port: int, followers: Sequence[int] | None) -> None:
    disk = Disk(file)
    if followers is None:
        await follow(disk, port)
    else:
        await lead(disk, port, followers)


def main(file: str, port: str, followers: str | None = None) -> None:
    gc.disable()  # runs are short, and all tasks are kept and would be looked at
    others = None if followers is None else [int(one) for one in followers.split(",") if one]
    uvloop.run(run(Path(file), int(port), others))


if __name__ == "__main__":
    main(*sys.argv[1:])
