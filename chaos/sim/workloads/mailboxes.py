"""Senders, workers and operators of a mailbox agent, in the profile `mailboxes`.

The agent's state lists the messages that it has handled. Its turns fail, and it is cancelled,
retried and moved between queues. In the end, every message must be in exactly one place."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from typing import Any, Final

from chaos.histories.history import HistoryEvent
from chaos.sim.invariants import Violation
from chaos.sim.workloads.clients import SimClient
from coord.core.base.values import Value, inline_only
from coord.core.mailboxes.instances import instance_of
from coord.core.mailboxes.state import mailbox_tables, topic_of
from coord.core.mailboxes.turns import receipts, state_entry
from coord.core.state import State
from coord.core.tasks.records import serial_of
from coord.core.topics.queries import messages_after
from coord.core.topics.records import SUBSCRIPTION
from coord.node.codec.row import Kind
from coord.node.codec.tasks.commands import TaskKind
from coord.node.codec.topics.commands import TopicKind
from coord.node.codec.topics.mailboxes import MailboxKind
from coord.pb import journal_pb2, mailbox_pb2, task_pb2, topic_pb2

_NAME: Final = ("", "agent")
_QUEUES: Final = ("agents", "moved")
_SEND: Final = "send"
_MAX_SENT: Final = 20  # by one client, so that the state stays inline
_LEASE_MS: Final = 600


class MailboxClient(SimClient):
    """A client that plays all three roles."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._step: Callable[[], None] | None = self._declare
        self._held = ("", 0)
        self._seen: list[str] = []
        self._sent = 0

    def _next(self) -> None:
        if self.stopped or not self._session:
            super()._next()
            return
        choices = [self._operate, self._operate, *[self._begin_turn] * 5]
        choices += [self._send] if self._sent < _MAX_SENT else []
        step, self._step = self._step, None
        (step or self._rng.choice(choices))()

    def _do(self, kind: Kind, request: Any) -> None:
        self._log(kind.name.lower(), None, None, kind, request, lambda _: (True, None))

    def _declare(self) -> None:
        spec = task_pb2.TaskSpec(queue=self._rng.choice(_QUEUES))
        request = mailbox_pb2.SetMailboxAgentRequest(name=_NAME[1], task=spec)
        self._do(MailboxKind.SET_MAILBOX_AGENT, request)

    def _send(self) -> None:
        self._sent += 1
        name, within_ms = f"{self.number}.{self._sent}", self._rng.choice((0, 3_000))
        request = mailbox_pb2.SendMessageRequest(
            mailbox=_NAME[1], value=name.encode(), message_id=name, reply_within_ms=within_ms
        )
        self._log(_SEND, None, name, MailboxKind.SEND_MESSAGE, request, lambda _: (True, name))

    def _operate(self) -> None:
        draw = self._rng.random()
        if draw < 0.1 or not self._seen:
            self._declare()
        elif draw < 0.2:
            self._do(TaskKind.CANCEL_TASK, task_pb2.CancelTaskRequest(task_id=self._seen[-1]))
        elif draw < 0.3:
            topic = topic_of(_NAME)[1]
            request = topic_pb2.RedriveMessagesRequest(topic=topic, subscription=SUBSCRIPTION)
            self._do(TopicKind.REDRIVE_MESSAGES, request)
        else:
            task_id = self._rng.choice(self._seen[-4:])
            self._do(TaskKind.RETRY_TASK, task_pb2.RetryTaskRequest(task_id=task_id))

    def _begin_turn(self) -> None:
        def finish(reply: Any) -> tuple[bool, Any]:
            for task_id, token, _, _ in reply.tasks:
                self._held, self._step = (task_id, token), self._receive
                self._seen.append(task_id)
            return bool(reply.tasks), None

        request = task_pb2.ClaimRequest(queues=_QUEUES, max_tasks=1, lease_ttl_ms=_LEASE_MS)
        self._log("turn", None, None, TaskKind.CLAIM_TASKS, request, finish)

    def _receive(self) -> None:
        self._step = self._replay
        call = journal_pb2.JournalCall(task_id=self._held[0], fencing_token=self._held[1], key="m")
        request = mailbox_pb2.ReceiveMessageRequest(mailbox=_NAME[1], call=call)
        self._do(MailboxKind.RECEIVE_MESSAGE, request)

    def _replay(self) -> None:
        serial = serial_of(self._held[0])

        def look(state: State) -> bytes:
            entries = mailbox_tables(state).journals.entries.of(serial)
            return b" ".join([inline_only(entry.outcome) for entry in entries])

        def finish(handled: Any) -> tuple[bool, Any]:
            self._step = lambda: self._end_turn(handled)
            return True, None

        self._begin("replay", None, None, lambda s, d: s.read(look, d), finish, repeatable=True)

    def _end_turn(self, handled: bytes) -> None:
        task_id, token = self._held
        if self._rng.random() < 0.3:
            failed = task_pb2.FailItem(task_id=task_id, fencing_token=token, retryable=False)
            self._do(TaskKind.FAIL_TASKS, task_pb2.FailRequest(items=[failed]))
            return
        restart = task_pb2.Restart(state=handled)
        item = task_pb2.ReleaseItem(task_id=task_id, fencing_token=token, restart=restart)
        self._do(TaskKind.RELEASE_TASKS, task_pb2.ReleaseRequest(items=[item]))


def check_mailbox(events: Sequence[HistoryEvent], state: State) -> None:
    """Check that each message is either unread, a dead letter, in a turn or in the state."""
    found = Counter(b" ".join(map(inline_only, _places(state))).decode().split())
    for name, count in found.items():
        if count > 1:
            raise Violation(f"the agent has message {name} twice")
    for event in events:
        if (event.f, event.type) == (_SEND, "ok") and event.value not in found:
            raise Violation(f"the agent has lost message {event.value}")


def _places(state: State) -> list[Value]:
    tables = mailbox_tables(state)
    subscription = tables.subscription(_NAME)
    if subscription is None:
        return []
    topic = subscription.topic
    unread = messages_after(tables.topics, topic, subscription.cursor, topic.count)
    values = [message.value for _, message in unread]
    values += [one.copy.value for one in tables.topics.pending.values() if one.copy is not None]
    values += [one.value for one in tables.saved.values()]
    for task in state.tasks.values():
        values += [] if task.finished else [one.entry.outcome for one in receipts(tables, task)]
        if task.serial == instance_of(tables, _NAME) and (entry := state_entry(tables, task)):
            values.append(entry.outcome)
    return values
