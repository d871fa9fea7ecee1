"""A sample call of every method of the coordination primitives, for `test_client_paths.py`."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any

from tests.support.client_samples import Cluster, Face, new, sample


def _method(face: Face, name: str) -> Any:
    part, _, method = name.partition(".")
    return getattr(getattr(face.client, part), method)


async def _entered(face: Face, name: str, *args: Any) -> Any:
    """What a context manager yields, after its block has ended."""

    def block() -> Any:
        with _method(face, name)(*args) as held:
            return held

    if face.blocking:
        return await asyncio.to_thread(block)
    async with _method(face, name)(*args) as held:
        return held


async def _first(face: Face, name: str, *args: Any) -> Any:
    def first() -> Any:
        with contextlib.closing(_method(face, name)(*args)) as items:
            return next(items)

    if face.blocking:
        return await asyncio.to_thread(first)
    async with contextlib.aclosing(_method(face, name)(*args)) as items:
        return await anext(items)


@sample("locks.lock_all")
@sample("locks.explain")
async def _(face: Face, _: Cluster) -> None:
    names = [new("l"), new("l")]
    held = await _entered(face, "locks.lock_all", names)
    assert ({one.name for one in held.fence}, held.lost.is_set()) == (set(names), True)
    assert not (await face.call("locks.explain", names[0])).lock.held


@sample("semaphores.acquire")
@sample("semaphores.release")
@sample("semaphores.hold")
@sample("semaphores.get")
@sample("semaphores.list")
async def _(face: Face, _: Cluster) -> None:
    name = new("s") + "/"
    grant = await face.call("semaphores.acquire", name, 3, permits=2)
    assert await face.call("kv.put", name, "v", fence=grant.fence) > grant.fencing_token
    assert (await _entered(face, "semaphores.hold", name, 3)).fencing_token > grant.fencing_token
    assert [one.permits_used for one in await face.call("semaphores.list", name)] == [2]
    await face.call("semaphores.release", grant)
    assert await face.call("semaphores.get", name) is None


@sample("barriers.wait")
@sample("barriers.get")
@sample("barriers.list")
async def _(face: Face, _: Cluster) -> None:
    name = new("b") + "/"
    passes = await asyncio.gather(*(face.call("barriers.wait", name, 2) for _ in range(2)))
    assert sorted(one.index for one in passes) == [0, 1]
    assert await face.call("barriers.get", name) is None
    assert await face.call("barriers.list", name) == []


@sample("elections.campaign")
@sample("elections.proclaim")
@sample("elections.resign")
@sample("elections.lead")
@sample("elections.leader")
@sample("elections.observe")
@sample("elections.get")
@sample("elections.list")
async def _(face: Face, _: Cluster) -> None:
    name = new("e") + "/"
    grant = await face.call("elections.campaign", name, "first")
    await face.call("elections.proclaim", grant, "second")
    assert (await _first(face, "elections.observe", name)).value == b"second"
    assert await face.call("elections.list", name) == [await face.call("elections.get", name)]
    await face.call("elections.resign", grant)
    assert (await _entered(face, "elections.lead", name)).fencing_token > grant.fencing_token
    assert await face.call("elections.leader", name) is None


@sample("groups.join")
@sample("groups.update")
@sample("groups.leave")
@sample("groups.member")
@sample("groups.members")
@sample("groups.observe")
@sample("groups.get")
@sample("groups.list")
async def _(face: Face, _: Cluster) -> None:
    name = new("g") + "/"
    grant = await face.call("groups.join", name, "first")
    await face.call("groups.update", grant, "second")
    await _entered(face, "groups.member", name)
    assert [one.value for one in await _first(face, "groups.observe", name)] == [b"second"]
    assert await face.call("groups.list", name) == [await face.call("groups.get", name)]
    await face.call("groups.leave", grant)
    assert await face.call("groups.members", name) == ()
