"""Reads a bounded part of a conversation's topic, from its end, and merges each turn's records.

The key of a message says what it is, so a reader can skip attachments without downloading them.
A message without a key is a turn. An attachment or a summary is an extra field in a copy of its
turn's first record."""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from itertools import groupby
from typing import Final, Literal

from coord.client import Client, NotFoundError, OffsetError, TopicMessage
from coord.integrations.chat.parts import ChatError, Exchange, position

Location = Literal["present", "absent", "unmarked", "unsearched"]
"""What the keys say about a message. It may be in records without keys, or beyond the search."""

MAX_PAGE_TURNS: Final = 1_000
FILE_KEY: Final = "file:"  # followed by the digest of its data
SUMMARY_KEY: Final = "summary"
_MESSAGE_KEY: Final = "message:"  # followed by the ID of the message that starts a turn
_REPLACING_KEY: Final = "replacing:"  # the same, if the turn replaces others
_MAX_BYTES: Final = 16 * 1024 * 1024  # of the older records that one reader loads
_MAX_MESSAGES: Final = 4_000  # likewise
_MAX_CURSOR_OFFSETS: Final = 100
_CURSOR: Final = re.compile(
    rf"(t[0-9]{{1,19}})((?:\.[1-9][0-9]{{0,17}}){{1,{_MAX_CURSOR_OFFSETS + 1}}})"
)


def start_key(turn: Exchange) -> str:
    return (_REPLACING_KEY if turn.replaces else _MESSAGE_KEY) + turn.message_id


async def read_message(client: Client, topic: str, offset: int, key: str) -> TopicMessage | None:
    """Return the message at an offset, if it has this key."""
    try:
        page = await client.topics.read(topic, offset, limit=1)
    except NotFoundError, OffsetError:
        return None
    return next((one for one in page.messages if (one.offset, one.key) == (offset, key)), None)


class Records:
    """The records from some offset to the end of the topic, or up to a cursor. `all` has the turns
    that they mention by task ID, including replaced ones."""

    def __init__(self, client: Client, topic: str) -> None:
        self._topics, self._topic = client.topics, topic
        self.all: dict[str, Exchange] = {}
        self._best: dict[str, int] = {}  # by task ID: the offset of the record that counts
        self._starts: dict[str, int] = {}  # by task ID: the offset of its first record
        self._topic_id = self._first = 0
        self._low = self._high = 0  # the offsets that were read, without `_high`
        self._ceiling = ""  # the task ID from which on turns belong to a newer page
        self._bytes = self._messages = 0

    @classmethod
    async def at(cls, client: Client, topic: str, cursor: str) -> Records:
        """Return a reader of the turns that precede a page."""
        if (match := _CURSOR.fullmatch(cursor)) is None:
            raise ChatError(400, "The cursor is invalid. Pass the one from the previous page.")
        records, (end, *others) = cls(client, topic), map(int, match[2][1:].split("."))
        if await records._open():
            records._ceiling, records._low = match[1], min(end, records._high)
            for offset in {one for one in others if records._first <= one < records._high}:
                if records._bytes < _MAX_BYTES:
                    found = await records._index(offset, offset + 1)
                    records._bytes += sum(one.size_bytes for one in found if _is_turn(one))
                    await records._take(found)
        return records

    def turns(self) -> list[Exchange]:
        """Return the turns in order, without replaced ones and without gaps. The end of a much
        older turn can be among the records, if an operator has retried it."""
        names = sorted(self.all.keys() - self.hidden(), key=position)
        if self._ceiling:
            names = [one for one in names if position(one) < position(self._ceiling)]
        if not self.is_whole:
            floor = min((position(one) for one in self._started()), default=None)
            names = [one for one in names if floor is not None and position(one) >= floor]
        return [self.all[one] for one in names]

    def hidden(self) -> set[str]:
        """Return the task IDs of replaced turns. A turn that has acted is never hidden: the
        replacement fails if it finds that out, and is hidden instead."""
        acted, found = {name for name, one in self.all.items() if one.action}, set[str]()
        for turn in self.all.values():
            is_refused = turn.status == "failed" and not acted.isdisjoint(turn.replaces)
            found.update([turn.task_id] if is_refused else turn.replaces)
        return found - acted

    def cursor(self, page: Sequence[Exchange]) -> str:
        """Return the cursor for the turns that precede a page, or "". It names the page's first
        turn, the offset at which to continue, and the later records that concern older turns."""
        ceiling = page[0].task_id if page else self._ceiling
        hidden = self.hidden()
        older = {one for one in self.all.keys() - hidden if position(one) < position(ceiling)}
        if not ceiling or (self.is_whole and not older):
            return ""
        end = max(self._low, self._starts.get(ceiling, 0) if page else 0)

        def precedes(name: str) -> bool:
            return position(name) < position(ceiling) and self._starts.get(name, 0) < end

        wanted = older | {
            one.task_id for one in self.all.values() if any(map(precedes, one.replaces))
        }
        offsets = {at.get(one, 0) for one in wanted for at in (self._best, self._starts)}
        later = sorted(one for one in offsets if one >= end)[:_MAX_CURSOR_OFFSETS]
        return ".".join(map(str, (ceiling, end, *later)))

    async def read_newer(self, count: int = 0) -> None:
        """Read the records that were added since the last call, or at first the last `count` turns.
        Raises NotFoundError if the topic was deleted in between."""
        if not self._topic_id:
            if await self._open():
                await self.read_older(count)
            return
        while True:
            page = await self._topics.read(
                self._topic, self._high, limit=1_000, topic_id=self._topic_id, omit_values=True
            )
            await self._take(page.messages)
            self._high = page.next_offset
            if not page.more:
                return

    async def read_older(self, count: int) -> None:
        """Read older records until there are `count` turns, or a limit is reached."""
        while not self.is_whole and self._messages < _MAX_MESSAGES:
            missing = count - len(self.turns())
            if missing <= 0 or (self._bytes >= _MAX_BYTES and self._started()):
                return
            found = await self._preceding(self._low, min(max(2 * missing, 20), 1_000))
            taken: list[TopicMessage] = []
            while found and (self._bytes < _MAX_BYTES or not taken):
                taken.append(found.pop())
                self._bytes += taken[-1].size_bytes if _is_turn(taken[-1]) else 0
            await self._take(taken[::-1])
            self._messages += len(taken)
            self._low = taken[-1].offset if taken else self._first

    async def locate(self, message_id: str, turns: int = MAX_PAGE_TURNS) -> Location:
        """Search the keys of about so many unread turns for the start of one with this message."""
        keys = (_MESSAGE_KEY + message_id, _REPLACING_KEY + message_id)
        offset, has_unmarked = self._low, False
        async with aclosing(self._unread(1_000, 2 * turns)) as messages:
            async for one in messages:
                if one.key in keys:
                    return "present"
                # Without a key, headers mark the record that a completed task has published.
                has_unmarked |= not one.key and (not one.headers or one.offset == self._first)
                offset = one.offset
        return "unmarked" if has_unmarked else "absent" if offset <= self._first else "unsearched"

    @property
    def is_whole(self) -> bool:
        """True if the records begin with the topic's first."""
        return self._low <= self._first

    async def may_have_ended(self, turn: Exchange) -> bool:
        """Return whether the start of a turn is followed by a replacement, a stop or a failure.
        This reads no values."""
        await self._open()
        async with aclosing(self._unread(20, 2 * MAX_PAGE_TURNS)) as messages:
            async for one in messages:
                if one.key in ("stopped", "failed") or one.key.startswith(_REPLACING_KEY):
                    return True
                if one.key == _MESSAGE_KEY + turn.message_id:
                    break
        return False

    def _started(self) -> list[str]:
        return [
            name
            for name, at in self._starts.items()
            if not self._ceiling or position(name) < position(self._ceiling)
        ]

    async def _open(self) -> bool:
        try:
            topic = await self._topics.get(self._topic)
        except NotFoundError:
            return False
        if topic.first_offset:
            self._topic_id, self._first = topic.topic_id, topic.first_offset
            self._low = self._high = topic.last_offset + 1
        return bool(topic.first_offset)

    async def _unread(self, step: int, left: int) -> AsyncGenerator[TopicMessage]:
        """Yield about `left` messages before those that were read, newest first, without values."""
        end = self._low
        while end > self._first and left > 0 and (found := await self._preceding(end, step)):
            for one in reversed(found):
                yield one
            end, left, step = found[0].offset, left - len(found), min(4 * step, 1_000)

    async def _preceding(self, end: int, count: int) -> list[TopicMessage]:
        """Return up to `count` of the messages just before an offset, without values."""
        if found := await self._index(max(self._first, end - count), end):
            return found
        low, high = self._first, end - count  # a restore has left a gap, so search for its start
        while high - low > 1:
            middle = (low + high) // 2
            low, high = (middle, high) if await self._index(middle, end, 1) else (low, middle)
        return await self._index(max(self._first, high - count), max(high, self._first))

    async def _index(self, low: int, end: int, limit: int = 0) -> list[TopicMessage]:
        return await self._read(low, end, limit or end - low, omit_values=True)

    async def _read(
        self, low: int, end: int, count: int, *, omit_values: bool
    ) -> list[TopicMessage]:
        found: list[TopicMessage] = []
        while low < end and len(found) < count:
            page = await self._topics.read(
                self._topic,
                low,
                limit=min(count - len(found), end - low),
                topic_id=self._topic_id,
                omit_values=omit_values,
            )
            found += [one for one in page.messages if one.offset < end]
            low = page.next_offset if page.more else end
        return found

    async def _take(self, index: Sequence[TopicMessage]) -> None:
        """Download and merge those of some consecutive messages that are records of turns."""
        for is_turn, group in groupby(index, _is_turn):
            if is_turn and (run := [*group]):
                end = run[-1].offset + 1
                for one in await self._read(run[0].offset, end, len(run), omit_values=False):
                    self._merge(Exchange.from_record(one.json()), one.offset)

    def _merge(self, turn: Exchange, offset: int) -> None:
        name = turn.task_id
        if turn.status == "running" and not turn.retries:
            self._starts[name] = min(offset, self._starts.get(name, offset))
        known = self.all.get(name, turn)
        if name not in self.all or (_rank(turn), -offset) > (_rank(known), -self._best[name]):
            self._best[name], best, other = offset, turn, known
        else:
            best, other = known, turn
        # An older record of a stopped or failed turn may lack these fields.
        self.all[name] = best._replace(
            files=best.files or other.files, replaces=best.replaces or other.replaces
        )


def _rank(turn: Exchange) -> tuple[int, ...]:
    """Of the records of a turn, the first one with the highest rank counts."""
    has_ended = turn.status != "running"
    return turn.status == "completed", turn.retries, has_ended, bool(turn.action), turn.retried_at


def _is_turn(message: TopicMessage) -> bool:
    return message.key != SUMMARY_KEY and not message.key.startswith(FILE_KEY)
