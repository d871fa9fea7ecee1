"""The rule that an action applies only to what its page showed.

A page puts the `seen` of a subject into its form. The action reads the subject again, and makes its
change inside `unchanged`. That refuses a form with another `seen`, and has the cluster repeat the
check in the same step as the change. `coord.web.dashboard.subjects` describes each kind."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from coord.client import FailedPreconditionError
from coord.client.transport.preconditions import Expectation, expectation
from coord.common.fingerprints import ABSENT, fingerprint
from coord.web.dashboard.visit import BadInput, Visit


class Subject(NamedTuple):
    """What a button acts on. `name` starts a sentence. `expected` is the fingerprint that the
    cluster checks, or 0 if the request has its own precondition. `details` are further values that
    the page showed, which only the dashboard compares."""

    name: str
    expected: int = 0
    details: object = ()

    @property
    def seen(self) -> str:
        """The value of the form's field `seen`."""
        return f"{fingerprint(self.expected, self.details):x}"


class StalePageError(BadInput):
    """An action was refused, because its subject is no longer as the page showed it."""

    def __init__(self, name: str) -> None:
        super().__init__(
            f"{name} has changed since this page showed it, so the action was refused. "
            "Reload the page and review it."
        )


def require_seen(visit: Visit, current: Subject) -> None:
    """Raise StalePageError unless the form showed the subject as it is now."""
    if visit.text("seen") != current.seen:
        raise StalePageError(current.name)


@contextmanager
def unchanged(visit: Visit, current: Subject, target: Subject | None = None) -> Iterator[None]:
    """Enclose a change that needs the subject to be as the form showed it. Raises StalePageError.

    `target` is what the request names, if that is something else, such as the workflow of a task.
    Read it before the subject, so that no change can fall between the two checks."""
    require_seen(visit, current)
    with _expecting((target or current).expected, StalePageError(current.name)):
        yield


@contextmanager
def creating(name: str, found: object) -> Iterator[None]:
    """Enclose a request that would overwrite `name` if it existed. `found` is what a read of it has
    returned, or None. Raises BadInput."""
    exists = BadInput(f"{name} already exists. Open it, or choose another name.")
    if found is not None:
        raise exists
    with _expecting(ABSENT, exists):
        yield


@contextmanager
def _expecting(expected: int, refusal: BadInput) -> Iterator[None]:
    with expectation.set(Expectation(expected)):
        try:
            yield
        except FailedPreconditionError as error:
            if error.reason == "CHANGED_MEANWHILE":
                raise refusal from error
            raise
