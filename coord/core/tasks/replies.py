"""The replies about tasks and queues, as they are kept: see `coord.core.base.replies`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.base.replies import ReplyKind
from coord.core.base.sizes import ITEM_BYTES
from coord.core.tasks.commands import (
    Charged,
    Claimed,
    ItemOutcome,
    ItemOutcomes,
    LimitTaken,
    QueueDeleted,
    Redriven,
    Submitted,
    TaskChanged,
)


# One reply is kept for every request, so the frequent ones are not walked through.
def _tasks_size(reply: Submitted | Claimed) -> int:
    return ITEM_BYTES * len(reply.tasks)


def _items_size(reply: ItemOutcomes) -> int:
    return ITEM_BYTES * len(reply.items)


def _has_tasks(reply: Claimed) -> bool:
    """An empty claim changed nothing, and its caller waits on and proposes it again under the same
    sequence."""
    return len(reply.tasks) > 0


def _is_taken(reply: LimitTaken) -> bool:
    """As an empty claim: its caller waits on, and proposes it again."""
    return reply.taken


REPLIES: Final[Mapping[int, ReplyKind]] = {
    5: ReplyKind(Submitted, _tasks_size),
    6: ReplyKind(Claimed, _tasks_size, _has_tasks),
    7: ReplyKind(ItemOutcome),
    8: ReplyKind(ItemOutcomes, _items_size),
    9: ReplyKind(TaskChanged),
    10: ReplyKind(Redriven),
    20: ReplyKind(QueueDeleted),
    21: ReplyKind(LimitTaken, worth_keeping=_is_taken),
    55: ReplyKind(Charged),
}
