"""A replay of the log that lasts as long as the harness wants."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from unittest.mock import patch

from coord.replication.raft.health import Condition, Health
from coord.replication.raft.replica import Replica


@contextmanager
def prolonged_replay(is_active: Callable[[], bool]) -> Iterator[None]:
    """Keep this process's node from applying entries while `is_active()`. Any backlog then counts
    as a replay, because a short run does not write enough entries for a real one."""
    may_apply, condition = Replica.may_apply, Health._without_faults

    def with_any_backlog(health: Health) -> Condition:
        if not is_active():
            return condition(health)
        with patch.object(health, "_replay_entries", 0):
            return condition(health)

    with (
        patch.object(Replica, "may_apply", lambda replica: not is_active() and may_apply(replica)),
        patch.object(Health, "_without_faults", with_any_backlog),
    ):
        yield
