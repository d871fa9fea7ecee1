"""Two bugs to plant in the state machine. Each changes the state, and then raises an exception
whose message is `SECRET`.

- A command: any put of the key `TRIGGER_KEY`.
- A timer: the end of the delay of a task in the queue `TRIGGER_QUEUE`.

`planted_bugs()` plants both in this process. `FAULTY_COORD` is a `coord` command that has both."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from unittest.mock import patch

from coord.cli.main import main
from coord.core.machine import Machine
from coord.core.tasks.attempts import leases

TRIGGER_KEY = "poisoned-key"
TRIGGER_QUEUE = "poisoned-queue"
SECRET = "private customer data"
FAULTY_COORD = (sys.executable, "-P", __file__)


@contextmanager
def planted_bugs() -> Iterator[None]:
    """Plant the bugs in every state machine of this process, including those that exist."""
    dispatch, end_delay = Machine._dispatch, leases._time_has_come

    def bug_in_a_command(machine: Machine, spec: Any, tables: Any, command: Any) -> Any:
        reply = dispatch(machine, spec, tables, command)
        if getattr(command, "key", None) == TRIGGER_KEY.encode():
            raise KeyError(SECRET)
        return reply

    def bug_in_a_timer(ctx: Any, tables: Any, task: Any) -> None:
        end_delay(ctx, tables, task)
        if task.queue[1] == TRIGGER_QUEUE:
            raise KeyError(SECRET)

    with (
        patch.object(Machine, "_dispatch", bug_in_a_command),
        patch.object(leases, "_time_has_come", bug_in_a_timer),
    ):
        yield


if __name__ == "__main__":
    with planted_bugs():
        sys.exit(main())
