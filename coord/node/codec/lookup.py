"""The data in responses that the replies do not contain. It is read from the applied state."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from google.protobuf.message import Message

from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.base.values import Read, inline_only
from coord.core.locks.queries import LockInfo, get_lock
from coord.core.locks.state import Lock, find_grant, scope_of
from coord.core.state import State
from coord.core.tasks.attempts.retrying import attempts_allowed
from coord.core.tasks.records import Task, serial_of


class StateLookup:
    """An implementation of `Lookup` for a state. `now_ms` is the caller's cluster time, if that is
    later than the state's. `namespace` is that of the request."""

    __slots__ = ("namespace", "now_ms", "read", "state")

    def __init__(
        self,
        state: State,
        now_ms: int = 0,
        namespace: str = DEFAULT_NAMESPACE,
        read: Read = inline_only,
    ) -> None:
        self.read = read
        self.state = state
        self.namespace = namespace
        self.now_ms = now_ms

    def claimed_task(self, task_id: str, fencing_token: int) -> Task | None:
        task = self.state.tasks.get(serial_of(task_id))
        if task is None or task.lease is None or task.token != fencing_token:
            return None
        return task

    def attempts_allowed(self, task: Task) -> int:
        return attempts_allowed(self.state.level, task)

    def lock(self, name: str, kind: str = "") -> LockInfo:
        return get_lock(self.state, name, self.now_ms, namespace=scope_of(self.namespace, kind))

    def grant(self, name: str, fencing_token: int) -> Lock | None:
        return find_grant(self.state.lock_tables, (self.namespace, name), fencing_token)


class Lookup(Protocol):
    """The applied state as a response needs it: the data that is not in the reply, read when the
    response is encoded."""

    @property
    def state(self) -> State:
        """The applied state, for reading only."""
        ...

    @property
    def namespace(self) -> str:
        """The namespace of the request."""
        ...

    @property
    def read(self) -> Read:
        """The function that returns the plain bytes of a value."""
        ...

    def claimed_task(self, task_id: str, fencing_token: int) -> Task | None:
        """Return the task while it is held under this token, and None otherwise."""
        ...

    def attempts_allowed(self, task: Task) -> int:
        """Return the number of attempts that the task may have, as far as that is known."""
        ...

    def lock(self, name: str, kind: str = "") -> LockInfo:
        """Return the current state of a lock: its owner and the number of waiters."""
        ...

    def grant(self, name: str, fencing_token: int) -> Lock | None:
        """Return the exclusive lock or the share that is held under this token, or None."""
        ...


def header_only(response: Any) -> ReplyBuilder:
    """Return a builder for a response that consists only of its header."""
    message: Message = response()
    return lambda command, reply, lookup: message


ReplyBuilder = Callable[[Any, Any, Lookup], Message]
