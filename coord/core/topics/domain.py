"""The topic domain."""

from __future__ import annotations

from typing import Final

from coord.core.base.replies import ReplyKind
from coord.core.domain import Chore, Domain, Steps
from coord.core.topics import commands, consuming, invariants, lifecycle
from coord.core.topics.delivery import pending_due
from coord.core.topics.errors import SENTENCES
from coord.core.topics.publishing import Published
from coord.core.topics.records import MESSAGE_ID_TIMER, PENDING_TIMER, TOPIC_TIMER
from coord.core.topics.state import make_tables, rebuild, tables_size

_NUMBER_BYTES: Final = 40
_PAIR_BYTES: Final = 100


def _published_size(reply: Published) -> int:
    return (len(reply.offsets) + len(reply.duplicates)) * _NUMBER_BYTES


def _fetched_size(reply: consuming.Fetched) -> int:
    return len(reply.deliveries) * _PAIR_BYTES + len(reply.stale) * _NUMBER_BYTES


TOPICS: Final = Domain(
    "topics",
    tables=make_tables,
    commands=(*commands.COMMANDS, *consuming.COMMANDS),
    rebuild=rebuild,
    check=invariants.check,
    size=tables_size,
    due={
        TOPIC_TIMER: lifecycle.topic_due,
        PENDING_TIMER: pending_due,
        MESSAGE_ID_TIMER: lifecycle.id_due,
    },
    sentences=SENTENCES,
    replies={
        360: ReplyKind(commands.Created),
        361: ReplyKind(commands.Deleted),
        362: ReplyKind(Published, _published_size),
        363: ReplyKind(consuming.Fetched, _fetched_size, consuming.is_worth_keeping),
        364: ReplyKind(consuming.Acknowledged),
        365: ReplyKind(consuming.MessagesRedriven),
    },
    chore=Chore(360, lifecycle.has_garbage, lifecycle.collect_garbage),
    steps=Steps(invariants.mark, invariants.check_step),
)
