"""The index of live waits: see `coord.core.tasks.attempts.keeping_alive`. It is derived data."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.request import EventKind
from coord.core.base.sharded import ShardedDict
from coord.core.base.sorted_keys import Serials, with_serial, without_serial
from coord.core.tasks.mail import mailbox_in
from coord.core.tasks.records import Task, Wait, task_id_of

_WOKEN_PER_MESSAGE: Final = 64  # the other receivers look when they suspend


class LiveWaits:
    """The number of live waits in each session, and the tasks that wait for each mailbox."""

    __slots__ = ("_by_session", "by_mailbox")

    def __init__(self) -> None:
        self._by_session: dict[int, int] = {}
        self.by_mailbox: ShardedDict[Name, Serials] = ShardedDict()

    def __bool__(self) -> bool:
        return bool(self._by_session)

    def in_session(self, session_id: int) -> int:
        """Return how many of a worker's tasks wait, and so take no slot."""
        return self._by_session.get(session_id, 0)

    def add(self, task: Task, session_id: int, wait: Wait) -> list[Name]:
        """Index a wait, and return its mailboxes."""
        self._by_session[session_id] = self.in_session(session_id) + 1
        for name in (names := _mailboxes(task, wait)):
            self.by_mailbox.put(name, with_serial(self.by_mailbox.get(name) or (), task.serial))
        return names

    def remove(self, task: Task, session_id: int, wait: Wait) -> None:
        """Undo `add`."""
        if left := self._by_session.pop(session_id) - 1:
            self._by_session[session_id] = left
        for name in _mailboxes(task, wait):
            if not len(without_serial(self.by_mailbox[name], task.serial)):
                self.by_mailbox.discard(name)

    def announce_message(self, ctx: Context, mailbox: Name) -> None:
        """Notify the workers whose handlers wait for a mailbox that has a message."""
        for serial, _ in zip(self.by_mailbox[mailbox], range(_WOKEN_PER_MESSAGE), strict=False):
            ctx.emit(EventKind.TASK_WOKEN, task_id_of(serial))

    def announce_pause(self, ctx: Context) -> None:
        """Have the nodes check all live waits, because a queue or a workflow was paused."""
        if self:
            ctx.announce(EventKind.TASK_PAUSE_CHANGED, "")


def _mailboxes(task: Task, wait: Wait) -> list[Name]:
    return [(task.queue[0], name) for name in dict.fromkeys(map(mailbox_in, wait.names)) if name]
