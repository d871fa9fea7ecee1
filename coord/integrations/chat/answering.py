"""What the task of a turn does before and after its handler."""

from __future__ import annotations

import asyncio
import unicodedata
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final

from agentnode import Context, PermanentError
from agentnode.handler.adapters import is_from_file, is_offline, note_read, preconditions
from agentnode.replay.calls.chat import commit_output
from agentnode.replay.execution.output import CHAT_LABEL
from coord.client import CoordError
from coord.integrations.chat.actions import TRANSCRIPT_CALL, action_of, known_action
from coord.integrations.chat.attachments import with_data
from coord.integrations.chat.conversation import Conversation, check_id, check_message
from coord.integrations.chat.parts import ChatError, Exchange, Part, position, replaced, text_of
from coord.integrations.chat.records import MAX_PAGE_TURNS
from coord.integrations.chat.summaries import store_summary, summarized
from coord.integrations.chat.turn import REPLACED_CHARS, Turn

_UPLOAD_S: Final = 60  # for which a turn waits for the web process to store its attachments
_LISTED_REPLACED: Final = 200
_DISTINCT_CHARS: Final = 20  # text of this length does not repeat by chance


class Answering:
    """One execution of a turn. `details` is what `posting` has added to its arguments."""

    def __init__(
        self,
        ctx: Context,
        name: str,
        topic: str,
        view: Callable[[], Awaitable[Conversation]],
        own: Exchange,
        details: dict[str, Any],
    ) -> None:
        self._ctx, self._name, self._topic, self._view = ctx, name, topic, view
        self._details = details
        self._own = own._replace(
            parts=replaced(own.task_id, details.get("calls", [])),
            replaces=tuple(details.get("replaces", ())),
        )
        # A fork is an operator's experiment, so it stays out of the transcript.
        self._source = ctx.labels.get("forked_from", "").partition(":")[0]

    async def begin(self, user: str, count: int) -> Turn:
        """Join the conversation, and return what the handler gets, with `count` earlier turns."""
        ctx, is_replay = self._ctx, True

        async def read_history() -> list[dict[str, Any]] | dict[str, Any]:
            nonlocal is_replay
            is_replay = False
            try:
                return await self._read_history(count)
            except ChatError as error:
                raise PermanentError(str(error)) from None

        found = await ctx.step(read_history, key="chat history")
        if isinstance(found, list):
            found = {"turns": found, "own": self._own.record(), "replaced": []}
        stored = Exchange.from_record(found["own"])
        self._own = self._own._replace(files=stored.files, summary=stored.summary)
        with preconditions(ctx):
            if is_replay and not (self._source or is_offline(ctx)):
                await self._resume()
            *earlier, own = await self._with_data(
                [*map(Exchange.from_record, found["turns"]), self._own]
            )
        return Turn(
            self._name,
            own.text,
            user,
            earlier,
            files=own.files,
            _replaced=[Exchange(name, "", text) for name, text in found["replaced"]],
            # Replay would leave a turn out of a call's data if it held this object's methods.
            _read_previous=lambda: self._read_previous(),  # noqa: PLW0108
            _store_summary=lambda *given: self._store_summary(*given),  # noqa: PLW0108
        )

    async def end(self, returned: str, *, may_expire: bool) -> str:
        """Record the answer, and return its text."""
        ctx = self._ctx

        async def read_answer() -> dict[str, Any]:
            await commit_output(ctx._run)
            conversation = await self._view()
            if may_expire and not self._source:  # it may have expired during a wait
                await conversation.create()
            parts = (await conversation.current(self._own)).parts
            if returned and not _ends_with(text_of(parts), returned):
                parts += (Part(f"{ctx.task_id}-result", "text", returned),)
            action = None
            with suppress(CoordError):  # a request that replaces the turn then checks it
                action = await action_of(ctx.client, ctx.task_id)
            return self._own.ended("completed", parts)._replace(action=action).record()

        record = await ctx.step(read_answer, key="chat answer")
        if self._source:
            note_read(ctx, TRANSCRIPT_CALL)  # a fork may have inherited it
        else:
            await ctx.publish(self._topic, record, headers=ctx.labels, call_key=TRANSCRIPT_CALL)
        return text_of(Exchange.from_record(record).parts)

    async def _read_history(self, count: int) -> list[dict[str, Any]] | dict[str, Any]:
        """Return the earlier turns. Without details, the recorded form is a plain list."""
        if self._ctx.labels.get(CHAT_LABEL) != self._name:
            raise PermanentError(
                f"a turn needs the label {CHAT_LABEL}={self._name}: submit it through its function,"
                " or by name once a worker has declared the task, and do not set that label"
            )
        check_id("conversation", self._name)
        conversation = await self._view()
        await conversation.load()
        own = await (self._original if self._source else self._join)(conversation)
        while (missing := count - len(conversation.before(own))) > 0:
            loaded = len(conversation.turns)
            await conversation.extend(loaded + missing)
            if len(conversation.turns) == loaded:
                break
        earlier, summary = await summarized(conversation, conversation.before(own), count)
        records = [one.record() for one in earlier]
        if not conversation.has_details:
            return records
        known = conversation.records.all
        names = sorted(conversation.records.hidden() & known.keys(), key=position)
        hidden = [[name, known[name].text[:REPLACED_CHARS]] for name in names]
        own = self._own._replace(files=own.files, summary=summary)
        return {"turns": records, "own": own.record(), "replaced": hidden[-_LISTED_REPLACED:]}

    async def _original(self, conversation: Conversation) -> Exchange:
        """Return the turn that this one is a fork of."""
        if self._source not in conversation.records.all:
            await conversation.extend(MAX_PAGE_TURNS)
        found = conversation.records.all.get(self._source) or conversation.find(
            self._own.message_id
        )
        return found or self._own._replace(task_id=self._source)

    async def _join(self, conversation: Conversation) -> Exchange:
        """Make sure that the turn is recorded and may run, and return it as it is stored."""
        own, records = self._own, conversation.records
        if "files" in self._details:
            await self._await_files(conversation)
        known = None if own.task_id in records.all else await conversation.search(own.message_id)
        if own.task_id not in records.all:
            if known is not None and known.task_id not in own.replaces:
                raise PermanentError(
                    f"Task {known.task_id} already has this message ID. Use a new one."
                )
            check_message(own.message_id, own.text, has_files=False)
            await conversation.add(own)
        await self._reopen(conversation)
        if not records.all.keys() >= {*own.replaces}:
            await conversation.extend(MAX_PAGE_TURNS)
        # A retry may have continued one of them since the web process checked it.
        for old in [records.all[name] for name in own.replaces if name in records.all]:
            if action := await known_action(conversation.client, old):
                await conversation.write(old._replace(action=action))
                raise PermanentError(f"turn {old.task_id} cannot be replaced, because it {action}")
        return records.all[own.task_id]

    async def _await_files(self, conversation: Conversation) -> None:
        """Only the web process has the attachments, and it records the turn after them."""
        loop, pause_s = asyncio.get_running_loop(), 0.02
        end = loop.time() + _UPLOAD_S
        while True:
            turn = conversation.records.all.get(self._own.task_id)
            if (
                turn is None
                and await conversation.records.locate(self._own.message_id) == "present"
            ):
                await conversation.extend(MAX_PAGE_TURNS)
                turn = conversation.records.all.get(self._own.task_id)
            if turn is not None and turn.files:
                return
            if loop.time() > end:
                raise PermanentError(
                    "the web process did not store the attachments of this message: send it again"
                )
            await asyncio.sleep(pause_s := min(2 * pause_s, 1.0))
            await conversation.load()

    async def _resume(self) -> None:
        if await (await self._view()).records.may_have_ended(self._own):
            conversation = await self._view()
            await conversation.load()
            if self._own.task_id not in conversation.records.all:
                await conversation.extend(MAX_PAGE_TURNS)
            await self._reopen(conversation)

    async def _reopen(self, conversation: Conversation) -> None:
        """Record that the turn runs again, if it has been retried. An operator can retry a turn
        that the user has replaced, where it would act unseen."""
        if self._own.task_id in conversation.records.hidden():
            raise PermanentError("the user has replaced this turn by editing or regenerating it")
        turn = conversation.records.all.get(self._own.task_id)
        if turn is not None and turn.status in ("stopped", "failed"):
            await conversation.write(turn.retried())

    async def _with_data(self, turns: list[Exchange]) -> list[Exchange]:
        if not any(one.files for one in turns):
            return turns
        if is_from_file(self._ctx):
            raise PermanentError(
                "an exported turn lacks its conversation's attachments: replay it from the cluster"
            )
        try:
            return await with_data(self._ctx.client, self._topic, turns)
        except ChatError:
            raise PermanentError(
                "the attachments of this turn are gone, because its conversation has expired or was"
                " deleted"
            ) from None

    async def _read_previous(self) -> list[Exchange]:
        """Return the turn before this one, if any. This is not a step."""
        if self._source or is_offline(self._ctx):
            return []
        conversation = await self._view()
        await conversation.load()
        return conversation.before(self._own)[-1:]

    async def _store_summary(self, text: str, through: str) -> None:
        async def store() -> int:
            return await store_summary(
                await self._view(), self._own, text, through, self._ctx.labels
            )

        key = f"chat summary {through}"
        if self._source:
            note_read(self._ctx, key)  # a fork may have inherited it
        else:
            self._own = self._own._replace(summary=await self._ctx.step(store, key=key))


def _ends_with(emitted: str, returned: str) -> bool:
    """Return whether the returned text has already been emitted, whatever its spacing. Short text
    must not be merely the end of a word or a number."""
    wanted = "".join(returned.split())
    if not "".join(emitted.split()).endswith(wanted):
        return False
    if not wanted or len(wanted) >= _DISTINCT_CHARS:
        return True
    head, tail = emitted.rstrip(), " ".join(returned.split())
    if wanted[0].isdigit():
        return head.split()[-len(tail.split()) :] == tail.split()
    for _ in wanted:
        head = head.rstrip()[:-1]
    # Chinese and Japanese have no spaces between words.
    return (
        not (head[-1:].isalnum() and wanted[0].isalnum())
        or unicodedata.east_asian_width(head[-1]) == "W"
    )
