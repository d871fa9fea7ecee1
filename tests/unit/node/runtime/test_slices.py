"""Work that coroutines share the turns of the event loop for."""

from __future__ import annotations

import asyncio
from collections import Counter

from coord.node.runtime.slices import TurnBudget


async def test_a_turn_is_exceeded_by_one_piece_at_most() -> None:
    budget, turn, done = TurnBudget(10), 0, Counter[int]()

    async def work(pieces: int) -> None:
        for _ in range(pieces):
            await budget.room()
            budget.spend(4)
            done[turn] += 4

    working = asyncio.gather(*[work(5) for _ in range(6)])
    while not working.done():
        await asyncio.sleep(0)
        turn += 1
    assert done.total() == 6 * 5 * 4
    assert set(done.values()) == {12}


async def test_little_work_waits_for_nothing() -> None:
    budget = TurnBudget(10)
    for _ in range(100):
        room = budget.room()
        try:
            room.send(None)
        except StopIteration:
            budget.spend(0)
            continue
        raise AssertionError("it waited")
