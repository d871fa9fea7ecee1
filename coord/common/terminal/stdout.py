"""Standard output that is written completely, or raises OSError."""

from __future__ import annotations

import io
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout, suppress
from typing import Any


class _WholeWrites(io.FileIO):
    """An unbuffered file that continues after a partial write, and so meets its cause."""

    def write(self, data: Any) -> int:
        whole = rest = memoryview(data).cast("B")
        while rest:
            rest = rest[os.write(self.fileno(), rest) :]
        return len(whole)


@contextmanager
def complete_output() -> Iterator[None]:
    """Raise OSError unless everything that the block prints is written. If the block raises an
    error of its own, that one takes precedence."""
    stream: Any = sys.stdout
    # Under PYTHONUNBUFFERED, text goes straight to a raw file, and partial writes are ignored.
    is_raw = type(getattr(stream, "buffer", None)) is io.FileIO
    if is_raw and sys.stdout is sys.__stdout__:
        file = _WholeWrites(stream.fileno(), "w", closefd=False)
        stream = io.TextIOWrapper(file, stream.encoding, stream.errors, write_through=True)
    try:
        with redirect_stdout(stream):
            yield
    except BaseException:
        with suppress(OSError):
            _flush()
        raise
    _flush()


def _flush() -> None:
    if sys.stdout is None:
        return
    try:
        sys.stdout.flush()
    except OSError:
        # Discard what is left, or Python tries again at exit and changes the exit code to 120.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        raise
