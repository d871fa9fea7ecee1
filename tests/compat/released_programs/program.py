"""How a program declares what is right, and how a run is judged by that declaration."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any

from agentnode import Agent, Retry
from coord.client import Client

# Enough attempts for a program's own failures and an injected fault.
RETRY = Retry(6)


@dataclass(frozen=True)
class Program:
    """A task, its inputs, and the result and ledger that its author expects.

    The ledger has a line for each call of a service in `world.py`, and for these things:

        child TEXT          a child task that has called `child_runs`
        TOPIC <- JSON       a message that is left in a topic or mailbox
        board KEY = JSON    a final value on the board "status"

    Expected lines can have the wildcard `*`, and their order does not matter.
    """

    agent: Agent
    task: Any
    topic: str  # the name of its module
    # The right result, or a function of the result and the ledger that says whether it is right.
    result: Any
    # Lines that appear exactly as often as they are listed.
    ledger: Sequence[str] = ()
    # Lines that appear at least once, because repeating them is harmless.
    repeated: Sequence[str] = ()
    # Lines that can appear any number of times, or never.
    optional: Sequence[str] = ()
    # Names and values of the signals that the task gets, with a pause before each.
    signals: Sequence[tuple[str, Any]] = ()
    # Names of the approvals that are granted, with a pause before each.
    approvals: Sequence[str] = ()
    # Prepares the cluster and returns the task's handle. By default, the task is just submitted.
    start: Callable[[Client], Awaitable[Any]] | None = None

    def accepts(self, result: Any, ledger: Sequence[str]) -> bool:
        """Return whether this is the right result."""
        return self.result(result, ledger) if callable(self.result) else result == self.result

    def compare(
        self, ledger: Sequence[str], unrecorded: Sequence[str] = ()
    ) -> tuple[list[str], list[str]]:
        """Return the expected lines that a ledger lacks, and the lines that it should not have.

        `unrecorded` lists the calls whose outcome was lost in a crash. Each may be made again.
        """
        missing, extra = list(self.ledger), []
        for line in ledger:
            if expected := [pattern for pattern in missing if _matches(line, pattern)]:
                missing.remove(expected[0])
            elif not any(_matches(line, one) for one in (*self.repeated, *self.optional)):
                extra.append(line)
        missing += [one for one in self.repeated if not any(_matches(x, one) for x in ledger)]
        for lost in unrecorded:
            patterns = [one for one in self.ledger if _matches(lost, one)]
            if repeats := [line for line in extra if any(_matches(line, x) for x in patterns)]:
                extra.remove(repeats[0])
        return missing, extra


def _matches(line: str, pattern: str) -> bool:
    return fnmatchcase(line, pattern.replace("[", "[[]"))


PROGRAMS: dict[str, Program] = {}


def program(*, agent: Agent | None = None, **expected: Any) -> Callable[[Callable[..., Any]], Any]:
    """Declare a handler as a task and as a program. See `Program` for the options.

    Pass `agent` only if the program needs its other tasks: declaring them slows down every run.
    """
    agent = agent or Agent()

    def declare(handler: Callable[..., Any]) -> Any:
        assert handler.__name__ not in PROGRAMS, f"two programs are named {handler.__name__}"
        task = agent.task(retry=RETRY)(handler)
        topic = handler.__module__.rpartition(".")[2]
        PROGRAMS[handler.__name__] = Program(agent, task, topic, **expected)
        return task

    return declare
