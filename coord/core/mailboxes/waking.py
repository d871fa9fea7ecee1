"""What a message sets in motion: it resumes the tasks that wait for it, and starts its agent.

One function, `_look`, compares a mailbox with its receivers. It runs whenever a message arrives, a
task suspends on the mailbox, or an instance of its agent ends. So it does not matter in which order
these happen, and no message is left without a receiver.

Instances have the mailbox as their ordered concurrency key, so two of them never run together."""

from __future__ import annotations

from dataclasses import replace
from itertools import islice
from typing import Final

from coord.core.base.authors import current_rights
from coord.core.base.context import Context
from coord.core.base.levels import LIFECYCLE_LEVEL, MAILBOX_RECOVERY_LEVEL
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.mailboxes.identity import with_identity
from coord.core.mailboxes.instances import agent_of, instance_of, row_for_edit
from coord.core.mailboxes.pausing import inherit_pause
from coord.core.mailboxes.rights import check_author
from coord.core.mailboxes.saving import restore_state
from coord.core.mailboxes.state import (
    MAILBOX_TIMER,
    SWEEP_TIMER,
    Agent,
    MailboxTables,
    topic_of,
)
from coord.core.mailboxes.storing import check_subscription, open_mailbox
from coord.core.mailboxes.succession import follow_declaration, review
from coord.core.scheduling.needs import Needs, Strategy
from coord.core.tasks.attempts.suspension import is_halted
from coord.core.tasks.labels import MAILBOX_LABEL
from coord.core.tasks.lifecycle.admitting import admit
from coord.core.tasks.lifecycle.origins import Kind, Origin
from coord.core.tasks.lifecycle.waking import Wakeup, wake
from coord.core.tasks.mail import MAILBOX
from coord.core.tasks.spec import TaskSpec
from coord.core.topics.pending import available
from coord.core.topics.records import TOPIC_PREFIX

_FIRST_DELAY_MS: Final = 1_000
_MAX_DELAY_MS: Final = 300_000
_MAX_DOUBLINGS: Final = 10
_REFUSED_MS: Final = 10_000
_START_STEPS: Final = 4  # of an entry's expiry budget
_SWEPT_AT_A_TIME: Final = 100


def follow(ctx: Context, tables: MailboxTables) -> None:
    """Look at the mailboxes that have news. What exceeds the entry's budget gets a timer."""
    news = tables.tasks.mail.news
    while news:
        names = list(dict.fromkeys(news))
        news.clear()
        for name in names:
            _look(ctx, tables, name, by_timer=False)


def mailbox_due(ctx: Context, tables: MailboxTables, name: Name) -> None:
    """Make a look that was postponed."""
    tables.mailboxes.edit(name).check_at_ms = 0
    _look(ctx, tables, name, by_timer=True)


def _look(ctx: Context, tables: MailboxTables, name: Name, *, by_timer: bool) -> None:
    agent, recovers = agent_of(tables, name), ctx.level >= MAILBOX_RECOVERY_LEVEL
    if recovers and not review(ctx, tables, name, agent):
        _postpone(ctx, tables, name, 1)
    if agent is not None or name in tables.tasks.mail.waiting:
        if ctx.on_hold:
            _postpone(ctx, tables, name, 1)  # cluster time stands still until the hold is lifted
        elif _has_message(ctx, tables, name):
            _deliver(ctx, tables, name, agent, by_timer)
    live_waits = tables.tasks.live_waits
    if name in live_waits.by_mailbox and not ctx.on_hold and _has_message(ctx, tables, name):
        live_waits.announce_message(ctx, name)
    mailbox = tables.mailboxes.get(name)
    if mailbox and not (mailbox.check_at_ms or mailbox.paused_by or instance_of(tables, name)):
        tables.mailboxes.remove(name)


def _deliver(
    ctx: Context, tables: MailboxTables, name: Name, agent: Agent | None, by_timer: bool
) -> None:
    if check_author(ctx, name, agent) is not None:
        _resume_receivers(ctx, tables, name, by_timer, blocked=instance_of(tables, name))
        _postpone(ctx, tables, name, _REFUSED_MS)
        return
    if agent is not None and ctx.level >= MAILBOX_RECOVERY_LEVEL:
        follow_declaration(ctx, tables, name, agent)
    _resume_receivers(ctx, tables, name, by_timer)
    if agent is not None and not has_instance(tables, name, agent):
        _start(ctx, tables, name, agent)


def _has_message(ctx: Context, tables: MailboxTables, name: Name) -> bool:
    subscription = tables.subscription(name)
    if subscription is None:
        topic = tables.topics.topics.get(topic_of(name))  # a plain publish may have created it
        if topic is None or not topic.count or check_subscription(ctx, tables, topic.name):
            return False
        subscription = open_mailbox(ctx, tables, topic.name)
    return available(ctx, subscription) > 0


def _resume_receivers(
    ctx: Context, tables: MailboxTables, name: Name, by_timer: bool, blocked: int = 0
) -> None:
    """Resume all of them, because any one might be cancelled before it has taken the message.

    A task of a halted workflow is left to the timer: it makes work for the domain of workflows,
    whose turn in this request has passed."""
    tasks = tables.tasks
    for serial in list(islice(tasks.mail.waiting.get(name) or (), ctx.expiries_left)):
        ctx.expiries_left -= 1
        if serial == blocked or (not by_timer and is_halted(tasks, tasks.tasks[serial])):
            continue
        wake(ctx, tasks, tasks.tasks.edit(serial), Wakeup.MESSAGE)
    if any(serial != blocked for serial in tasks.mail.waiting.get(name) or ()):
        _postpone(ctx, tables, name, 1)


def has_instance(tables: MailboxTables, name: Name, agent: Agent) -> bool:
    """Return whether a mailbox has an unfinished task, which may be a retried one or a fork."""
    if instance_of(tables, name):
        return True
    queue = tables.tasks.queues.get((name[0], agent.spec.queue))
    return queue is not None and queue.keyed.count(MAILBOX + name[1], None) > 0


def instance_spec(spec: TaskSpec, mailbox: str) -> TaskSpec:
    """Return the task that a declaration starts for one mailbox."""
    needs = (spec.needs or Needs())._replace(
        concurrency_key=MAILBOX + mailbox,
        concurrency_limit=1,
        concurrency_strategy=int(Strategy.ORDERED),
    )
    return replace(spec, labels={**spec.labels, MAILBOX_LABEL: mailbox}, needs=needs)


def _start(ctx: Context, tables: MailboxTables, name: Name, agent: Agent) -> None:
    """Start an instance. If its predecessors have ended without receiving anything, it is delayed,
    so that a broken agent does not flood its queue."""
    if not ctx.expiries_left:
        _postpone(ctx, tables, name, 1)
        return
    ctx.expiries_left = max(0, ctx.expiries_left - _START_STEPS)
    mailbox, spec = row_for_edit(tables, name), instance_spec(agent.spec, name[1])
    if ctx.level >= LIFECYCLE_LEVEL:
        saved = tables.saved.get(name)
        spec = with_identity(spec, name[1], "" if saved is None else saved.detail)
    if mailbox.misses:
        delay_ms = _FIRST_DELAY_MS << min(mailbox.misses - 1, _MAX_DOUBLINGS)
        spec.delay_ms = max(spec.delay_ms, min(delay_ms, _MAX_DELAY_MS))
    namespace, caller = ctx.namespace, ctx.caller
    ctx.namespace, ctx.caller = name[0], current_rights(ctx, agent.author)  # not the sender
    submitted = admit(ctx, tables.tasks, [spec], Origin(Kind.AGENT))
    ctx.namespace, ctx.caller = namespace, caller
    if isinstance(submitted, Rejected):  # for example, the queue is at its quota
        _postpone(ctx, tables, name, _REFUSED_MS)
    else:
        mailbox.instance, mailbox.was_deleted = submitted.tasks[0][1], False
        mailbox.misses += 1
        restore_state(ctx, tables, name, mailbox.instance)
        inherit_pause(ctx, tables, name)


def _postpone(ctx: Context, tables: MailboxTables, name: Name, delay_ms: int) -> None:
    mailbox, at_ms = row_for_edit(tables, name), ctx.now_ms + delay_ms
    if not 0 < mailbox.check_at_ms <= at_ms:
        mailbox.check_at_ms = at_ms
        ctx.timers.arm(MAILBOX_TIMER, name, at_ms)


def sweep(ctx: Context, tables: MailboxTables, name: Name) -> None:
    """Look at the next mailboxes `NAME/KEY` that are older than their agent's declaration."""
    agent = tables.agents.edit(name)
    namespace, prefix = name[0], TOPIC_PREFIX + name[1]
    low = (namespace, agent.swept + "\0" if agent.swept else prefix + "/")
    count = min(_SWEPT_AT_A_TIME, ctx.expiries_left + 1)
    topics = list(islice(tables.topics.topics.keys_between(low, (namespace, prefix + "0")), count))
    ctx.expiries_left = max(0, ctx.expiries_left - len(topics))
    tables.tasks.mail.news += [(namespace, topic[len(TOPIC_PREFIX) :]) for _, topic in topics]
    if len(topics) < count:
        agent.swept, agent.sweep_at_ms = "", 0
    else:
        agent.swept, agent.sweep_at_ms = topics[-1][1], ctx.now_ms + 1
        ctx.timers.arm(SWEEP_TIMER, name, agent.sweep_at_ms)
