"""How one instance of an agent gives way to another: on a retry, a move or a deleted mailbox.

A retried instance resumes only if its state is still the agent's, and it can take back all its dead
letters. Otherwise it is superseded: it ends as cancelled, and the dead letters that it still has
are delivered again. Either way, each dead letter is consumed once."""

from __future__ import annotations

from itertools import chain, islice
from typing import Final

from coord.common.records import NamedTuple
from coord.common.released_messages import SUPERSEDED
from coord.core.base.bounds import invalid
from coord.core.base.context import Context
from coord.core.base.levels import ADOPT_ON_MOVE_LEVEL
from coord.core.base.lines import Line
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.base.sentences import stored_text
from coord.core.mailboxes.instances import (
    adopt,
    agent_of,
    current_version,
    held_receipts,
    instance_of,
    is_fork,
    is_in_declared_queue,
    is_outdated,
    own_receipts,
    record_failure,
)
from coord.core.mailboxes.pausing import pause_to_keep, remember
from coord.core.mailboxes.saving import drop_state
from coord.core.mailboxes.state import Agent, MailboxTables, topic_of
from coord.core.mailboxes.turns import Receipt, count_scan, has_acted, receipts, state_version
from coord.core.scheduling.versions import version_in
from coord.core.tasks.causes import note_error, note_succession
from coord.core.tasks.lifecycle.ending import cancel, cancel_dead
from coord.core.tasks.mail import MAILBOX, awaited_mailboxes, served_mailbox
from coord.core.tasks.records import Task
from coord.core.tasks.states import CLAIMED, DEAD, SUSPENDED
from coord.core.topics import pending

_REVIEWED_AT_A_TIME: Final = 16
_RESENT: Final = SUPERSEDED + ", so its dead letters were delivered again"
_DELETED: Final = "its mailbox was deleted"


class _Retry(NamedTuple):
    """What a retry would do. `letters` are the task's messages that nothing has consumed since."""

    mailbox: Name
    letters: list[Receipt]
    resumes: bool


def _plan(tables: MailboxTables, task: Task) -> _Retry | None:
    """Return None for a task that is not an agent's."""
    name = served_mailbox(task)
    if name is None:
        return None
    letters = own = own_receipts(tables, name, receipts(tables, task))
    version, is_declared = state_version(tables, task), is_in_declared_queue(tables, name, task)
    if task.serial in tables.failed:
        letters = _still_dead(tables, task, own)
        resumes = len(letters) == len(own) and version == current_version(tables, name)
    elif own or is_declared:  # it ended below MAILBOX_RECOVERY_LEVEL, and left no state
        resumes = not is_outdated(tables, name, task)
    else:
        return None
    live = tables.tasks.tasks.get(instance_of(tables, name))
    if live is not None and not _is_idle(tables, name, live):
        # An agent that restarts may never finish, so only one without state is waited for.
        resumes = resumes and not current_version(tables, name) and live.queue == task.queue
    if task.serial in tables.failed and not is_declared and agent_of(tables, name) is not None:
        resumes = resumes and has_acted(tables, task)  # its queue may have no workers left
    return _Retry(name, letters, resumes)


def _still_dead(tables: MailboxTables, task: Task, own: list[Receipt]) -> list[Receipt]:
    """A message that has failed again belongs to the later instance, which may have paid for it."""
    rows = [(one, tables.topics.pending.get((one.subscription, one.offset))) for one in own]
    return [one for one, row in rows if row is not None and row.instance == task.serial]


def _would_repeat(tables: MailboxTables, task: Task, plan: _Retry) -> bool:
    return not plan.resumes and bool(plan.letters) and has_acted(tables, task)


def check_retry(tables: MailboxTables, task: Task) -> Rejected | None:
    """Refuse a retry that would repeat side effects, which no retry of a task does."""
    plan = _plan(tables, task) if task.serial in tables.failed else None
    if plan is None or not _would_repeat(tables, task, plan):
        return None
    return invalid(
        "task_id",
        f"task {task.task_id} cannot be retried: the agent of mailbox {plan.mailbox[1]!a} has "
        "continued without it, and would repeat its effects, sends or children. To handle its "
        "message again anyway, use `coord mailbox redrive --repeat-effects`",
    )


def prepare_retry(ctx: Context, tables: MailboxTables, task: Task) -> bool:
    """Consume the dead letters of a task that is being retried, and return whether it resumes."""
    plan = _plan(tables, task)
    if plan is None:
        return True
    count_scan(ctx, tables, task)
    name, tasks = plan.mailbox, tables.tasks
    if task.serial not in tables.failed:
        record_failure(ctx, tables, name, task, plan.letters)
    if not plan.resumes:
        if not _would_repeat(tables, task, plan):
            is_resent = _resend(ctx, tables, name, task, plan.letters)
            if task.state is DEAD:
                note_error(task, _RESENT if is_resent else SUPERSEDED)
                note_succession(ctx, task)
                cancel_dead(ctx, tasks, tasks.queues.edit(task.queue), task)
        ctx.next_revision()
        return False
    subscription = tables.subscription(name)
    if subscription is not None and subscription.progress and subscription.progress.held:
        tasks.mail.news.append(name)  # for other receivers
    for one in _still_dead(tables, task, plan.letters):
        assert subscription is not None
        pending.finish(ctx, tables.topics, subscription, one.offset)
    tables.failed.remove(task.serial)
    live = tasks.tasks.get(instance_of(tables, name))
    if live is not None and _is_idle(tables, name, live):
        _retire(ctx, tables, live, f"task {task.task_id} was retried and has replaced it")
    if not instance_of(tables, name) and not len(_line(tables, name, task.queue).holders):
        adopt(ctx, tables, name, task)
    return True


def _resend(
    ctx: Context, tables: MailboxTables, name: Name, task: Task, own: list[Receipt]
) -> bool:
    subscription, letters = tables.subscription(name), _still_dead(tables, task, own)
    if subscription is None or not letters:
        return False
    for one in letters:
        pending.revive(ctx, tables.topics, subscription, one.offset)
    pending.wake(ctx, tables.topics, subscription)
    return True


def _is_idle(tables: MailboxTables, name: Name, task: Task) -> bool:
    """Return whether another task with the same state can replace an instance without any loss."""
    if task.state is CLAIMED or task.checkpoint or tables.tasks.family.children.get(task.serial):
        return False
    if task.state is SUSPENDED and name not in awaited_mailboxes(task):
        return False
    journal = tables.journals.journals.get(task.serial)
    if journal is None:
        return True
    if journal.signals is not None and journal.signals.unread:
        return False
    entries, waits = tables.journals.entries, journal.waits.values()
    return not any(entries[task.serial, at].signal for at in waits) and not has_acted(tables, task)


def _only_waits(tables: MailboxTables, name: Name, task: Task) -> bool:
    """Return whether an instance will do nothing more unless it gets a message."""
    return task.state is SUSPENDED and not task.ready_at_ms and _is_idle(tables, name, task)


def _retire(
    ctx: Context, tables: MailboxTables, task: Task, reason: str, *, is_succeeded: bool = False
) -> None:
    """Cancel a task. Unlike a cancellation by an operator, this leaves its agent paused."""
    tasks, pause = tables.tasks, pause_to_keep(ctx, tables, task)
    note_error(tasks.tasks.edit(task.serial), reason)
    if is_succeeded:
        note_succession(ctx, tasks.tasks.edit(task.serial))
    cancel(ctx, tasks, tasks.queues.edit(task.queue), task)
    if pause is not None:
        remember(tables, *pause)


def _line(tables: MailboxTables, name: Name, queue_name: Name) -> Line:
    queue = tables.tasks.queues.get(queue_name)
    return Line() if queue is None else queue.keyed.lines.get((MAILBOX + name[1], 0))


def review(ctx: Context, tables: MailboxTables, name: Name, agent: Agent | None) -> bool:
    """Bring the tasks of a mailbox in line with its state. Return False if work remains."""
    tasks, mailbox = tables.tasks.tasks, tables.mailboxes.get(name)
    last = None if mailbox is None else tasks.get(mailbox.instance)
    if topic_of(name) not in tables.topics.topics:
        drop_state(ctx, tables, name)
        if mailbox is not None and mailbox.paused_by:
            remember(tables, name, 0)
        if last is not None:
            tables.mailboxes.edit(name).was_deleted = True
    if last is not None and tables.mailboxes[name].was_deleted and _only_waits(tables, name, last):
        _retire_if_deleted(ctx, tables, name, last)
    queues = [] if last is None else [last.queue]
    if agent is not None and (name[0], agent.spec.queue) not in queues:
        queues.append((name[0], agent.spec.queue))
    return all(_review_line(ctx, tables, name, queue) for queue in queues)


def _review_line(ctx: Context, tables: MailboxTables, name: Name, queue: Name) -> bool:
    """Supersede the retried tasks and forks that are outdated, and adopt the one that has the turn.
    A fork stays while it waits, because the instance may yet return and so end its state."""
    line, tasks, is_done = _line(tables, name, queue), tables.tasks.tasks, True
    for serial in list(islice(chain(line.holders, line.waiting), _REVIEWED_AT_A_TIME)):
        task, instance = tasks[serial], instance_of(tables, name)
        if serial == instance or task.finished or served_mailbox(task) is None:
            continue
        has_turn = serial in line.holders
        if is_outdated(tables, name, task) and (has_turn or not is_fork(task)):
            _supersede(ctx, tables, name, task)
            is_done = False
        elif has_turn and (not instance or instance in line.waiting):
            adopt(ctx, tables, name, task)
    return is_done


def _supersede(ctx: Context, tables: MailboxTables, name: Name, task: Task) -> None:
    _retire(ctx, tables, task, SUPERSEDED, is_succeeded=True)
    if not has_acted(tables, task):
        _resend(ctx, tables, name, task, own_receipts(tables, name, receipts(tables, task)))


def _retire_if_deleted(ctx: Context, tables: MailboxTables, name: Name, task: Task) -> None:
    if tables.mailboxes[name].was_deleted and state_version(tables, task):
        _retire(ctx, tables, task, _DELETED)


def admit_receiver(ctx: Context, tables: MailboxTables, name: Name, task: Task) -> bool:
    """Return whether a task may take the next message. If it would handle that with state that has
    ended or was replaced, it is cancelled instead."""
    if served_mailbox(task) != name:
        return True
    if instance_of(tables, name) != task.serial:
        if is_outdated(tables, name, task):
            _supersede(ctx, tables, name, task)
    elif tables.mailboxes[name].was_deleted:
        _retire_if_deleted(ctx, tables, name, task)
        tables.mailboxes.edit(name).was_deleted = False
    return not task.finished


def follow_declaration(ctx: Context, tables: MailboxTables, name: Name, agent: Agent) -> None:
    """End an idle instance whose agent now has another queue or type, so that the next one starts
    there. One that is pinned to a version stays with that version's workers, and one that has
    answered a message stays until it has saved its state."""
    task, spec = tables.tasks.tasks.get(instance_of(tables, name)), agent.spec
    if task is None or (task.queue[1], task.type) == (spec.queue, spec.type):
        return
    if version_in(task.needs) or not _is_idle(tables, name, task):
        return
    if not held_receipts(ctx, tables, task, own_receipts(tables, name, receipts(tables, task))):
        reason = f"its agent has moved to {spec.type!a} in queue {spec.queue!a}"
        _retire(ctx, tables, task, stored_text(ctx.level, reason))
        tables.mailboxes.edit(name).misses = 0
        if ctx.level >= ADOPT_ON_MOVE_LEVEL:
            # A retried task or a fork may have the turn now. Concurrency keys are per queue, so it
            # would run alongside an instance in the new queue, and one of their states be lost.
            _review_line(ctx, tables, name, task.queue)
