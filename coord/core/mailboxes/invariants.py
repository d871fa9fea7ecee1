"""Invariants of mailboxes."""

from __future__ import annotations

from coord.core.base.invariants import invariant
from coord.core.base.names import Name
from coord.core.mailboxes.instances import agent_of, instance_of
from coord.core.mailboxes.state import (
    MAILBOX_TIMER,
    MEMBER_BYTES,
    REQUEST_TIMER,
    SWEEP_TIMER,
    MailboxTables,
    agent_size,
    mailbox_tables,
    request_size,
    saved_size,
    topic_of,
)
from coord.core.mailboxes.waking import has_instance
from coord.core.state import State
from coord.core.tasks.mail import awaited_mailboxes
from coord.core.tasks.states import CANCELLED, DEAD, SUSPENDED
from coord.core.topics.pending import available
from coord.core.topics.records import SUBSCRIPTION, TOPIC_PREFIX


def check(state: State) -> None:
    """Check the invariants. Raises InvariantViolation."""
    tables, timers = mailbox_tables(state), state.ctx.timers
    mail = tables.tasks.mail
    invariant(not mail.news, "every mailbox with news was looked at", mail.news)
    waiting: dict[Name, list[int]] = {}
    for task in state.tasks.values():
        for name in awaited_mailboxes(task) if task.state is SUSPENDED else []:
            waiting.setdefault(name, []).append(task.serial)
    indexed = {name: list(serials) for name, serials in mail.waiting.items()}
    invariant(indexed == waiting, "index of the tasks that wait for mailboxes", indexed)
    for name, mailbox in tables.mailboxes.items():
        due_ms = timers.deadline_of(MAILBOX_TIMER, name) or 0
        invariant(due_ms == mailbox.check_at_ms, "timer of a mailbox", name)
        instance = instance_of(tables, name)
        invariant(bool(due_ms or instance or mailbox.paused_by), "an idle mailbox has no row", name)
        if instance and mailbox.paused_by:
            is_paused = instance in tables.tasks.family.controls.pauses
            invariant(is_paused, "an instance inherits the pause of its agent", name)
    paused = {one.paused_by: name for name, one in tables.mailboxes.items() if one.paused_by}
    invariant(paused == tables.paused, "index of paused agents", paused)
    size = len(tables.members) * MEMBER_BYTES
    for name, agent in tables.agents.items():
        size += agent_size(agent)
        due_ms = timers.deadline_of(SWEEP_TIMER, name) or 0
        invariant(due_ms == agent.sweep_at_ms, "timer of an agent", name)
    for number, request in tables.requests.items():
        size += request_size(request)
        is_armed = timers.deadline_of(REQUEST_TIMER, number) == request.expires_at_ms
        invariant(is_armed, "timer of a request", number)
    size += sum([saved_size(one) for one in tables.saved.values()])
    invariant(size == tables.size, "size of the mailboxes", (size, tables.size))
    _check_receivers(state, tables)
    _check_failures(tables)


def _check_failures(tables: MailboxTables) -> None:
    for name, saved in tables.saved.items():
        invariant(not instance_of(tables, name), "an instance takes the saved state", name)
        invariant(topic_of(name) in tables.topics.topics, "state ends with its mailbox", name)
        has_blob = not saved.content or saved.content in tables.tasks.blobs.borrowed
        invariant(has_blob, "a saved state keeps its blob", name)
    for serial in tables.failed:
        task = tables.tasks.tasks.get(serial)
        has_failed = task is not None and task.state in (DEAD, CANCELLED)
        invariant(has_failed, "a failed instance is dead or cancelled", serial)


def _check_receivers(state: State, tables: MailboxTables) -> None:
    for one in tables.topics.subscriptions.values():
        namespace, topic = one.topic.name
        name = (namespace, topic[len(TOPIC_PREFIX) :])
        mailbox = tables.mailboxes.get(name)
        if one.name != SUBSCRIPTION or not topic.startswith(TOPIC_PREFIX):
            continue
        if not available(state.ctx, one) or (mailbox is not None and mailbox.check_at_ms):
            continue
        invariant(name not in tables.tasks.mail.waiting, "a message resumes its receivers", name)
        agent = agent_of(tables, name)
        if agent is not None and not agent.sweep_at_ms:
            invariant(has_instance(tables, name, agent), "a message starts its agent", name)
