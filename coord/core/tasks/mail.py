"""The interface between tasks and mailboxes: who waits for which, and the hooks that tasks call.

`coord.core.mailboxes` registers itself here. Everything in this module is derived data."""

from __future__ import annotations

from typing import Final, NamedTuple, Protocol

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.base.sharded import ShardedDict
from coord.core.base.sorted_keys import SortedKeys
from coord.core.base.values import Value
from coord.core.tasks.flows import Commit
from coord.core.tasks.records import Lease, Task

MAILBOXES_LEVEL: Final = 8

MAILBOX: Final = "$mailbox:"
"""Followed by the name of a mailbox, this is the signal that a receiver waits for, and the ordered
concurrency key of the mailbox's agent."""

REPLY: Final = "$reply:"
"""Followed by the ID of a request, this is the signal that carries its reply."""


class Restart(NamedTuple):
    """The new input of a handler: see coord.v1.Restart."""

    state: Value
    form: int


class MailHooks(Protocol):
    """What the domain of mailboxes does for that of tasks."""

    def check_commit(self, ctx: Context, commit: Commit) -> Rejected | None:
        """Return why the messages and acknowledgements of a commit are refused, or None."""
        ...

    def commit(self, ctx: Context, commit: Commit) -> None:
        """Publish and acknowledge what was checked."""
        ...

    def restart(self, ctx: Context, task: Task, lease: Lease, restart: Restart) -> Rejected | None:
        """Empty the journal of a claimed task, and return the task to its queue."""
        ...


class Mail:
    """`waiting` has the suspended tasks of each mailbox. `news` lists the mailboxes to look at
    after the current request, so it is empty between log entries."""

    __slots__ = ("hooks", "news", "waiting")

    def __init__(self) -> None:
        self.hooks: MailHooks
        self.news: list[Name] = []
        self.waiting: ShardedDict[Name, SortedKeys[int]] = ShardedDict()

    def suspended(self, task: Task) -> None:
        """Index a task that has become SUSPENDED. Its mailboxes may already have messages."""
        for name in awaited_mailboxes(task):
            serials = self.waiting.get(name)
            if serials is None:
                serials = SortedKeys()
                self.waiting.put(name, serials)
            serials.add(task.serial)
            self.news.append(name)

    def left_line(self, namespace: str, key: str) -> None:
        """Note that a task with an ordered key has ended. It may be the instance of an agent."""
        if key.startswith(MAILBOX):
            self.news.append((namespace, mailbox_in(key)))

    def resumed(self, task: Task) -> None:
        """Remove a task that is about to leave that state."""
        for name in awaited_mailboxes(task):
            serials = self.waiting[name]
            serials.remove(task.serial)
            if not len(serials):
                self.waiting.discard(name)


def mailbox_in(name: str) -> str:
    """Return the mailbox that a signal or a concurrency key stands for, or ""."""
    return name[len(MAILBOX) :] if name.startswith(MAILBOX) else ""


def awaited_mailboxes(task: Task) -> list[Name]:
    """Return the mailboxes that a suspended task waits for."""
    if task.wait is None or task.parked:
        return []
    names = [mailbox_in(one) for one in task.wait.names]
    return [(task.queue[0], name) for name in dict.fromkeys(names) if name]
