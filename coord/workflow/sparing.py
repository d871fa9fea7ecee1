"""Whether the calling code is *spared*: it belongs to a run that an earlier release began, or an
earlier release stored it. Such code cannot be corrected, so newer refusals do not apply to it.

Only the worker's SDK knows this, and it is in a higher layer, so it registers the test here."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

_test: Callable[[], bool] | None = None
_acts_for_spared: Final = ContextVar("acts_for_spared", default=False)


def register_sparing(test: Callable[[], bool]) -> None:
    """Set the function that answers `is_caller_spared`."""
    global _test  # noqa: PLW0603
    _test = test


def is_caller_spared() -> bool:
    """Return whether the calling code is spared. Outside a worker, it never is."""
    return _acts_for_spared.get() or (_test is not None and _test())


@contextmanager
def acting_for(*, is_spared: bool) -> Iterator[None]:
    """Send a run's requests in the block, from outside its handler."""
    with _acts_for_spared.set(is_spared):
        yield
