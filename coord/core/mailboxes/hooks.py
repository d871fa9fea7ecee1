"""What tasks call: the messages in their commits, their restarts, ends and retries."""

from __future__ import annotations

from coord.core.base.access import Thing, Verb
from coord.core.base.bounds import check_items, invalid, validate_name
from coord.core.base.context import Context
from coord.core.base.levels import MAILBOX_RECOVERY_LEVEL
from coord.core.base.refusal import Reason, Rejected, denied, refuse
from coord.core.base.sentences import Values
from coord.core.mailboxes import instances, pausing, succession
from coord.core.mailboxes.restart import has_calls, restart_task
from coord.core.mailboxes.state import MailboxTables
from coord.core.mailboxes.storing import check_messages, store_messages
from coord.core.mailboxes.turns import count_scan
from coord.core.tasks.flows import Commit, CommittedAck
from coord.core.tasks.mail import Receipt, Restart, served_mailbox
from coord.core.tasks.records import Lease, Task
from coord.core.tasks.states import COMPLETED
from coord.core.topics.delivery import Ack, settle
from coord.core.topics.errors import id_conflict, topic_not_found
from coord.core.topics.publishing import check_publish, publish, validate_message
from coord.core.topics.records import NewMessage


class Hooks:
    """The implementation of `coord.core.tasks.mail.MailHooks`."""

    def __init__(self, tables: MailboxTables) -> None:
        self._tables = tables

    def check_commit(self, ctx: Context, commit: Commit) -> Rejected | None:
        messages, acks = commit.messages, commit.acks
        refused = check_items("commit.messages", messages, validate_message) if messages else None
        refused = refused or (check_items("commit.acks", acks, _validate_ack) if acks else None)
        for message in messages:
            refused = refused or _check_right(ctx, Verb.SUBMIT, message.topic)
        for ack in acks:
            refused = refused or _check_right(ctx, Verb.WORK, ack.topic) or self._lost(ctx, ack)
        return refused or check_messages(ctx, self._tables, messages)

    def _lost(self, ctx: Context, ack: CommittedAck) -> Rejected | None:
        """Unlike a plain acknowledgement, this one fails if the message is no longer pending:
        another consumer has then committed its own result."""
        topics = self._tables.topics
        subscription = topics.find(ctx.name(ack.topic), ack.subscription)
        pending = (
            None if subscription is None else topics.pending.get((subscription.id, ack.offset))
        )
        if pending is not None and 0 < pending.token == ack.token:
            return None
        return refuse(Reason.DELIVERY_LOST, ("offset", str(ack.offset)), ("topic", ack.topic))

    def commit(self, ctx: Context, commit: Commit) -> None:
        topics = self._tables.topics
        for ack in commit.acks:
            subscription = topics.find(ctx.name(ack.topic), ack.subscription)
            assert subscription is not None
            settle(ctx, topics, subscription, [Ack(ack.offset, ack.token)])
        store_messages(ctx, self._tables, commit.messages)

    def check_receipt(self, ctx: Context, receipt: Receipt) -> Rejected | None:
        name, message_id = receipt.topic, receipt.message_id
        refused = (
            validate_name("receipt.topic", name)
            or validate_name("receipt.message_id", message_id)
            or _check_right(ctx, Verb.SUBMIT, name)
        )
        if refused is not None:
            return refused
        topics = self._tables.topics
        topic = topics.topics.get(ctx.name(name))
        if topic is None:
            return topic_not_found(name)
        if topics.known_id(topic, message_id, ctx.now_ms) is not None:
            return id_conflict(name, message_id)
        if not topic.settings.dedupe_ms or topic.settings.reject_when_full:
            why = "a topic for receipts needs dedupe_ms, and cannot have reject_when_full"
            return invalid("receipt.topic", why)
        return check_publish(ctx, topics, [NewMessage(name, b"", "", message_id)])

    def store_receipt(self, ctx: Context, receipt: Receipt) -> None:
        publish(ctx, self._tables.topics, [NewMessage(receipt.topic, b"", "", receipt.message_id)])

    def has_calls(self, task: Task) -> bool:
        return has_calls(self._tables.journals, task)

    def restart(self, ctx: Context, task: Task, lease: Lease, restart: Restart) -> Rejected | None:
        refused = restart_task(ctx, self._tables.journals, task, lease, restart)
        if (
            refused is None
            and ctx.level >= MAILBOX_RECOVERY_LEVEL
            and (name := served_mailbox(task))
        ):
            self._tables.tasks.mail.news.append(name)
        return refused

    def ended(self, ctx: Context, task: Task) -> None:
        if self._tables.tasks.family.controls.pauses.size:
            pausing.instance_ended(ctx, self._tables, task)
        if task.state is not COMPLETED and ctx.level >= MAILBOX_RECOVERY_LEVEL:
            instances.task_ended(ctx, self._tables, task)

    def resume_agent(self, ctx: Context, serial: int) -> bool:
        return pausing.resume_agent(ctx, self._tables, serial)

    def purged(self, serial: int) -> None:
        if serial in self._tables.failed:
            self._tables.failed.remove(serial)

    def count_check(self, ctx: Context, task: Task) -> None:
        if task.serial in self._tables.failed:
            count_scan(ctx, self._tables, task)

    def check_retry(self, task: Task) -> Rejected | None:
        return succession.check_retry(self._tables, task)

    def prepare_retry(self, ctx: Context, task: Task) -> bool:
        return ctx.level < MAILBOX_RECOVERY_LEVEL or succession.prepare_retry(
            ctx, self._tables, task
        )


def _validate_ack(ack: CommittedAck) -> Rejected | None:
    return validate_name("topic", ack.topic) or validate_name("subscription", ack.subscription)


def _check_right(ctx: Context, verb: Verb, topic: str) -> Rejected | None:
    caller = ctx.caller
    if caller is None or caller.may(verb, Thing.TOPIC, ctx.name(topic)):
        return None
    return denied(caller.user, verb, Thing.TOPIC, ctx.namespace)


def delivery_lost(values: Values) -> str:
    """Return the text of DELIVERY_LOST."""
    return (
        f"message {values['offset']} of topic {values['topic']!r} was acknowledged or delivered "
        "again, so nothing was committed: raise the subscription's ack_wait_ms, or extend the "
        "delivery while you process it"
    )
