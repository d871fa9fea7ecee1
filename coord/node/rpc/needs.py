"""The names that reads touch, for `Method.needs`.

The names are taken from the request, and for a task from the state, which knows its queue. A
listing without a filter touches all names."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import islice
from typing import Any, Final

from google.protobuf.message import Message

from coord.core.base.access import (
    ALL_NAMES,
    Need,
    Needs,
    Span,
    Spans,
    Thing,
    Verb,
    beginning_with,
    only,
)
from coord.core.base.limits import LIMITS
from coord.core.state import State
from coord.core.tasks.commands.shared import span_of_task
from coord.node.rpc.call import Call

ANYBODY: Final[Needs] = ()
"""The needs of a method that every caller may call who has identified itself."""


def reads(thing: Thing, spans: Spans | None = None) -> Needs:
    """Return the needs of a method that only reads things of one kind."""
    return (Need(Verb.READ, thing, spans),)


def manages(thing: Thing) -> Needs:
    """Return the needs of a method that manages things of one kind."""
    return (Need(Verb.MANAGE, thing),)


def named(kind: type[Message], field: str) -> Spans:
    """Return a function that returns the name in a text field of the request. An empty one means
    all names."""

    def spans(state: State, namespace: str, call: Call) -> Iterable[Span]:
        name = getattr(call.parse(kind), field)
        return (only(name) if name else ALL_NAMES,)

    return spans


def begins(kind: type[Message], field: str) -> Spans:
    """Return a function that returns all names with the prefix in a text field of the request."""

    def spans(state: State, namespace: str, call: Call) -> Iterable[Span]:
        return (beginning_with(getattr(call.parse(kind), field)),)

    return spans


def queues_of(kind: type[Message], task_ids: Callable[[Any], Iterable[str]]) -> Spans:
    """Return a function that returns the queues of the tasks that a request names. The method
    refuses requests that name more tasks than a batch may have."""

    def spans(state: State, namespace: str, call: Call) -> Iterable[Span]:
        some = islice(task_ids(call.parse(kind)), LIMITS.max_batch_items)
        return {span_of_task(state, namespace, task_id) for task_id in some}

    return spans


def queue_of(state: State, namespace: str, task_id: str) -> Iterable[Span]:
    """Return the queue of one task, for needs that are compared with a task id."""
    return (span_of_task(state, namespace, task_id),)
