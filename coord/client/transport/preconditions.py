"""Conditions under which a write may happen.

Those of batched writes are checked when the batch is formed, so all its writes share one reading of
an expensive source. An `Expectation` is checked by the cluster."""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, NamedTuple


class Unchanged(NamedTuple):
    """The condition that `read` still returns `value`."""

    read: Callable[[], object]
    value: object

    def is_broken(self) -> bool:
        return self.read() != self.value


class PreconditionError(Exception):
    """A write was not sent, because its condition no longer held."""


journal_precondition: ContextVar[Unchanged | None] = ContextVar("precondition", default=None)
"""The condition for the journal writes of the current context."""


@dataclass(slots=True)
class Expectation:
    """The fingerprint that a conditional request expects its subject to have. It holds until one
    such request has succeeded, because that changes the subject."""

    fingerprint: int
    is_sent: bool = False

    def attach[Request](self, build: Callable[[Any], Request], header: Any) -> Request:
        """Return the request that `build` makes, with the fingerprint if it is conditional."""
        request: Any = build(header)
        self.is_sent = hasattr(request, "expected")
        if self.is_sent:
            request.expected = self.fingerprint
        return request  # type: ignore[no-any-return]

    def succeeded(self) -> None:
        """Record that the latest request was applied."""
        if self.is_sent:
            self.fingerprint = 0


expectation: ContextVar[Expectation | None] = ContextVar("expectation", default=None)
"""The condition for the next conditional request of the current context."""
