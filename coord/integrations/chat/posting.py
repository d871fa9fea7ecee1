"""What a posted message means: a new turn, a repeated request, a retry, or a replacement.

Any process may serve a request, and may die during it. So each meaning begins with one write to the
cluster that is safe to repeat, a submit with an idempotency key or a task's retry, and is then
recorded."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from hashlib import sha256
from typing import Any, Final, Literal, NamedTuple

from agentnode.sdk.function import TaskFunction
from coord.client import CoordError, FailedPreconditionError, NotFoundError, TaskState
from coord.integrations.chat.actions import UNFINISHED, action_of, is_call, known_action
from coord.integrations.chat.attachments import MAX_FILES, Upload, digest_of
from coord.integrations.chat.conversation import MAX_UNFINISHED, Conversation, check_message
from coord.integrations.chat.parts import ChatError, Exchange, File, position, replaced, to_json

TaskFor = Callable[[], Awaitable[TaskFunction[..., str]]]

MAX_REPLACED: Final = 100
_PLAIN_RETRIES: Final = 2  # before a turn that fails without making a call is started over
_NOTED_CALLS: Final = 50
_NOTED_INPUT_CHARS: Final = 1_000
_CONFLICT: Final = "This message was sent with other content. Reload the conversation."
_STALE: Final = (
    "This would remove messages that the page may not have. Reload the conversation, or send a new"
    " message."
)


class Message(NamedTuple):
    """A user's message. A string in `files` is the ID of a stored attachment.

    If the request reveals them, `answer` is the task ID of the turn to regenerate, and `seen` that
    of the last turn whose end the client has received. `is_last` means that the client knows of no
    later message."""

    id: str
    text: str
    files: Sequence[Upload | str] = ()
    intent: Literal["send", "regenerate", "edit"] = "send"
    answer: str = ""
    seen: str = ""
    is_last: bool = False


async def post(
    conversation: Conversation, message: Message, user: str, task_for: TaskFor
) -> Exchange:
    """Act on a message, and return the turn that answers it. Raises ChatError."""
    check_message(message.id, message.text, has_files=bool(message.files))
    if len(message.files) > MAX_FILES:
        raise ChatError(413, f"A message can have at most {MAX_FILES} attachments.")
    known = await conversation.search(message.id, is_expected=message.intent != "send")
    files = [await _resolved(conversation, one) for one in message.files]
    request = _Request(conversation, message, files, user, task_for)
    if known is None:
        if len(conversation.running) >= MAX_UNFINISHED:
            raise ChatError(429, "Too many messages are waiting. Wait for the answer, or stop it.")
        return await request.start()
    intent = "send" if message.answer in conversation.records.hidden() else message.intent
    if not request.has_content_of(known):
        if intent == "send":
            raise ChatError(409, _CONFLICT)
        return await request.replace(known)
    if intent != "regenerate" or known.status == "running":
        return known
    if known.status == "failed" and known == conversation.turns[-1]:
        return await request.retry(known)
    return await request.replace(known)


class _Request(NamedTuple):
    conversation: Conversation
    message: Message
    files: Sequence[Upload | File]
    user: str
    task_for: TaskFor

    def has_content_of(self, turn: Exchange) -> bool:
        """A client may trim a message or change its line endings, which is not an edit."""
        texts = {one.strip().replace("\r\n", "\n") for one in (turn.text, self.message.text)}
        return len(texts) == 1 and [*map(digest_of, turn.files)] == [*map(digest_of, self.files)]

    async def start(self, old: Sequence[Exchange] = ()) -> Exchange:
        """Start a turn, in place of the `old` ones."""
        conversation, message, calls = self.conversation, self.message, _calls_of(old)
        details = {
            "replaces": [one.task_id for one in old],
            "calls": calls,
            "files": [*map(digest_of, self.files)],
        }
        details = {name: value for name, value in details.items() if value}
        # An empty value is part of the stored payload too, which a repeated request must match.
        extra = {"details": details} if details or conversation.has_details else {}
        # Replacements share a key while the last turn is the same, so only one of them starts.
        name = f"/{old[-1].task_id}" if old else message.id
        key = "chat/" + sha256(f"{conversation.topic}/{name}".encode()).hexdigest()
        task = (await self.task_for()).options(idempotency_key=key)
        try:
            handle = await task.submit(
                conversation.name, message.text, message.id, self.user, **extra
            )
        except CoordError as error:
            if error.reason == "IDEMPOTENCY_CONFLICT":
                raise ChatError(409, _CONFLICT) from None
            raise
        turn = Exchange(handle.task_id, message.id, message.text)
        turn = turn._replace(
            parts=replaced(turn.task_id, calls), replaces=tuple(one.task_id for one in old)
        )
        turn = await conversation.add(turn, self.files)
        if self.files:  # the task may have given up on an earlier request that did not store them
            with suppress(NotFoundError):
                await self._requeue(turn)
        return turn

    async def _requeue(self, turn: Exchange) -> None:
        tasks = self.conversation.client.tasks
        if (
            await tasks.get(turn.task_id, omit_payload=True, omit_large=True)
        ).state is TaskState.DEAD:
            with suppress(FailedPreconditionError):  # another request was faster
                await tasks.retry(turn.task_id)

    async def replace(self, first: Exchange) -> Exchange:
        """Start a turn in place of one and all that follow it, unless one of them has acted."""
        conversation = self.conversation
        old = conversation.turns[len(conversation.before(first)) :]
        if len(old) > MAX_REPLACED:
            raise ChatError(
                409, f"Only the last {MAX_REPLACED} messages can be changed. Send a new message."
            )
        running = [one for one in old if one.status == "running"]
        await self._check(old)
        if self._is_stale(old):
            raise ChatError(409, _STALE)
        if running:  # only once they have stopped is it certain what they have done
            await conversation.stop(*running)
            await self._check([conversation.records.all[one.task_id] for one in running])
        return await self.start([conversation.records.all[one.task_id] for one in old])

    async def retry(self, turn: Exchange) -> Exchange:
        """Continue a failed turn. Start it over if its task has expired, or if its recorded steps
        lead to the failure, as with an answer that a guardrail rejects."""
        client = self.conversation.client
        try:
            task = await client.tasks.get(turn.task_id, omit_payload=True, omit_large=True)
            entries = await client.journal.read(turn.task_id, omit_outcomes=True)
            is_stuck = turn.retries >= _PLAIN_RETRIES and not any(
                is_call(one) for one in entries if one.number > turn.retried_at
            )
            if is_stuck and task.finished and not await action_of(client, turn.task_id):
                return await self.start([turn])
            await self._requeue(turn)
        except NotFoundError:
            return await self.replace(turn)
        await self.conversation.write(turn.retried(entries[-1].number if entries else 0))
        return self.conversation.records.all[turn.task_id]

    def _is_stale(self, old: Sequence[Exchange]) -> bool:
        """Return whether the request may be older than the turns that it would replace, because it
        was delayed, or comes from a tab that has missed them."""
        message, (first, *later) = self.message, old
        if self.has_content_of(first):
            is_doubtful, at_risk = message.is_last, later
        else:  # the repeat of a message that has been edited since looks like another edit
            is_doubtful = any(
                one.message_id == message.id and self.has_content_of(one)
                for one in self.conversation.records.all.values()
            )
            at_risk = [*old] if is_doubtful else later
        if not message.seen:
            return is_doubtful and bool(later)
        ended = [one for one in at_risk if one.status != "running"]
        return any(position(one.task_id) > position(message.seen) for one in ended)

    async def _check(self, turns: Sequence[Exchange]) -> None:
        for turn in turns:
            action = await known_action(self.conversation.client, turn)
            if action and (action, turn.status) != (UNFINISHED, "running"):
                raise ChatError(
                    409,
                    f"An answer cannot be replaced, because it {action}. Reload the conversation to"
                    " see it, or send a new message.",
                )


async def _resolved(conversation: Conversation, file: Upload | str) -> Upload | File:
    """Check a file, and return the stored one if the conversation has it."""
    stored = [one for turn in conversation.records.all.values() for one in turn.files]
    if isinstance(file, str):
        found = next((one for one in stored if one.id == file), None)
        return found or (await conversation.file(file))._replace(data=b"")
    file = file.checked()
    wanted = digest_of(file), file.name
    return next((one for one in stored if (digest_of(one), one.name) == wanted), file)


def _calls_of(turns: Sequence[Exchange]) -> list[dict[str, Any]]:
    """Return the tool calls that turns have made, including those of turns that they replaced."""
    found = []
    for part in [part for turn in turns for part in turn.parts]:
        if (part.kind, part.name) == ("data", "replaced"):
            found += part.value["calls"]
        elif part.kind == "tool" and part.state != "denied":
            is_short = len(to_json(part.value)) <= _NOTED_INPUT_CHARS
            found.append({"name": part.name, "input": part.value if is_short else None})
    return found[-_NOTED_CALLS:]
