"""Which task is the instance of a mailbox, and what it leaves behind when it ends.

Only the instance can write the agent's state. If it dies or is cancelled, the mailbox keeps the
state from which its turn began, and the messages of that turn become dead letters."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.base.levels import HELD_MAILBOXES_LEVEL
from coord.core.base.names import Name
from coord.core.mailboxes.pausing import inherit_pause
from coord.core.mailboxes.requests import fail_request, short_error
from coord.core.mailboxes.saving import drop_state, save_state
from coord.core.mailboxes.state import Agent, Mailbox, MailboxTables, topic_of
from coord.core.mailboxes.storing import MAX_NAME_BYTES
from coord.core.mailboxes.turns import (
    Receipt,
    count_scan,
    has_acted,
    message_in,
    receipts,
    replies,
    state_version,
)
from coord.core.tasks.labels import FORK_LABEL
from coord.core.tasks.mail import served_mailbox
from coord.core.tasks.records import Task
from coord.core.tasks.states import DEAD
from coord.core.topics.pending import put_dead
from coord.core.topics.records import TOPIC_PREFIX, Topic


def agent_of(tables: MailboxTables, name: Name) -> Agent | None:
    """Return the agent of a mailbox. A topic whose name is too long for a mailbox has none."""
    agent = tables.agents.get((name[0], name[1].partition("/")[0]))
    return agent if agent is not None and len(name[1].encode()) <= MAX_NAME_BYTES else None


def instance_of(tables: MailboxTables, name: Name) -> int:
    """Return the instance of a mailbox, or 0 if that has finished."""
    mailbox = tables.mailboxes.get(name)
    task = None if mailbox is None else tables.tasks.tasks.get(mailbox.instance)
    return 0 if task is None or task.finished else task.serial


def row_for_edit(tables: MailboxTables, name: Name) -> Mailbox:
    """Return the row of a mailbox, and create it if necessary."""
    if name not in tables.mailboxes:
        tables.mailboxes.insert(name, Mailbox())
    return tables.mailboxes.edit(name)


def adopt(ctx: Context, tables: MailboxTables, name: Name, task: Task) -> None:
    """Make a retried task or a fork the instance. It brings its own state."""
    mailbox = row_for_edit(tables, name)
    mailbox.instance, mailbox.was_deleted = task.serial, False
    drop_state(ctx, tables, name)
    inherit_pause(ctx, tables, name)


def current_version(tables: MailboxTables, name: Name) -> int:
    """Return the `state_version` with which the next message would be handled."""
    instance, saved = tables.tasks.tasks.get(instance_of(tables, name)), tables.saved.get(name)
    if instance is None:
        return 0 if saved is None else saved.version
    return 0 if tables.mailboxes[name].was_deleted else state_version(tables, instance)


def has_content(tables: MailboxTables, topic: Topic) -> bool:
    """Return whether a topic is a mailbox with unread messages, dead letters or state."""
    namespace, name = topic.name
    if not name.startswith(TOPIC_PREFIX):
        return False
    mailbox = (namespace, name.removeprefix(TOPIC_PREFIX))
    reader = tables.subscription(mailbox)
    if reader is None:
        has_messages = topic.count > 0
    else:
        has_messages = reader.progress is not None or reader.cursor < topic.last_offset
    return has_messages or current_version(tables, mailbox) > 0


def is_fork(task: Task) -> bool:
    """Return whether a task began as a copy of another."""
    return FORK_LABEL in dict(task.labels)


def is_outdated(tables: MailboxTables, name: Name, task: Task) -> bool:
    """Return whether the agent's state is newer than that of a task. A fork goes back on purpose,
    so it is outdated only by state that was written after the fork."""
    known = max(state_version(tables, task), task.serial if is_fork(task) else 0)
    return current_version(tables, name) > known


def is_in_declared_queue(tables: MailboxTables, name: Name, task: Task) -> bool:
    """Return whether a task is in its agent's queue. Elsewhere its concurrency key proves nothing,
    because any submitter can choose that."""
    agent = agent_of(tables, name)
    return agent is not None and agent.spec.queue == task.queue[1]


def task_ended(ctx: Context, tables: MailboxTables, task: Task) -> None:
    """Settle the requests, messages and state of a task that is becoming dead or cancelled."""
    name = served_mailbox(task)
    if task.serial in tables.failed:
        return
    if name is None and not tables.requests.size:
        return
    count_scan(ctx, tables, task)
    taken = receipts(tables, task)
    for receipt in taken:
        fail_request(ctx, tables, task, receipt)
    if name is None:
        return
    mailbox, own = tables.mailboxes.get(name), own_receipts(tables, name, taken)
    is_declared = is_in_declared_queue(tables, name, task)
    if mailbox is not None and mailbox.instance == task.serial:
        has_state = not mailbox.was_deleted
    elif own or is_declared:  # a retry below MAILBOX_RECOVERY_LEVEL did not adopt it
        has_turn = task.needs is not None and not task.needs.waits_turn and is_declared
        has_state = has_turn and not (instance_of(tables, name) or is_outdated(tables, name, task))
    else:
        return
    if has_state and topic_of(name) in tables.topics.topics:
        save_state(ctx, tables, name, task)
    record_failure(ctx, tables, name, task, own)


def own_receipts(tables: MailboxTables, name: Name, taken: list[Receipt]) -> list[Receipt]:
    """Return the receipts from this mailbox, and not from a deleted one of the same name."""
    subscription = tables.subscription(name)
    return [one for one in taken if subscription and one.subscription == subscription.id]


def held_receipts(
    ctx: Context, tables: MailboxTables, task: Task, own: list[Receipt]
) -> list[Receipt]:
    """Return the messages that hold the mailbox if this turn fails. If it has answered one, these
    are all but an unanswered last one."""
    answers = replies(tables, task) if own and ctx.level >= HELD_MAILBOXES_LEVEL else []
    if not answers or answers[-1] < own[0].number:
        return []
    return own if answers[-1] > own[-1].number else own[:-1]


def record_failure(
    ctx: Context, tables: MailboxTables, name: Name, task: Task, own: list[Receipt]
) -> None:
    """Turn the messages of a failed turn into dead letters. The saved state reflects none of them,
    so that includes those before the one that failed."""
    tables.failed.insert(task.serial, ctx.revision)
    subscription, error = tables.subscription(name), short_error(task)
    ending = f"task {task.task_id} {'failed' if task.state is DEAD else 'was cancelled'}"
    acted = bool(own) and has_acted(tables, task)
    ending += " with side effects" if acted else ""
    last = f"{ending}: {error}" if error else ending
    earlier = f"{ending} after this message and before its next restart"
    held = len(held_receipts(ctx, tables, task, own))
    for position, receipt in enumerate(own):
        message = message_in(ctx, tables, task, receipt.entry)
        if subscription is not None and message is not None:
            text = last if receipt is own[-1] else earlier
            put_dead(
                ctx,
                tables.topics,
                subscription,
                receipt.offset,
                message,
                task.attempt,
                text,
                task.serial,
                acted,
                position < held,
            )
