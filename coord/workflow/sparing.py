"""Whether the calling code is *spared*: it belongs to a run that an earlier release began, or an
earlier release stored it. Such code cannot be corrected, so newer refusals do not apply to it.

Only the worker's SDK knows this, and it is in a higher layer, so it registers the test here."""

from __future__ import annotations

from collections.abc import Callable

_test: Callable[[], bool] | None = None


def register_sparing(test: Callable[[], bool]) -> None:
    """Set the function that answers `is_caller_spared`."""
    global _test  # noqa: PLW0603
    _test = test


def is_caller_spared() -> bool:
    """Return whether the calling code is spared. Outside a worker, it never is."""
    return _test is not None and _test()
