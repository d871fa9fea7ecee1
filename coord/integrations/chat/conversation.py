"""A conversation in the cluster: a topic with a record for the start and the end of each turn.

Submitting a turn's task is what accepts a message. Both the web process and the task record the
start, so either may die. The task records its own answer, and any reader records that of a task
that was cancelled or has died. Duplicates are harmless: the first record of the highest rank
counts. The first record's headers are its turn's labels, by which `coord erase` finds the topic.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Iterable, Mapping
from contextlib import aclosing, closing, suppress
from typing import Final, NamedTuple

from coord.client import FailedPreconditionError, NotFoundError, TaskState
from coord.client.durations import Duration
from coord.integrations.chat.following import Follower, Viewer, read_parts
from coord.integrations.chat.parts import Exchange, Status

MAX_TURNS: Final = 1_000
MAX_UNFINISHED: Final = 10
MAX_BYTES: Final = 8 * 1024 * 1024
MAX_TEXT_CHARS: Final = 100_000
MAX_ID_BYTES: Final = 128
_HEARTBEAT_S: Final = 15.0
_RANKS: Final = {"running": 0, "stopped": 1, "failed": 1, "completed": 2}


class ChatError(Exception):
    """A request that cannot be served, with its HTTP status."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


class Decision(NamedTuple):
    approval: str
    approved: bool
    reason: str


def check_id(what: str, value: str) -> None:
    if not value.isprintable() or not 0 < len(value.encode()) <= MAX_ID_BYTES or "/" in value:
        raise ChatError(
            400, f"The {what} ID must be 1 to {MAX_ID_BYTES} bytes of text without a slash."
        )


class Conversation:
    """One reader's view of a conversation, as of its last `load`."""

    def __init__(self, viewer: Viewer, prefix: str, expire_after_ms: Duration) -> None:
        self.name, self.topic = viewer.conversation, prefix + viewer.conversation
        self._viewer, self._client = viewer, viewer.client
        self._expire_after_ms = expire_after_ms
        self._turns: dict[str, Exchange] = {}
        self._offset = self._size = 0

    @property
    def turns(self) -> list[Exchange]:
        """The turns in the order in which they run."""
        return sorted(self._turns.values(), key=_position)

    @property
    def running(self) -> list[Exchange]:
        return [one for one in self.turns if one.status == "running"]

    def before(self, turn: Exchange) -> list[Exchange]:
        return [one for one in self.turns if _position(one) < _position(turn)]

    def find(self, message_id: str) -> Exchange | None:
        return next((one for one in self.turns if one.message_id == message_id), None)

    async def load(self) -> None:
        """Read the new records, and add those of turns that have ended without one."""
        await self._read()
        for turn in self.running:
            if (status := await self._status_of(turn)) == "running":
                continue
            await self._read()
            if self._turns[turn.task_id].status == "running":
                parts = await read_parts(self._viewer, turn.task_id, "remains")
                await self._write(turn.ended(status, parts))

    def check_new(self, message_id: str, text: str) -> None:
        """Raise ChatError unless this message can be added."""
        check_id("message", message_id)
        if not text.strip() or len(text) > MAX_TEXT_CHARS:
            raise ChatError(400, f"A message must have 1 to {MAX_TEXT_CHARS:,} characters of text.")
        if len(self._turns) >= MAX_TURNS or self._size >= MAX_BYTES:
            raise ChatError(409, "This conversation has reached its size limit. Start a new one.")

    async def create(self) -> None:
        """Create the topic, or postpone its expiry."""
        await self._client.topics.create(
            self.topic, max_age_ms=0, expire_after_ms=self._expire_after_ms
        )

    async def add(self, turn: Exchange) -> None:
        """Record the start of a turn whose task exists."""
        if self._turns:
            await self._write(turn)
        else:
            task = await self._client.tasks.get(turn.task_id, omit_payload=True, omit_large=True)
            await self.create()
            await self._write(turn, task.labels)

    async def current(self, turn: Exchange) -> Exchange:
        """Return a turn with its answer so far."""
        if turn.status != "running":
            return turn
        return turn._replace(parts=await read_parts(self._viewer, turn.task_id))

    async def decide(self, decisions: Iterable[Decision], user: str) -> None:
        """Answer those requests that are waiting for the user. The first decision is final."""
        turns = [await self.current(one) for one in self.running]
        asked = {one.approval for turn in turns for one in turn.asking}
        for approval, approved, reason in decisions:
            if approval in asked:
                asked.remove(approval)
                task, request, name = approval.split(":", 2)
                with suppress(FailedPreconditionError):  # the stream shows what happened instead
                    await self._client.tasks.decide(
                        task,
                        name,
                        approve=approved,
                        request_id=int(request),
                        by=user,
                        reason=reason,
                    )

    async def stop(self, *turns: Exchange) -> None:
        """Cancel turns, and keep what they have answered."""
        for turn in reversed(turns):
            with suppress(FailedPreconditionError, NotFoundError):  # it has just finished
                await self._client.tasks.cancel(turn.task_id, "stopped by the user")
        await self.load()

    async def follow(self, turn: Exchange) -> AsyncGenerator[Exchange]:
        """Yield the states of a turn until it has ended or needs the user's decision. An unchanged
        state is repeated now and then."""
        while (turn := self._turns[turn.task_id]).status == "running":
            with closing(Follower(self._viewer, turn.task_id, "live")) as follower:
                follower.start(lambda: _beat(follower.changed))
                while not follower.has_ended:
                    await follower.wait()
                    if follower.needs_user:
                        follower.needs_user = False
                        if (paused := await self.current(turn)).asking:
                            yield paused
                            return
                    yield turn._replace(parts=follower.parts())
                follower.parts()  # raises if the end was an error
            await self.load()
        yield turn

    async def follow_to_end(self, turn: Exchange) -> AsyncGenerator[Exchange]:
        """Follow a turn that a newer message waits for. The user has moved on, so stop the turn if
        it needs their decision."""
        while True:
            async with aclosing(self.follow(turn)) as states:
                async for state in states:
                    if not state.asking:
                        yield state
            if state.status != "running":
                return
            await self.stop(turn)

    async def _status_of(self, turn: Exchange) -> Status:
        try:
            task = await self._client.tasks.get(turn.task_id, omit_payload=True, omit_large=True)
        except NotFoundError:
            return "failed"
        if not task.finished:
            return "running"
        return "stopped" if task.state is TaskState.CANCELLED else "failed"

    async def _write(self, turn: Exchange, labels: Mapping[str, str] | None = None) -> None:
        await self._client.topics.publish(self.topic, turn.record(), headers=labels, create=False)
        await self._read()

    async def _read(self) -> None:
        while True:
            try:
                page = await self._client.topics.read(self.topic, self._offset, limit=1_000)
            except NotFoundError:
                if self._turns:  # it was deleted during this request
                    raise
                return
            for message in page.messages:
                turn = Exchange.from_record(message.json())
                known = self._turns.get(turn.task_id)
                if known is None or _RANKS[turn.status] > _RANKS[known.status]:
                    self._turns[turn.task_id] = turn
                self._size += len(message.value)
            self._offset = page.next_offset
            if not page.more:
                return


def _position(turn: Exchange) -> tuple[int, str]:
    return len(turn.task_id), turn.task_id


async def _beat(changed: asyncio.Event) -> None:
    while True:
        await asyncio.sleep(_HEARTBEAT_S)
        changed.set()
