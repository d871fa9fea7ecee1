"""Key-value commands applied to a bare store, without a state machine around it."""

from __future__ import annotations

from typing import Any

from coord.core.base.context import Context
from coord.core.domains import REGISTRY
from coord.core.kv.store import KvStore


class _GivenRevisions(Context):
    """The caller numbers the changes, and may begin with 1 at every level."""

    @property
    def key_revision(self) -> int:
        return self.revision


def apply_to(
    store: KvStore, command: Any, revision: int, level: int
) -> tuple[Any, tuple[bytes, ...]]:
    """Apply a command whose changes would have `revision`. Return its reply and the keys that it
    changed, in the order of their events."""
    ctx = _GivenRevisions(store.limits)
    ctx.level, ctx.revision = level, revision - 1
    reply = REGISTRY.commands[type(command)].handler(ctx, store, command)
    changed = tuple(str(event.subject).encode("latin-1") for event in ctx.events)
    assert ctx.revision == (revision if changed else revision - 1)
    return reply, changed
