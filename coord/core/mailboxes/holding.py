"""Held mailboxes.

If an instance fails after it has answered a message, its saved state lacks what the sender has
seen. The dead letters of that turn, except an unanswered last one, are then *held*: they do not
expire, and the mailbox delivers nothing while it has one. So the hold ends with a retry of the
instance, and with a redrive or discard of all its dead letters.

If an operator chooses only some of them, the agent keeps the others. A fork of the instance replays
the turn up to the first chosen message, and later messages are delivered again."""

from __future__ import annotations

import json
from itertools import takewhile

from coord.common.advice import cited
from coord.core.base.bounds import invalid
from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.journal.forking import ForkTask, fork_task
from coord.core.mailboxes.instances import (
    adopt,
    current_version,
    instance_of,
    is_in_declared_queue,
    own_receipts,
)
from coord.core.mailboxes.state import MailboxTables
from coord.core.mailboxes.turns import (
    TAKEN_OVER_BY,
    Receipt,
    count_scan,
    has_acted,
    has_actions,
    receipts,
    replies,
    state_version,
)
from coord.core.tasks.accounting import grow_journal
from coord.core.tasks.records import Task, task_id_of
from coord.core.topics.pending import finish, revive
from coord.core.topics.records import TOPIC_PREFIX, Subscription


def why_held(tables: MailboxTables, name: Name) -> str:
    """Return why a mailbox is held and how to release it, or "" if it is not held."""
    reader = tables.subscription(name)
    if reader is None or reader.progress is None or not reader.progress.held:
        return ""
    serial = tables.topics.pending[reader.id, next(iter(reader.progress.held))].instance
    task_id, retry = task_id_of(serial), ""
    if serial in tables.failed:
        retry = f", or continue with {cited('coord task retry', task_id)}"
    return (
        f"mailbox {name[1]!r} is held, because task {task_id} ended after answering messages that "
        "its saved state lacks. Discard the failed message or redrive all those that "
        f"{cited('coord mailbox dead-letters', name[1])} lists{retry}"
    )


def end_hold(
    tables: MailboxTables,
    ctx: Context,
    reader: Subscription,
    offsets: list[int],
    discards: bool,
    repeats_effects: bool,
) -> Rejected | None:
    """Give the agent back the rest of a held turn, whose dead letters at `offsets` are about to be
    redriven or discarded. A refusal changes nothing."""
    assert reader.progress is not None
    held, rows, chosen = reader.progress.held, tables.topics.pending, set(offsets)
    serial = rows[reader.id, min(held)].instance

    def is_of_turn(offset: int) -> bool:
        row = rows.get((reader.id, offset))
        return row is not None and row.instance == serial

    others = {one for one in held if one not in chosen and is_of_turn(one)}
    if not others or not any(map(is_of_turn, offsets)):
        return None
    name = (reader.topic.name[0], reader.topic.name[1].removeprefix(TOPIC_PREFIX))
    would_repeat = rows[reader.id, min(others)].has_effects and not repeats_effects
    kept: list[Receipt] = []
    if (task := tables.tasks.tasks.get(serial)) is not None:
        count_scan(ctx, tables, task)
        own = own_receipts(tables, name, receipts(tables, task))
        if discards and own and own[-1].offset not in chosen and is_of_turn(own[-1].offset):
            others.add(own[-1].offset)
        kept = list(takewhile(lambda one: one.offset in others, own))
        if not (kept and _continue(ctx, tables, name, task, own, len(kept), len(others))):
            kept = []
    if not kept and would_repeat:
        return _would_repeat(name, serial)
    for one in kept:
        others.remove(one.offset)
        finish(ctx, tables.topics, reader, one.offset)
    for offset in sorted(others):
        revive(ctx, tables.topics, reader, offset)
    return None


def _continue(
    ctx: Context,
    tables: MailboxTables,
    name: Name,
    task: Task,
    own: list[Receipt],
    kept: int,
    wanted: int,
) -> bool:
    """Make a fork with the first `kept` messages the instance, and return whether that was
    possible. The agent is to get `wanted` messages of the turn in all."""
    if instance_of(tables, name) or state_version(tables, task) != current_version(tables, name):
        return False
    if not is_in_declared_queue(tables, name, task) and not has_acted(tables, task):
        return False  # its queue may have no workers left
    after = own[kept].number - 1 if kept < len(own) else tables.journals.journals[task.serial].last
    # What follows the fork point may be work on a message that stays, as in a batch.
    is_answered = any(own[kept - 1].number < one <= after for one in replies(tables, task))
    if (wanted > kept or not is_answered) and has_actions(tables, task, after):
        return False
    submitted = fork_task(ctx, tables.journals, ForkTask(task.task_id, after))
    if isinstance(submitted, Rejected):
        return False
    fork = tables.tasks.tasks.edit(submitted.tasks[0][1])
    for one in own[:kept]:
        entry = tables.journals.entries.edit((fork.serial, one.number))
        old, about = entry.detail, json.loads(entry.detail) | {TAKEN_OVER_BY: fork.serial}
        entry.detail = json.dumps(about, separators=(",", ":"))
        grow_journal(tables.tasks, fork, len(entry.detail) - len(old))
    adopt(ctx, tables, name, fork)
    return True


def _would_repeat(name: Name, serial: int) -> Rejected:
    redrive = cited("coord mailbox redrive --repeat-effects", name[1])
    return invalid(
        "offsets",
        f"the agent cannot keep the other messages of task {task_id_of(serial)} without repeating "
        "their effects. Retry that task, discard all its dead letters, or handle the others again "
        f"with {redrive} and their offsets",
    )
