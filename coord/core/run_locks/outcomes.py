"""What a block is told, in the entry of its request or in its signal: see coord.v1.Locks/Enter.

These texts are stored, so changing one needs a new feature level."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Final

from coord.core.base.sentences import stored_text
from coord.core.locks.blocks import Block
from coord.core.locks.state import LockTables, shares_of

QUEUED: Final = b"{}"
_MAX_LINKS: Final = 10


def granted(token: int) -> bytes:
    return json.dumps({"fencing_token": token}).encode()


def timed_out(level: int, locks: LockTables, block: Block) -> bytes:
    message = f"lock {block.name[1]!a} did not become free within {block.wait_ms} ms"
    holder = locks.locks.get(block.name) or next(shares_of(locks, block.name), None)
    if holder is not None and not holder.session_id:
        message += f": task {holder.holder.partition('/')[0]} holds it"
    return json.dumps({"refused": "timeout", "message": stored_text(level, message)}).encode()


def deadlocked(level: int, links: Sequence[str]) -> bytes:
    """`links` describe a cycle, beginning with the wait that is refused."""
    more = [f"{len(links) - _MAX_LINKS} more waits"] if len(links) > _MAX_LINKS else []
    message = (
        f"deadlock: {'; '.join([*links[:_MAX_LINKS], *more])}. Take locks in the same order"
        " everywhere, and do not wait for a child or a branch that needs a lock which you hold"
    )
    return json.dumps({"refused": "deadlock", "message": stored_text(level, message)}).encode()
