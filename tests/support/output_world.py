"""The way of output through all its parts but the network: what handlers emit goes through the
buffers of a worker to the leader's memory, and from there to the readers of a client."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any

from coord.client.output_types import OutputEvent
from coord.client.tasks.emitting import Emitter
from coord.client.tasks.output_reader import Reader as ClientReader
from coord.client.tasks.slots import Key
from coord.client.transport.errors import UnavailableError
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.request import RequestId
from coord.core.batch import Applied, Batch, Command, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.machine import Machine
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.queries import check_held
from coord.core.tasks.spec import TaskSpec
from coord.core.waits.commands import WaitTask
from coord.node.codec import wire
from coord.node.rpc.streams.output import encode_news
from coord.node.runtime.output.kept import Chunk, KeptOutput
from coord.node.runtime.output.task_output import Feed, Reader, TaskOutput
from coord.pb import output_pb2 as pb
from coord.pb.common_pb2 import ItemError
from coord.pb.task_pb2 import ItemResult

LEASE_MS = 1_000


def chunks(*numbers: int, size: int = 1) -> list[Chunk]:
    """Chunks as a node keeps them."""
    found = []
    for number in numbers:
        message = pb.OutputChunk(number=number, data=b"%d" % number * size)
        found.append((number, wire.field(3, message.SerializeToString())))
    return found


class Leadership:
    """What the parts of a node are told of the leadership."""

    leader_id = "n1"
    members: dict[str, Any] = {}  # noqa: RUF012 - nobody changes it

    def __init__(self, is_leader: bool) -> None:
        self.is_leader = is_leader


class OutputNode:
    """The replicated state, and the output at the node that leads."""

    def __init__(self, kept: KeptOutput | None = None) -> None:
        self.machine = Machine()
        self.now_ms = 1
        self.term = 1
        self.kept = kept
        self.output = self._new_output()
        self.apply(OpenSession(60_000_000, b"n"))

    def _new_output(self) -> TaskOutput:
        output = TaskOutput(
            lambda: self.machine.state, lambda: self.now_ms, asyncio.get_running_loop(), self.kept
        )
        output.on_leader_change(Leadership(is_leader=True))
        output.led_since(self.machine.revision)
        return output

    def apply(self, *commands: Command, session: int = 0) -> Applied:
        identity = RequestId(session, 0, 0) if session else None
        requests = [Request(command, identity) for command in commands]
        applied = self.machine.apply(Batch(self.now_ms, 1_000_000, requests))
        self.output.on_applied(applied.events)
        return applied

    def submit(self) -> str:
        self.apply(SubmitTasks([TaskSpec("q", b"", max_attempts=1_000)]))
        return next(reversed(list(self.machine.state.tasks.values()))).task_id

    def claim(self) -> Key:
        """Take the next task; its id and its fencing token."""
        (reply,) = self.apply(ClaimTasks(("q",), 1, LEASE_MS, "w"), session=1).replies
        task_id, token, *_ = reply.tasks[0]  # type: ignore[union-attr]
        return task_id, token

    def complete(self, key: Key) -> None:
        self.apply(CompleteTasks([CompleteItem(*key, b"")]), session=1)

    def suspend(self, key: Key) -> None:
        """Let a task wait for a signal."""
        self.apply(RaiseLevel(HIGHEST_LEVEL), WaitTask(*key, "k", ("answer",), None), session=1)

    def lose_leases(self) -> None:
        """Let all leases run out, and the tasks come back."""
        for _ in range(3):
            self.now_ms += 100_000
            self.apply()

    def fail_over(self) -> None:
        """Another node leads: its memory is empty."""
        self.term += 1
        self.output.on_leader_change(Leadership(is_leader=False))
        self.output = self._new_output()

    async def emit(self, items: Sequence[pb.EmitItem], term: int) -> list[ItemResult]:
        """What a node does with a request of this kind."""
        results = []
        if term != self.term:
            return [ItemResult() for _ in items]
        for item in items:
            refused = check_held(self.machine.state, item.task_id, item.fencing_token)
            if refused is None:
                found = [(c.number, wire.field(3, c.SerializeToString())) for c in item.chunks]
                self.output.add(item.task_id, item.fencing_token, found)
                results.append(ItemResult())
            else:
                results.append(ItemResult(error=ItemError(reason=refused.reason.value)))
        return results


class Connection:
    """The readers of one client, and how it takes what the node sends. While it is `stuck`, it
    takes nothing."""

    def __init__(self, node: OutputNode) -> None:
        self.node = node
        self.stuck = False
        self.most_bytes = 1_000_000
        self.readers: dict[int, ClientReader] = {}
        self.log: dict[int, list[OutputEvent]] = {}
        self._feed = Feed(self._deliver)
        self._open: list[Reader] = []

    def follow(self, task_id: str, after: tuple[int, int] = (0, 0)) -> list[OutputEvent]:
        """Begin to read. What is read comes into the list."""
        name = len(self.readers) + 1
        self.readers[name] = ClientReader(task_id, after, 60_000)
        self.log[name] = []
        self._begin(name)
        return self.log[name]

    def reconnect(self) -> None:
        """Go on with a new stream at the node that leads now."""
        for reader in self._open:
            self.node.output.close(reader)
        self._open.clear()
        self._feed = Feed(self._deliver)
        for name, reader in self.readers.items():
            if not reader.is_over:
                self._begin(name)

    def read(self) -> None:
        """Let everybody read what has come."""
        for name, reader in self.readers.items():
            if not reader.is_over:
                self.log[name] += reader.events()

    def resume(self) -> None:
        self.stuck = False
        self._deliver()

    def _begin(self, name: int) -> None:
        reader = self.readers[name]
        self._open.append(Reader(self._feed, name, reader.task_id, *reader.came))
        self.node.output.open(self._open[-1])

    def _deliver(self) -> None:
        if self.stuck:
            return
        for news in self.node.output.take(self._feed, self.most_bytes):
            message = pb.TaskNews.FromString(encode_news(news))
            self.readers[message.id].take(message)
        self.node.output.again(self._feed)


class Agent:
    """A worker that emits. While it is `cut_off`, nothing of it arrives."""

    def __init__(self, node: OutputNode) -> None:
        self.node = node
        self.cut_off = False
        self.held: dict[Key, None] = {}
        self.emitter = Emitter(lambda: self.held, self._send)
        self.emitter.leader(1)

    async def _send(self, items: Sequence[pb.EmitItem], term: int) -> list[ItemResult]:
        await asyncio.sleep(0)
        if self.cut_off:
            raise UnavailableError("cut off", "UNREACHABLE", retryable=True)
        return await self.node.emit(items, term)
