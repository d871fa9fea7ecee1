"""Whatever happens to workers, leaders and connections: a reader gets each chunk of an attempt once
and in order, and a gap exactly where some are missing."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from random import Random

import pytest

from coord.client.output_types import OutputChunk, OutputEnd, OutputEvent, OutputGap, OutputReset
from coord.client.tasks import emitting, output_reader
from coord.client.tasks.slots import Key
from coord.node.runtime.output import turns
from coord.node.runtime.output.kept import KeptOutput
from tests.support.effort import seeds
from tests.support.output_world import Agent, Connection, OutputNode
from tests.support.waiting import eventually

STEPS = 200
TASKS = 4
SMALL = 100_000  # bytes that tasks and readers keep where there is little room


@pytest.fixture(autouse=True)
def without_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(turns, "TURN_S", 0.0)
    monkeypatch.setattr(turns, "MOST_A_TURN", 2)
    monkeypatch.setattr(emitting, "_PERIOD_S", 0.0)
    monkeypatch.setattr(emitting, "_RETRY_S", 0.0)
    monkeypatch.setattr(emitting, "_MAX_CHUNKS", 7)


class Play:
    """Random events, and what was emitted in each attempt. With `little_room`, chunks are large and
    get lost."""

    def __init__(self, seed: int, *, little_room: bool) -> None:
        self.random = Random(seed)
        self.little_room = little_room
        self.node = OutputNode(KeptOutput(2 * SMALL, SMALL) if little_room else None)
        self.agent = Agent(self.node)
        self.free = {self.node.submit() for _ in range(TASKS)}
        self.attempts: dict[str, list[int]] = defaultdict(list)
        self.emitted: dict[int, list[bytes]] = defaultdict(list)  # by fencing token
        self.ended: set[str] = set()
        self.uncertain: set[str] = set()  # another node has begun to lead since their end
        self.connections = [Connection(self.node) for _ in range(3)]
        self.logs: list[tuple[str, tuple[int, int], list[OutputEvent]]] = []

    async def run(self) -> None:
        steps = [self.claim, *[self.emit] * 6, self.follow, self.read, self.hold_up, self.end]
        steps += [self.cut_off, self.fail_over, self.lose_workers]
        weights = [4, *[4] * 6, 4, 6, 4, 1, 2, 1, 1]
        for _ in range(STEPS):
            (step,) = self.random.choices(steps, weights)
            await step()
            for _ in range(self.random.randrange(8)):
                await asyncio.sleep(0)
        await self.finish()

    async def claim(self) -> None:
        if self.free:
            task_id, token = self.node.claim()
            self.free.remove(task_id)
            self.agent.held[task_id, token] = None
            self.attempts[task_id].append(token)

    async def emit(self) -> None:
        for key in self.random.sample(sorted(self.agent.held), min(2, len(self.agent.held))):
            for _ in range(self.random.randrange(1, 5)):
                emitted = self.emitted[key[1]]
                size = self.random.choice((1, 1_000, 20_000)) if self.little_room else 1
                emitted.append(b"%d:%d " % (key[1], len(emitted)) * size)
                emitted[-1] = emitted[-1][: max(size, 30)]
                self.agent.emitter.emit(key, emitted[-1])

    async def follow(self) -> None:
        task_id = self.random.choice([*self.attempts, *self.free])
        after = (0, 0)
        if self.attempts[task_id] and self.random.random() < 0.5:
            token = self.random.choice(self.attempts[task_id])
            if self.emitted[token]:
                after = (token, self.random.randint(1, len(self.emitted[token])))
        events = self.random.choice(self.connections).follow(task_id, after)
        self.logs.append((task_id, after, events))

    async def read(self) -> None:
        self.random.choice(self.connections).read()

    async def hold_up(self) -> None:
        connection = self.random.choice(self.connections)
        if connection.stuck:
            connection.resume()
        connection.stuck = self.random.random() < 0.5
        connection.most_bytes = self.random.choice((1, 5_000, 1_000_000))

    async def cut_off(self) -> None:
        self.agent.cut_off = not self.agent.cut_off

    async def fail_over(self) -> None:
        self.node.fail_over()
        self.uncertain |= self.ended
        for connection in self.connections:
            connection.reconnect()
        self.agent.emitter.leader(self.node.term)

    async def lose_workers(self) -> None:
        self.node.lose_leases()
        self.free |= {task_id for task_id, _ in self.agent.held}
        self.agent.held.clear()

    async def end(self) -> None:
        if self.agent.held and not self.agent.cut_off:
            await self.complete(self.random.choice(sorted(self.agent.held)))

    async def complete(self, key: Key) -> None:
        await self.agent.emitter.flush((key,), 60)
        self.node.complete(key)
        del self.agent.held[key]
        self.agent.emitter.forget(key)
        self.ended.add(key[0])

    async def finish(self) -> None:
        """Let all tasks and all readers come to their end."""
        self.agent.cut_off = False
        while self.free:
            await self.claim()
        for key in list(self.agent.held):
            await self.complete(key)
        for connection in self.connections:
            connection.most_bytes = 1_000_000
            connection.resume()
        await eventually(lambda: not self.node.output.readers)
        for connection in self.connections:
            connection.read()

    def check(self) -> None:
        for task_id, after, events in self.logs:
            self.check_one(task_id, after, events)

    def check_one(self, task_id: str, after: tuple[int, int], events: list[OutputEvent]) -> None:
        token, number = after
        last_gap: OutputGap | None = None
        for event in events[:-1]:
            if isinstance(event, OutputChunk):
                if event.fencing_token != token:
                    assert token == 0 or number == 0, "there was no reset"
                    token = event.fencing_token
                number += 1
                assert event.number == number
                assert event.value == self.emitted[token][number - 1]
                last_gap = None
            elif isinstance(event, OutputReset):
                assert event.fencing_token > token
                assert number > 0, "there was nothing to reset"
                token, number, last_gap = event.fencing_token, 0, None
            else:
                assert isinstance(event, OutputGap)
                assert last_gap is None, "two gaps in a row"
                last_gap = event
                number += event.missing or 0
                assert event.missing != 0
                assert self.little_room or event.missing is None, "nothing was lost"
        assert isinstance(events[-1], OutputEnd)
        if last_gap is not None and last_gap.missing is None:
            assert self.little_room or task_id in self.uncertain
        else:
            assert number == len(self.emitted[self.attempts[task_id][-1]])


@pytest.mark.slow
@pytest.mark.parametrize("little_room", [False, True])
@pytest.mark.parametrize("seed", seeds(5, 12, 25))
async def test_readers_get_every_chunk_in_order_or_a_gap_where_some_are_missing(
    seed: int, little_room: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if little_room:
        monkeypatch.setattr(output_reader, "MAX_UNREAD_BYTES", SMALL)
    play = Play(seed, little_room=little_room)
    await play.run()
    assert play.logs
    play.check()
