"""Messages in handlers: `ctx.send`, `broadcast`, `publish`, `receive`, `request` and `reply`.

Sending is one command that carries its journal entry (`agentnode.replay.calls.commands`). Receiving
is a wait, which `agentnode.replay.execution.waits` ends by moving a message into the journal. A
request is both: a send, and a wait for the signal that carries the reply."""

from __future__ import annotations

import asyncio
import hashlib
import inspect
import json
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import field, replace
from functools import partial
from typing import Any, Final, Generic, TypeVar

from agentnode.base.durations import Duration, to_ms
from agentnode.base.outcome import (
    Done,
    Failed,
    Outcome,
    Restarted,
    describe,
    give_up_locks,
    text_of,
)
from agentnode.base.ports import CoordError, JournalEntry, JournalState, JournalWrite
from agentnode.base.tracing import message_headers, note_message
from agentnode.base.values import ValueType, to_message
from agentnode.errors import (
    InsideStepError,
    InvalidMessageError,
    PermanentError,
    TaskCancelledError,
    WaitTimeoutError,
    check_retry_ms,
)
from agentnode.replay.calls import signals
from agentnode.replay.calls.batches import Burst, collect
from agentnode.replay.calls.commands import command_of, perform, perform_blocking
from agentnode.replay.calls.events import WaitOptions
from agentnode.replay.calls.generated import read_stably
from agentnode.replay.calls.threads import OnLoop
from agentnode.replay.execution.branches import Origin
from agentnode.replay.execution.run import Run, Send
from agentnode.replay.journal.arguments import target_mark
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.slots import Note, Slot
from coord.client import Published, TaskFailedError
from coord.client.journal_types import JournalCall
from coord.client.mailboxes.calls import MessageCalls
from coord.client.mailboxes.types import (
    FAILED_REPLY_SIGNAL,
    MAILBOX_LABEL,
    MAILBOX_SIGNAL,
    REPLY_SIGNAL,
    SENDER,
    check_mailbox,
    request_failure,
    request_id_in,
)
from coord.client.topics.repeats import send_or_repeat
from coord.common.journal_keys import UNOBSERVED_KEY
from coord.common.records import dataclass
from coord.common.tracing.baggage import BAGGAGE_HEADER

T = TypeVar("T")

REQUEST_TIMEOUT_MS: Final = 30_000
_MAX_HEADERS: Final = 32
_MAX_ERROR_CHARS: Final = 250


@dataclass(frozen=True, slots=True)
class Message(Generic[T]):
    """A message that a handler has received. `sender` is the mailbox of the agent that sent it, or
    the name that a client gave. `request_id` is 0 unless the sender waits for `ctx.reply`."""

    value: T
    mailbox: str
    offset: int = 0
    sender: str = ""
    message_id: str = ""
    request_id: int = 0
    sent_unix_ms: int = 0
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)


class Messages:
    """One call about messages. `on_loop` is given in threads, where the coroutines of this class
    block and never yield."""

    def __init__(self, run: Run, on_loop: OnLoop | None = None) -> None:
        claim = run.held.claim
        if claim.task_id == "local":
            raise RuntimeError(
                "messages need a worker, but this function was called directly: submit it as a task"
                " (coord.testing.LocalCluster runs tasks in tests)"
            )
        self._run, self._on_loop = run, on_loop
        self._origin: Origin = run.origin()
        self._own: str = claim.labels.get(MAILBOX_LABEL, "")

    async def send(self, mailbox: str, value: Any, message_id: str, key: str | None) -> Published:
        """See `TaskContext.send`."""
        fields = {"mailbox": check_mailbox(mailbox), "message_id": message_id}
        sent = await self._send("send", value, key, fields)
        return Published(sent["offset"], sent["duplicate"])

    async def broadcast(self, group: str, value: Any, message_id: str, key: str | None) -> int:
        """See `TaskContext.broadcast`."""
        sent = await self._send("broadcast", value, key, {"group": group, "message_id": message_id})
        return int(sent["recipients"])

    async def publish(
        self,
        topic: str,
        value: Any,
        call_key: str | None,
        message_key: str,
        message_id: str,
        headers: Mapping[str, str] | None,
        expected_offset: int | None,
    ) -> Published:
        """See `TaskContext.publish`."""
        fields = {
            "topic": topic,
            "key": message_key,
            "message_id": message_id,
            "headers": dict(headers) if headers else None,
            "expected_offset": expected_offset,
        }
        sent = await self._send("publish", value, call_key, fields)
        return Published(sent["offset"], sent["duplicate"])

    async def receive(self, mailbox: str | None, returns: Any, options: WaitOptions) -> Any:
        """See `TaskContext.receive`."""
        return (await self.receive_message(mailbox, returns, options)).value

    async def receive_message(
        self, mailbox: str | None, returns: Any, options: WaitOptions
    ) -> Message[Any]:
        """See `TaskContext.receive_message`."""
        name = self._receives_from(mailbox)
        read = partial(self._message_in, name, returns)
        return await self._wait((MAILBOX_SIGNAL + name,), options, read)

    async def receive_batch(
        self, mailbox: str | None, returns: Any, burst: Burst, options: WaitOptions
    ) -> list[Message[Any]]:
        """See `TaskContext.receive_batch`."""
        name, is_valid = self._receives_from(mailbox), partial(_is_valid, returns)

        async def receive() -> list[Message[Any]]:
            signal = MAILBOX_SIGNAL + name
            entries = await collect(self._run, self._origin, signal, burst, options, is_valid)
            if entries is None:
                raise WaitTimeoutError(f"no message arrived in mailbox {name!r} in time")
            read = partial(self._message_in, name, returns)
            return [
                await read_stably(self._run, one.stored_key, one.outcome, partial(read, one))
                for one in entries
            ]

        batch = await receive() if self._on_loop is None else self._on_loop(receive())
        return batch or [await self.receive_message(name, returns, options)]

    def _receives_from(self, mailbox: str | None) -> str:
        if mailbox is None and not self._own:
            raise PermanentError(
                "this task has no mailbox of its own, because no message has started it: pass the"
                " name of a mailbox"
            )
        name = self._own if mailbox is None else check_mailbox(mailbox)
        self._run.has_received = True
        return name

    async def request(
        self, mailbox: str, value: Any, returns: Any, timeout_ms: Duration, key: str | None
    ) -> Any:
        """See `TaskContext.request`."""
        scope = self._origin.scope
        if scope is not None and scope.running:
            raise InsideStepError(
                f"{scope.call} is still running, and a step cannot suspend: use ctx.request in the"
                " handler, outside the step"
            )
        # A timeout computed from a deadline may have run out by the time of a replay.
        given_ms = to_ms(timeout_ms)
        is_over = type(given_ms) is int and given_ms <= 0
        within_ms = 1 if is_over else check_retry_ms("timeout_ms", given_ms)
        fields = {"mailbox": check_mailbox(mailbox)}
        sent = await self._send("request", value, key, fields, reply_within_ms=within_ms)
        signal = f"{REPLY_SIGNAL}{sent['request_id']}"
        failed = f"{FAILED_REPLY_SIGNAL}{sent['request_id']}"

        def read(entry: JournalEntry) -> Any:
            if entry.state is JournalState.TIMED_OUT:
                raise WaitTimeoutError(
                    f"mailbox {mailbox!r} did not reply in time: `coord mailbox list` shows whether"
                    " a task reads it"
                )
            if entry.signal == failed:
                raise request_failure(mailbox, json.loads(entry.outcome))
            return _value_of(entry.outcome, returns, f"the reply of mailbox {mailbox!r}")

        try:
            return await self._wait(
                (signal, failed), {"key": signal, "timeout_ms": within_ms}, read
            )
        except TaskFailedError:
            looking = signals.has_arrived(self._run, self._origin, signal)
            if not (await looking if self._on_loop is None else self._on_loop(looking)):
                raise
        return await self._wait((signal,), {"key": f"{signal}:late", "timeout_ms": within_ms}, read)

    async def reply(self, message: Message[Any], value: Any) -> bool:
        """See `TaskContext.reply`."""
        if not isinstance(message, Message):
            raise TypeError(
                f"ctx.reply takes what ctx.receive_message returns, not {type(message).__name__}"
            )
        data, at = _data_of(value), (message.mailbox, message.request_id)
        if not message.request_id:
            return False

        async def send(call: JournalCall) -> JournalEntry:
            return await MessageCalls(self._run.services.client()).reply(call, *at, data)

        entry = await self._perform(
            command_of(self._run, "reply", at, None, self._origin, target_mark(at)), send
        )
        return bool(json.loads(entry.detail)["delivered"])

    async def _send(
        self, name: str, value: Any, key: str | None, fields: Mapping[str, Any], **more: Any
    ) -> dict[str, Any]:
        """Make a call that `fields` and the value identify, and return what it has recorded."""
        data = _data_of(value)
        given = {name: one for name, one in fields.items() if one not in (None, "")}
        digest = {"sha256": hashlib.sha256(data).hexdigest()}
        target = target_mark([given.get(one) for one in ("mailbox", "group", "topic")], data)
        try:
            identity = digest if isinstance(value, bytes) else value
            call = command_of(self._run, name, [given, identity], key, self._origin, target)
        except PermanentError:  # only the serializer knows how to write it
            call = command_of(self._run, name, [given, digest], key, self._origin, target)
        sender = {SENDER: self._own} if self._own else {}
        headers = {**message_headers(self._run.held), **sender, **given.pop("headers", {})}
        baggage = self._run.held.claim.baggage
        if baggage and "topic" in given and len(headers) < _MAX_HEADERS:
            headers.setdefault(BAGGAGE_HEADER, baggage)

        async def send(call: JournalCall) -> JournalEntry:
            calls = MessageCalls(self._run.services.client())
            send_data = partial(calls.send, call, headers=headers, **given, **more)
            return await send_or_repeat(value, given.get("message_id"), send_data, data)

        recorded: dict[str, Any] = json.loads((await self._perform(call, send)).detail)
        return recorded

    async def _perform(self, call: Call, send: Send) -> JournalEntry:
        if self._on_loop is None:
            return await perform(self._run, call, self._origin, send)
        return perform_blocking(self._run, call, self._origin, send, self._on_loop)

    async def _wait(
        self, names: Sequence[str], options: WaitOptions, read: Callable[[JournalEntry], T]
    ) -> T:
        waiting = signals.next_outcome(self._run, self._origin, names, options, read, self._skip)
        found: T = await waiting if self._on_loop is None else self._on_loop(waiting)
        return found

    async def _skip(self, entry: JournalEntry, why: str) -> None:
        """Keep an invalid message that a retried agent passes over, as a dead letter."""
        run, is_own = self._run, entry.signal == MAILBOX_SIGNAL + self._own
        if is_own:
            waits = (one for one in run.history.slots.values() if one.address.kind is Kind.WAIT)
            slot = next(one for one in waits if one.key == entry.stored_key)
            await _give_back(run, slot, entry, why[:_MAX_ERROR_CHARS])

    def _message_in(self, mailbox: str, returns: Any, entry: JournalEntry) -> Message[Any]:
        if entry.state is JournalState.TIMED_OUT:
            raise WaitTimeoutError(f"no message arrived in mailbox {mailbox!r} in time")
        about = json.loads(entry.detail or "{}")
        headers = about.get("headers", {})
        message = Message(
            None,
            mailbox,
            about.get("offset", 0),
            headers.get(SENDER, ""),
            about.get("message_id", ""),
            request_id_in(headers),
            about.get("sent_unix_ms", 0),
            headers,
        )
        self._run.keys.received(message.offset)
        if entry.fencing_token == self._run.held.claim.fencing_token:
            note_message(self._run.held, mailbox, headers)
        what = f"message {message.offset} of mailbox {mailbox!r}"
        return replace(message, value=_value_of(entry.outcome, returns, what))


def _data_of(value: Any) -> bytes:
    try:
        return to_message(value)
    except Exception as error:
        raise PermanentError(f"the message cannot be sent: {text_of(error)}") from None


def _value_of(data: bytes, returns: Any, what: str) -> Any:
    try:
        return ValueType(returns, strict=False).receive(data)
    except ValueError as error:
        raise InvalidMessageError(
            f"{what} does not match the type that the handler expects: {text_of(error)}"
        ) from None


def _is_valid(returns: Any, entry: JournalEntry) -> bool:
    try:
        _value_of(entry.outcome, returns, "the message")
    except InvalidMessageError:
        return False
    return True


def watched(run: Run, call: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
    """Return a call that sends or writes, and note it in case the handler forgets to await it."""
    while run.unsent and _has_ended(run.unsent[-1]):
        del run.unsent[-1]
    run.unsent.append(call)
    return call


def _is_unstarted(call: Coroutine[Any, Any, Any]) -> bool:
    return inspect.getcoroutinestate(call) == inspect.CORO_CREATED


def _has_ended(call: Coroutine[Any, Any, Any]) -> bool:
    return inspect.getcoroutinestate(call) == inspect.CORO_CLOSED


async def settle_messages(run: Run, outcome: Outcome) -> Outcome:
    """Return the outcome of a run that has ended, once no message can be lost with it."""
    has_finished = isinstance(outcome, Done | Restarted)
    forgotten = await _finish_sends(run) if has_finished else []
    if forgotten:
        for call in forgotten:
            call.close()  # or Python warns again, whenever it collects the run
        name = getattr(forgotten[0], "__name__", "send")
        text = f"ctx.{name} was never awaited, so it had no effect: use `await ctx.{name}`"
        outcome, has_finished = _instead(outcome, Failed(text, retryable=False)), False
    elif run.mistakes:
        for call in filter(_is_unstarted, run.unsent):
            call.close()
    claim = run.held.claim
    is_last = claim.attempt - claim.lost_leases >= claim.max_attempts
    dies = isinstance(outcome, Failed) and (is_last or not outcome.retryable)
    restarts = isinstance(outcome, Restarted)
    if not (restarts or (run.has_received and (has_finished or dies))) or run.held.lost:
        return outcome
    try:
        await run.journal.in_order(_nothing)  # a message may be on its way into the journal
        for slot, entry in _unobserved(run, only_new=dies):
            if entry.signal.startswith(MAILBOX_SIGNAL):
                await _give_back(run, slot, entry)
            elif restarts:
                key = f"{UNOBSERVED_KEY}{claim.fencing_token};{entry.number}"
                await run.journal.write_in_order(JournalWrite(JournalState.STEP, key, b"null"))
    except (CoordError, PermanentError, TaskCancelledError) as error:
        if has_finished:
            text = f"an unread message or signal could not be returned: {describe(error)}"
            return _instead(outcome, Failed(text))
    return outcome


async def _finish_sends(run: Run) -> list[Coroutine[Any, Any, Any]]:
    """Wait for the sends that the handler has left to asyncio tasks, which its commit would
    otherwise overtake. Return the calls that nothing runs."""
    if any(map(_is_unstarted, run.unsent)):
        await asyncio.sleep(0)  # a task that was just created has yet to start
    forgotten = [one for one in run.unsent if _is_unstarted(one)]
    begun = [one for one in run.unsent if not _is_unstarted(one)]
    while run.commands and not all(map(_has_ended, begun)):
        await asyncio.wait(run.commands)
    return [one for one in forgotten if _is_unstarted(one)]


def _instead(outcome: Outcome, failed: Failed) -> Failed:
    give_up_locks(outcome.locks if isinstance(outcome, Done) else ())
    return failed


async def _nothing() -> None:
    return


def _unobserved(run: Run, *, only_new: bool) -> Sequence[tuple[Slot, JournalEntry]]:
    """Return the messages and signals that calls took just as they were cancelled. A failed run may
    not have replayed all that earlier runs observed, so then only those count that it took."""
    history, found = run.history, {}
    for slot in history.slots.values():
        recorded = history.outcome(slot) if slot.taken and slot.address.kind is Kind.WAIT else None
        if recorded is None or recorded.entry.state is not JournalState.WAITED:
            continue
        entry = recorded.entry
        is_new = entry.fencing_token == run.held.claim.fencing_token
        is_settled = entry.stored_key in run.observed or entry.stored_key in history.returned
        is_message = entry.signal.startswith(MAILBOX_SIGNAL)
        if (entry.detail or not is_message) and not is_settled and (is_new or not only_new):
            found[entry.stored_key] = slot, entry
    return sorted(found.values(), key=lambda one: one[1].number)


async def _give_back(run: Run, slot: Slot, entry: JournalEntry, error: str = "") -> None:
    calls, mailbox = MessageCalls(run.services.client()), entry.signal.removeprefix(MAILBOX_SIGNAL)
    send = partial(calls.give_back, mailbox=mailbox, received_as=entry.stored_key, error=error)
    await run.send(slot.address.key(Note.RETURNED, entry.number), send)
