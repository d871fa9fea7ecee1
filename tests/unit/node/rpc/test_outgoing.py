"""The end of what a stream has to say."""

from __future__ import annotations

import asyncio
import gc

import pytest

from coord.node.rpc.streams import outgoing
from coord.node.rpc.streams.answer_room import Account, AnswerRoom
from coord.node.rpc.streams.outgoing import Outgoing
from tests.support.waiting import eventually


class Wire:
    """Takes messages while it is open."""

    def __init__(self) -> None:
        self.begun: list[bytes] = []
        self.written: list[bytes] = []
        self.open = asyncio.Event()

    async def write(self, message: bytes) -> None:
        self.begun.append(message)
        await self.open.wait()
        self.written.append(message)


async def test_a_stream_does_not_end_in_the_middle_of_a_message() -> None:
    wire = Wire()
    out = Outgoing(wire.write)
    out.put(b"on its way")
    await eventually(lambda: wire.begun)
    out.put(b"too late")
    closing = asyncio.create_task(out.close())
    await asyncio.sleep(0)
    out.put(b"later still")
    assert not closing.done()
    wire.open.set()
    await asyncio.wait_for(closing, 5)
    assert wire.written == [b"on its way"]


async def test_a_message_that_nobody_takes_does_not_hold_up_the_end(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(outgoing, "LAST_WRITE_S", 0.01)
    wire = Wire()
    out = Outgoing(wire.write)
    out.put(b"stuck")
    await eventually(lambda: wire.begun)
    await asyncio.wait_for(out.close(), 5)
    assert wire.written == []


async def test_a_failed_write_is_no_unhandled_error():
    async def write(message):
        raise OSError("the client is gone")

    unhandled = []
    asyncio.get_running_loop().set_exception_handler(lambda loop, about: unhandled.append(about))
    out = Outgoing(write)
    out.put(b"answer")
    await out.flushed()
    del out
    gc.collect()
    assert not unhandled


async def test_a_call_that_is_cancelled_while_it_closes_frees_its_bytes():
    wire, room = Wire(), AnswerRoom()
    out = Outgoing(wire.write, Account(room, "client"))
    out.put(b"stuck")
    await eventually(lambda: wire.begun)
    closing = asyncio.create_task(out.close())
    await asyncio.sleep(0)
    closing.cancel()
    await asyncio.wait([closing])
    assert room.bytes_held == 0
    await asyncio.wait_for(out.flushed(), 5)
