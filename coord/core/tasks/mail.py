"""The interface between tasks and mailboxes: who waits for which, and the hooks that tasks call.

`coord.core.mailboxes` registers itself here. Everything in this module is derived data."""

from __future__ import annotations

from typing import Final, Protocol

from coord.common.records import NamedTuple
from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.base.request import Labels
from coord.core.base.sharded import ShardedDict
from coord.core.base.sorted_keys import Serials, with_serial, without_serial
from coord.core.base.values import Value
from coord.core.scheduling.needs import Strategy
from coord.core.tasks.flows import Commit
from coord.core.tasks.records import Lease, Task

MAILBOX: Final = "$mailbox:"
"""Followed by the name of a mailbox, this is the signal that a receiver waits for, and the ordered
concurrency key of the mailbox's agent."""

REPLY: Final = "$reply:"
"""Followed by the ID of a request, this is the signal that carries its reply."""

FAILED_REPLY: Final = REPLY + "failed:"
"""The same for its failure. This has its own name so that no worker takes it for a reply."""


QUESTION: Final = "$question:"
"""Followed by a signal, this says that a person's answer is awaited: see `coord.core.events`."""

OUTDATED: Final = "$outdated:"
"""Followed by a signal, this says that the signal could be meant for another question than the one
that the task waits for. It is refused during that wait, so that its sender learns the right one."""

"""The reason in the `LastAttempt` of a task, until its first lease after a restart ends."""


class Restart(NamedTuple):
    """The new input of a handler: see coord.v1.Restart."""

    state: Value
    form: int
    labels: Labels = ()
    fairness_key: str = ""


class Receipt(NamedTuple):
    """See `coord.core.tasks.receipts`."""

    topic: str
    message_id: str


class MailHooks(Protocol):
    """What the domain of mailboxes does for that of tasks."""

    def check_commit(self, ctx: Context, commit: Commit) -> Rejected | None:
        """Return why the messages and acknowledgements of a commit are refused, or None."""
        ...

    def commit(self, ctx: Context, commit: Commit) -> None:
        """Publish and acknowledge what was checked."""
        ...

    def check_receipt(self, ctx: Context, receipt: Receipt) -> Rejected | None:
        """Return the refusal for a receipt that exists or cannot be stored, or None."""
        ...

    def store_receipt(self, ctx: Context, receipt: Receipt) -> None:
        """Store a receipt that was checked."""
        ...

    def restart(self, ctx: Context, task: Task, lease: Lease, restart: Restart) -> Rejected | None:
        """Empty the journal of a claimed task, and return the task to its queue."""
        ...

    def has_calls(self, task: Task) -> bool:
        """Return whether a task's journal has a call, which a restart would remove."""
        ...

    def ended(self, ctx: Context, task: Task) -> None:
        """Settle the requests, messages and state of a task that is entering a final state."""
        ...

    def resume_agent(self, ctx: Context, serial: int) -> bool:
        """End the pause that an agent has kept from this task, which may have been purged, or has
        passed on to it. Return whether there was one."""
        ...

    def purged(self, serial: int) -> None:
        """Remove what was recorded about the end of a task."""
        ...

    def count_check(self, ctx: Context, task: Task) -> None:
        """Deduct the work of `check_retry` from `ctx.scans_left`."""
        ...

    def check_retry(self, task: Task) -> Rejected | None:
        """Return why a dead or cancelled task cannot be retried, or None."""
        ...

    def prepare_retry(self, ctx: Context, task: Task) -> bool:
        """Return whether a retried task returns to its queue. If not, it has been dealt with."""
        ...


class Mail:
    """`waiting` has the suspended tasks of each mailbox. `news` lists the mailboxes to look at
    after the current request, so it is empty between log entries."""

    __slots__ = ("hooks", "news", "waiting")

    def __init__(self) -> None:
        self.hooks: MailHooks
        self.news: list[Name] = []
        self.waiting: ShardedDict[Name, Serials] = ShardedDict()

    def suspended(self, task: Task) -> None:
        """Index a task that has become SUSPENDED. Its mailboxes may already have messages."""
        for name in awaited_mailboxes(task):
            self.waiting.put(name, with_serial(self.waiting.get(name) or (), task.serial))
            self.news.append(name)

    def left_line(self, namespace: str, key: str) -> None:
        """Note that a task with an ordered key has ended. It may be the instance of an agent."""
        if key.startswith(MAILBOX):
            self.news.append((namespace, mailbox_in(key)))

    def resumed(self, task: Task) -> None:
        """Remove a task that is about to leave that state."""
        for name in awaited_mailboxes(task):
            if not len(without_serial(self.waiting[name], task.serial)):
                self.waiting.discard(name)


def mailbox_in(name: str) -> str:
    """Return the mailbox that a signal or a concurrency key stands for, or ""."""
    return name[len(MAILBOX) :] if name.startswith(MAILBOX) else ""


def served_mailbox(task: Task) -> Name | None:
    """Return the mailbox of a task that has the concurrency key of an agent's instance."""
    needs = task.needs
    if needs is None or needs.concurrency_strategy != Strategy.ORDERED or task.flow is not None:
        return None
    name = mailbox_in(needs.concurrency_key)
    return (task.queue[0], name) if name else None


def shown_signals(names: tuple[str, ...]) -> tuple[str, ...]:
    """Return the signals of a wait as users see them, with one for each request."""
    if any(name.startswith(QUESTION) for name in names):
        plain = [name.removeprefix(QUESTION) for name in names]
        names = tuple(dict.fromkeys([*questions_in(names), *plain]))
    return tuple([name for name in names if not name.startswith((FAILED_REPLY, OUTDATED))])


def questions_in(names: tuple[str, ...]) -> list[str]:
    """Return the signals of a wait that each answer one particular question."""
    return [name.removeprefix(QUESTION) for name in names if name.startswith(QUESTION)]


def awaited_mailboxes(task: Task) -> list[Name]:
    """Return the mailboxes that a suspended task waits for."""
    if task.wait is None or task.parked:
        return []
    names = [mailbox_in(one) for one in task.wait.names]
    return [(task.queue[0], name) for name in dict.fromkeys(names) if name]
