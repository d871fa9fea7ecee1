"""Blocks: tasks that were completed together, stored as one record.

Most of a record's cost is for its row and its index entries, so a batch of small tasks shares them.
The tasks of a block have consecutive revisions in one log entry, the same search terms, and no
error. Its key is the first revision. Its head and its body are lists with an item for each task,
which is None once that task has been erased."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from coord.history.records import Head

MAX_TASKS: Final = 64
MAX_VALUE_BYTES: Final = 2_048  # of one task, so that a block is quick to read and to rewrite
REACH: Final = 512
"""A serial differs from the block's first one by less than this, which bounds a lookup."""


class Block:
    """A block that is being collected."""

    __slots__ = ("bodies", "heads", "next_revision", "serials", "terms")

    def __init__(self, terms: str, head: tuple[Any, ...], body: tuple[Any, ...]) -> None:
        self.terms = terms
        self.next_revision: int = head[0] + 1
        self.serials: list[int] = [head[1]]
        self.heads = [head]
        self.bodies = [body]

    def add(self, terms: str, head: tuple[Any, ...], body: tuple[Any, ...]) -> bool:
        """Append a task. Return False if it cannot be part of this block."""
        serials, serial = self.serials, head[1]
        if head[0] != self.next_revision or terms != self.terms:
            return False
        if len(serials) == MAX_TASKS or not -REACH < serial - serials[0] < REACH:
            return False
        self.next_revision += 1
        serials.append(serial)
        self.heads.append(head)
        self.bodies.append(body)
        return True


def heads_in(stored: Sequence[Any]) -> list[Head]:
    """Return the heads in the stored head of a record or a block, newest first."""
    if isinstance(stored[0], int):
        return [Head(*stored)]
    return [Head(*one) for one in reversed(stored) if one is not None]
