"""Keeps every client from writing while a handler is replayed offline."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from coord.client.transport.errors import PermissionDeniedError

on_refused_write: ContextVar[Callable[[], object] | None] = ContextVar("read_only", default=None)
"""While this is set, writes in the current context are refused, and reported to the function."""

_blocks: list[None] = []


@contextmanager
def refusing_writes() -> Iterator[None]:
    """Refuse the writes of all threads during the block."""
    _blocks.append(None)
    try:
        yield
    finally:
        _blocks.pop()


def check_may_write() -> None:
    """Raise PermissionDeniedError if writes are refused."""
    report = on_refused_write.get()
    if report is not None:
        report()
    elif not _blocks:
        return
    raise PermissionDeniedError(
        "an offline replay may not write to the cluster: move the write into a step",
        "PERMISSION_DENIED",
    )
