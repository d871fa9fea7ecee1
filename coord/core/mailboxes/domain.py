"""The domain of mailboxes. Its `Follow` and its `Chore` must come after those of all domains that
may end the instance of an agent."""

from __future__ import annotations

from collections.abc import Mapping, Sized
from functools import partial
from typing import Any, Final

from coord.core.base.context import Context
from coord.core.base.limits import Limits
from coord.core.base.refusal import Reason
from coord.core.base.replies import ReplyKind
from coord.core.domain import Chore, Domain, Follow
from coord.core.mailboxes import holding, receiving, requests, sending, settings, waking
from coord.core.mailboxes.hooks import Hooks, delivery_lost
from coord.core.mailboxes.instances import has_content
from coord.core.mailboxes.invariants import check
from coord.core.mailboxes.rights import AGENT_AUTHOR, author_is_gone
from coord.core.mailboxes.state import (
    MAILBOX_TIMER,
    REQUEST_TIMER,
    SWEEP_TIMER,
    MailboxTables,
    rebuild,
    tables_size,
)


def _make_tables(limits: Limits, parts: Mapping[str, Any]) -> MailboxTables:
    tables = MailboxTables(parts)
    tables.tasks.mail.hooks = Hooks(tables)
    tables.topics.listener = tables.topic_changed
    tables.topics.has_content = partial(has_content, tables)
    tables.topics.end_hold = partial(holding.end_hold, tables)
    return tables


def _news(tables: MailboxTables) -> Sized:
    return tables.tasks.mail.news


def _has_news(tables: MailboxTables) -> bool:
    return bool(tables.tasks.mail.news)


def _after_chores(ctx: Context, tables: MailboxTables, max_steps: int) -> int:
    waking.follow(ctx, tables)  # it counts its own steps
    return 0


MAILBOXES: Final = Domain(
    "mailboxes",
    tables=_make_tables,
    commands=(
        sending.SEND,
        sending.ANSWER,
        receiving.OPEN,
        receiving.RECEIVE,
        receiving.RETURN,
        settings.SET_MEMBER,
        settings.SET_AGENT,
    ),
    rebuild=rebuild,
    check=check,
    size=tables_size,
    due={
        MAILBOX_TIMER: waking.mailbox_due,
        SWEEP_TIMER: waking.sweep,
        REQUEST_TIMER: requests.request_due,
    },
    sentences={
        (Reason.PERMISSION_DENIED, AGENT_AUTHOR): author_is_gone,
        Reason.DELIVERY_LOST: delivery_lost,
        Reason.REQUEST_FAILED: requests.request_failed,
    },
    replies={
        386: ReplyKind(sending.Sent),
        387: ReplyKind(sending.Replied),
        388: ReplyKind(settings.MemberSet),
    },
    chore=Chore(1_000, _has_news, _after_chores),
    follow=Follow(_news, waking.follow),
)
