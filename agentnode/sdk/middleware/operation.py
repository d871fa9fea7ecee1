"""What a middleware is, and what it is given."""

from __future__ import annotations

import inspect
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from dataclasses import field, fields
from typing import Any, Literal

from coord.client.serializer.annotations import signature_of
from coord.common.records import dataclass


@dataclass(slots=True)
class Operation:
    """The submit, attempt, step or effect that a middleware runs around.

    `name` is that of the task, workflow, step or effect. `task_id` and `attempt` identify the
    running task, if there is one. `replay` is true for a step or effect whose outcome comes from
    the journal, and for an attempt that continues recorded work.

    `baggage` is the request context. Entries that a submit sets reach the new run and its
    descendants. Changes in other operations are not passed on.

    `new_error` is true once `yield` has raised an error that is not replayed, and that this
    middleware has not already seen in an enclosed operation.
    """

    kind: Literal["submit", "attempt", "step", "effect"]
    name: str
    task_id: str = ""
    attempt: int = 0
    replay: bool = False
    baggage: dict[str, str] = field(default_factory=dict)
    new_error: bool = False


class WatchedOperation(Operation):
    """An operation that reports each use of its baggage, on which a cached result then depends."""

    on_baggage: Callable[[], None] | None = None

    @classmethod
    def copy_of(cls, operation: Operation, on_baggage: Callable[[], None]) -> Operation:
        watched = cls(**{one.name: getattr(operation, one.name) for one in fields(Operation)})
        watched.on_baggage = on_baggage
        return watched

    def __getattribute__(self, name: str) -> Any:
        if name == "baggage" and self.on_baggage is not None:
            self.on_baggage()
        return super().__getattribute__(name)


Middleware = Callable[[Operation], Iterator[None] | AsyncIterator[None]]


def checked_middleware(given: Iterable[Middleware]) -> tuple[Middleware, ...]:
    """Return an agent's middleware. Raises TypeError unless it is a list of generator functions."""
    if not isinstance(given, Iterable) or isinstance(given, str | set | frozenset):
        raise TypeError(f"middleware must be a list such as [report_errors], not {given!r}")
    found = tuple(given)
    for one in found:
        if not _is_middleware(one):
            raise TypeError(
                f"{one!r} cannot be middleware: pass a function that takes an Operation and"
                " contains `yield`, without calling it and without @contextmanager"
            )
    return found


def _is_middleware(function: Middleware) -> bool:
    try:
        signature_of(function).bind(None)
    except TypeError, ValueError:
        return False
    return any(
        inspect.isgeneratorfunction(one) or inspect.isasyncgenfunction(one)
        for one in (function, type(function).__call__)
    )
