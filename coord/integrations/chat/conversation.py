"""A conversation in the cluster: a topic with a record for the start and the end of each turn.

Submitting a turn's task is what accepts a message. Both the web process and the task record the
start, so either may die. The task records its own answer, and any reader records that of a task
that was cancelled or has died. Duplicates are harmless: see `records`.
The first record's headers are its turn's labels, by which `coord erase` finds the topic.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from contextlib import aclosing, closing, suppress
from typing import Final, NamedTuple

from coord.client import CoordError, FailedPreconditionError, NotFoundError, TaskState
from coord.client.durations import Duration
from coord.integrations.chat.actions import action_of
from coord.integrations.chat.attachments import Upload, read_file, store_file
from coord.integrations.chat.following import Follower, Viewer, read_parts
from coord.integrations.chat.parts import ChatError, Exchange, File, Status, position
from coord.integrations.chat.records import MAX_PAGE_TURNS, Records, start_key

MAX_UNFINISHED: Final = 10
MAX_TEXT_CHARS: Final = 100_000
MAX_ID_BYTES: Final = 128
_RECENT_TURNS: Final = 50
_SEARCHED_TURNS: Final = 10_000  # for a message that is edited or regenerated
_MAX_RESULT_BYTES: Final = 16_000  # of a tool in the browser, which travels as a decision's reason
_HEARTBEAT_S: Final = 15.0


class Decision(NamedTuple):
    """The answer to a request for approval. For a tool that runs in the browser, `reason` is its
    result or its error."""

    approval: str
    approved: bool
    reason: str


def check_id(what: str, value: str) -> None:
    if not value.isprintable() or not 0 < len(value.encode()) <= MAX_ID_BYTES or "/" in value:
        raise ChatError(
            400, f"The {what} ID must be 1 to {MAX_ID_BYTES} bytes of text without a slash."
        )


def check_message(message_id: str, text: str, *, has_files: bool) -> None:
    check_id("message", message_id)
    if not (text.strip() or has_files) or len(text) > MAX_TEXT_CHARS:
        raise ChatError(400, f"A message must have 1 to {MAX_TEXT_CHARS:,} characters of text.")


class Conversation:
    """One reader's view of the newest turns of a conversation, as of its last `load`."""

    def __init__(self, viewer: Viewer, prefix: str, expire_after_ms: Duration) -> None:
        self.name, self.topic = viewer.conversation, prefix + viewer.conversation
        self._viewer, self.client = viewer, viewer.client
        self._expire_after_ms = expire_after_ms
        self.records = Records(self.client, self.topic)

    @property
    def turns(self) -> list[Exchange]:
        """The loaded turns in the order in which they run, without those that were replaced."""
        return self.records.turns()

    @property
    def running(self) -> list[Exchange]:
        return [one for one in self.turns if one.status == "running"]

    @property
    def has_details(self) -> bool:
        """True if a loaded turn has attachments or a summary, or replaces other turns."""
        return any(one.files or one.replaces or one.summary for one in self.records.all.values())

    def before(self, turn: Exchange) -> list[Exchange]:
        return [one for one in self.turns if position(one.task_id) < position(turn.task_id)]

    def find(self, message_id: str) -> Exchange | None:
        return next((one for one in reversed(self.turns) if one.message_id == message_id), None)

    async def search(self, message_id: str, *, is_expected: bool = False) -> Exchange | None:
        """Find a message among the last 1,000 turns. Raises ChatError if it was replaced, or is
        older. A message that `is_expected` to exist counts as new only if that is certain."""
        if (turn := self.find(message_id)) is not None:
            return turn
        location = await self.records.locate(
            message_id, _SEARCHED_TURNS if is_expected else MAX_PAGE_TURNS
        )
        if location in ("present", "unmarked"):
            await self.extend(MAX_PAGE_TURNS)
        if (turn := self.find(message_id)) is not None:
            return turn
        if any(one.message_id == message_id for one in self.records.all.values()):
            raise ChatError(409, "This message is no longer current. Reload the conversation.")
        is_new = location == "absent" or self.records.is_whole
        if not is_new and (is_expected or location == "present"):
            raise ChatError(409, "This message is too far back. Send it as a new message.")
        return None

    async def load(self) -> None:
        """Read the new records, and add those of turns that have ended without one."""
        await self.records.read_newer(_RECENT_TURNS)
        for known in self.running:
            if (status := await self._status_of(known)) == "running":
                continue
            await self.records.read_newer()
            turn = self.records.all[known.task_id]
            if (turn.status, turn.retries) == ("running", known.retries):
                turn = turn.answered(await read_parts(self._viewer, turn.task_id, "remains"))
                with suppress(CoordError):  # a replacement may come after its journal has expired
                    if not await action_of(self.client, turn.task_id):
                        turn = turn._replace(action="")
                await self.write(turn.ended(status, turn.parts))

    async def extend(self, count: int) -> None:
        """Load older turns until there are `count`, as far as the limits of a request allow."""
        await self.records.read_older(count)

    async def page(
        self, limit: int = MAX_PAGE_TURNS, before: str = ""
    ) -> tuple[list[Exchange], str]:
        """Return the newest turns, or those `before` a cursor, and the cursor for older ones."""
        if not 0 < limit <= MAX_PAGE_TURNS:
            raise ChatError(400, f"The limit must be 1 to {MAX_PAGE_TURNS:,} turns.")
        records = await Records.at(self.client, self.topic, before) if before else self.records
        await records.read_older(limit)
        turns = records.turns()[-limit:]
        return [await self.current(one) for one in turns], records.cursor(turns)

    async def file(self, file_id: str) -> File:
        """Return an attachment with its data. Raises ChatError unless this conversation has it."""
        return await read_file(self.client, self.topic, file_id)

    async def create(self) -> None:
        """Create the topic, or postpone its expiry."""
        await self.client.topics.create(
            self.topic, max_age_ms=0, expire_after_ms=self._expire_after_ms
        )

    async def add(self, turn: Exchange, files: Sequence[Upload | File] = ()) -> Exchange:
        """Record the start of a turn whose task exists, after the attachments that are new."""
        labels = None
        if not self.records.all:
            task = await self.client.tasks.get(turn.task_id, omit_payload=True, omit_large=True)
            labels = task.labels
            await self.create()
        stored = [
            one
            if isinstance(one, File)
            else await store_file(self.client, self.topic, one, turn, labels)
            for one in files
        ]
        await self.write(turn := turn._replace(files=tuple(stored)), labels, start_key(turn))
        return self.records.all[turn.task_id]

    async def write(
        self, turn: Exchange, labels: Mapping[str, str] | None = None, key: str = ""
    ) -> None:
        """Record the state of a turn."""
        await self.client.topics.publish(
            self.topic, turn.record(), key=key or turn.status, headers=labels, create=False
        )
        await self.records.read_newer(_RECENT_TURNS)

    async def current(self, turn: Exchange) -> Exchange:
        """Return a turn with its answer so far."""
        if turn.status != "running":
            return turn
        return turn.answered(await read_parts(self._viewer, turn.task_id))

    async def decide(self, decisions: Iterable[Decision], user: str) -> None:
        """Answer those requests that are waiting for the user. The first decision is final."""
        turns = [await self.current(one) for one in self.running]
        asked = {one.approval: one for turn in turns for one in turn.asking}
        for decision in decisions:
            if (part := asked.pop(decision.approval, None)) is None:
                continue
            _, approved, reason = decision
            if part.in_browser and len(reason.encode()) > _MAX_RESULT_BYTES:
                approved, reason = False, "The result is larger than 16 kB."
            task, request, name = part.approval.split(":", 2)
            with suppress(FailedPreconditionError):  # the stream shows what happened instead
                await self.client.tasks.decide(
                    task, name, approve=approved, request_id=int(request), by=user, reason=reason
                )

    async def stop(self, *turns: Exchange) -> None:
        """Cancel turns, and keep what they have answered."""
        for turn in reversed(turns):
            with suppress(FailedPreconditionError, NotFoundError):  # it has just finished
                await self.client.tasks.cancel(turn.task_id, "stopped by the user")
        await self.load()

    async def follow(self, turn: Exchange) -> AsyncGenerator[Exchange]:
        """Yield the states of a turn until it has ended or needs the user's decision. An unchanged
        state is repeated now and then."""
        while (turn := self.records.all[turn.task_id]).status == "running":
            with closing(Follower(self._viewer, turn.task_id, "live")) as follower:
                follower.start(lambda: _beat(follower.changed))
                while not follower.has_ended:
                    await follower.wait()
                    if follower.needs_user:
                        follower.needs_user = False
                        if (paused := await self.current(turn)).asking:
                            yield paused
                            return
                    yield turn.answered(follower.parts())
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
            task = await self.client.tasks.get(turn.task_id, omit_payload=True, omit_large=True)
        except NotFoundError:
            return "failed"
        if not task.finished:
            return "running"
        return "stopped" if task.state is TaskState.CANCELLED else "failed"


async def _beat(changed: asyncio.Event) -> None:
    while True:
        await asyncio.sleep(_HEARTBEAT_S)
        changed.set()
