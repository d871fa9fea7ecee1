"""Standard output that is written completely, or raises OSError.

A stream that the shell has closed with `>&-` is None. Scripts close streams to silence a command,
so text for people is then discarded with a warning, and only the loss of data is an error."""

from __future__ import annotations

import errno
import io
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout, suppress
from typing import Any, TextIO


class _WholeWrites(io.FileIO):
    """An unbuffered file that continues after a partial write, and so meets its cause."""

    def write(self, data: Any) -> int:
        whole = rest = memoryview(data).cast("B")
        while rest:
            rest = rest[os.write(self.fileno(), rest) :]
        return len(whole)


class _Closed(io.TextIOBase):
    """The replacement for a closed standard output."""

    _has_warned = False

    def write(self, text: str) -> int:
        if text and not self._has_warned:
            self._has_warned = True
            print_stderr("warning: standard output is closed, so the output is discarded")
        return len(text)


def data_output() -> TextIO:
    """Return standard output for JSON, a value or an export. Raises OSError if it is closed."""
    stream: TextIO = sys.stdout
    if isinstance(stream, _Closed):
        raise OSError(errno.EBADF, "standard output is closed")
    return stream


def print_stderr(line: str) -> None:
    """Print a line on standard error, unless that is closed."""
    if sys.stderr is not None:
        sys.stderr.write(f"{line}\n")
        sys.stderr.flush()


@contextmanager
def complete_output() -> Iterator[None]:
    """Raise OSError unless everything that the block prints is written. If the block raises an
    error of its own, that one takes precedence."""
    stream: Any = _Closed() if sys.stdout is None else sys.stdout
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
