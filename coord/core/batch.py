"""One log entry: commands in, replies and events out."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from coord.common.records import dataclass
from coord.core.base.access import ANONYMOUS, Principal
from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.base.request import Event, RequestId
from coord.core.base.values import NewValue

Command = Any
"""A command: an instance of a class that a domain handles (`coord.core.domain.Domain.commands`)."""

Reply = tuple[Any, ...]
"""A named tuple: `Rejected`, `Done`, or one of the `replies` of a domain."""


@dataclass(slots=True)
class Request:
    """One command from one caller. A request whose `request_id` is None has no session and is not
    deduplicated. `namespace` applies to all queues, locks and sessions that the command names."""

    command: Command
    request_id: RequestId | None = None
    principal: Principal = ANONYMOUS
    namespace: str = DEFAULT_NAMESPACE


@dataclass(slots=True)
class Batch:
    """The content of one log entry. `now_ms` is cluster time, stamped by the leader; the state
    machine never lets it go back. `wall_ms` is Unix time, which is used only for people and
    calendars. An empty batch only advances time."""

    now_ms: int
    wall_ms: int
    requests: list[Request]


@dataclass(slots=True)
class Applied:
    """The outcome of one batch: one reply for each request, and the events, both in order.
    `values` are those that the state now refers to, and that the node must store."""

    replies: list[Reply]
    events: list[Event]
    revision: int
    values: Sequence[NewValue] = ()
