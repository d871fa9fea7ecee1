"""The one reader of the files that users supply, including standard input.

Text may be UTF-8, UTF-16 or UTF-32, with or without a byte order mark (BOM), and with any line
endings. All of these read like the clean file. Other encodings cannot be told apart reliably, so
they are rejected. Every read has a size limit."""

from __future__ import annotations

import codecs
import errno
import io
import json
import os
import re
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, nullcontext
from typing import IO, Any, Final, cast

Source = str | os.PathLike[str] | IO[bytes]
"""A path, or an open binary file, which is left open."""

MAX_BYTES: Final = 8 * 1024 * 1024
"""The default limit of a file, and of one line in a file that is read line by line."""

_STANDARD_INPUT: Final = "standard input"
_BOM: Final = "\ufeff"
_SIGNATURE_BYTES: Final = 4
# How compressed files begin, with the command that prints their content.
_COMPRESSED: Final = {
    b"\x1f\x8b": ("gzip", "gzip -dc"),
    b"\x28\xb5\x2f\xfd": ("Zstandard", "zstd -dc"),
    b"\xfd7zX": ("xz", "xz -dc"),
    b"PK\x03\x04": ("ZIP", "unzip -p"),
}
_UNDECODABLE: Final = re.compile("[\ud800-\udfff]")
# tomllib takes quadratic time and memory for the parts of a dotted key.
_LONG_TOML_KEY: Final = re.compile(
    r"""(?:\.[ \t]*+(?:[\w-]++|"(?>[^"\\\n]|\\.)*+"|'[^'\n]*+')[ \t]*+){32}"""
)


class TextFileError(OSError):
    """A file that is too large or is not text. As in any OSError, `filename` names the file and
    `strerror` gives the cause. `line` and `column` count from 1, and are 0 if unknown."""

    def __init__(self, name: str, cause: str, line: int = 0, column: int = 0) -> None:
        super().__init__(errno.EINVAL, f"line {line}: {cause}" if line else cause, name)
        self.cause, self.line, self.column = cause, line, column

    def __str__(self) -> str:
        return f"{self.filename}: {self.strerror}"


class TooLargeError(TextFileError):
    """A file, or a line, that exceeds its limit."""


def standard_input() -> IO[bytes]:
    """Return standard input as a source. Raises OSError if it is closed."""
    if sys.stdin is None:
        raise TextFileError(_STANDARD_INPUT, "it is closed")
    return sys.stdin.buffer


def read_bytes(source: Source, limit: int = MAX_BYTES) -> bytes:
    """Return the content of a file unchanged. Raises OSError."""
    with _opened(source) as file:
        data = file.read(limit + 1)
    if len(data) > limit:
        raise TooLargeError(_name_of(source), f"it is larger than the limit of {_size(limit)}")
    return data


def read_text(source: Source, limit: int = MAX_BYTES) -> str:
    """Return the text of a file, without trailing blank lines. Raises OSError."""
    return trimmed(decode(read_bytes(source, limit), _name_of(source)))


def read_ends(source: Source, size: int) -> str:
    """Return the text in the first and the last `size` bytes of a log, which may be arbitrarily
    long. Undecodable bytes become U+FFFD. `size` must be a multiple of 4. Raises OSError."""
    with _opened(source) as file:
        start, end = file.read(size), b""
        while chunk := file.read(size):
            end = end[-size:] + chunk  # drops only whole chunks, so wide characters stay aligned
    return trimmed(_text_of(start + end, "replace"))


def read_pem(source: Source) -> bytes:
    """Return a file of certificates or keys as ASCII. Raises OSError.

    Tools put comments in any encoding around the PEM blocks, and concatenated files have a BOM
    each. Neither is an error."""
    text = _text_of(read_bytes(source), "replace").replace(_BOM, "")
    return trimmed(text).encode("ascii", "replace")


def read_lines(source: Source, limit: int = MAX_BYTES) -> Iterator[tuple[int, str]]:
    """Yield the number and the text of each line, without its line ending. `limit` applies to one
    line. Raises OSError."""
    for number, line, problem in scan_lines(source, limit):
        if problem:
            raise TextFileError(_name_of(source), problem, number)
        yield number, line


def scan_lines(source: Source, limit: int) -> Iterator[tuple[int, str, str]]:
    """Like `read_lines`, but continue after a line that cannot be decoded. The third value says
    why it cannot, and is otherwise empty."""
    with _opened(source) as file:
        buffered: Any = file if hasattr(file, "peek") else io.BufferedReader(cast("Any", file))
        start = buffered.peek(_SIGNATURE_BYTES)
        encoding = encoding_of(start)
        text = io.TextIOWrapper(buffered, encoding, _marking(encoding))
        number = 0
        try:
            _refuse_compressed(start, _name_of(source))
            while start and (ended := text.readline(limit + 1)):  # a terminal signals its end once
                number, line = number + 1, ended.removesuffix("\n")
                if len(line) > limit:
                    raise TooLargeError(
                        _name_of(source), f"it is longer than {_size(limit)}", number
                    )
                found = None if line.isascii() else _UNDECODABLE.search(line)
                problem = _not_text(encoding, ord(found[0]) & 0xFF) if found else ""
                yield number, line.lstrip(_BOM), problem  # concatenated files have a BOM each
        finally:
            if not file.closed and text.detach() is not file:  # or the wrappers would close it
                buffered.detach()


def open_descriptor(path: str) -> int:
    """Return a descriptor that the caller must close. "-" is standard input. Raises OSError."""
    if path == "-":
        return os.dup(standard_input().fileno())
    return os.open(path, os.O_RDONLY | getattr(os, "O_BINARY", 0))


def open_binary(source: Source) -> AbstractContextManager[IO[bytes]]:
    """Open a file whose bytes are streamed unchanged. Raises OSError."""
    return _opened(source)


def encoding_of(data: bytes) -> str:
    """Return the encoding that the first bytes of a text indicate. Its codec keeps a BOM."""
    encoding = json.detect_encoding(data)
    if encoding in {"utf-16", "utf-32"}:
        return f"{encoding}-le" if data.startswith(codecs.BOM_LE) else f"{encoding}-be"
    return encoding.removesuffix("-sig")


def decode(data: bytes, name: str) -> str:
    """Return text without a BOM and with line feeds as line endings. Raises TextFileError."""
    _refuse_compressed(data, name)
    encoding = encoding_of(data)
    try:
        text = _text_of(data)
    except UnicodeDecodeError as error:
        before = _text_of(data[: error.start])
        line, column = before.count("\n") + 1, len(before) - before.rfind("\n")
        raise TextFileError(name, _not_text(encoding, data[error.start]), line, column) from None
    if encoding != "utf-8" and "\0" in text:
        raise TextFileError(name, "it is binary data, not text")
    return text


def trimmed(text: str) -> str:
    """Return a text without its trailing blank lines. The last line keeps its line feed."""
    end = text.find("\n", len(text.rstrip(" \t\n")))
    return text if end < 0 else text[: end + 1]


def parse_toml(text: str) -> dict[str, Any]:
    """Return the values in a TOML text. Raises ValueError."""
    import tomllib  # most commands read no TOML

    if _LONG_TOML_KEY.search(text):
        raise ValueError("a dotted key has more than 32 parts")
    try:
        return tomllib.loads(text)
    except RecursionError:
        raise ValueError("its values are nested too deeply") from None


def _text_of(data: bytes, errors: str = "strict") -> str:
    """A carriage return in a text that has line feeds is content, as in a progress bar."""
    text = data.decode(encoding_of(data), errors).lstrip(_BOM)
    return text.replace("\r\n", "\n") if "\n" in text else text.replace("\r", "\n")


def _marking(encoding: str) -> str:
    """Return the error handler that turns undecodable bytes into lone surrogates. A strict one
    would fail a whole chunk, including the lines before the damage."""
    return "surrogateescape" if encoding == "utf-8" else _MARK_ERRORS


def _mark_error(error: UnicodeError) -> tuple[str, int]:
    """Leave a lone surrogate, as "surrogateescape" does, which only works for UTF-8."""
    assert isinstance(error, UnicodeDecodeError)
    return "\udcff", error.end


_MARK_ERRORS: Final = "coord.mark"
codecs.register_error(_MARK_ERRORS, _mark_error)


def _refuse_compressed(start: bytes, name: str) -> None:
    for signature, (kind, command) in _COMPRESSED.items():
        if start.startswith(signature):
            cause = f"it is a compressed {kind} file, not text; decompress it with `{command}`"
            raise TextFileError(name, cause)


def _not_text(encoding: str, byte: int) -> str:
    if encoding != "utf-8":
        return f"it starts as {encoding[:6].upper()} but is damaged or binary; save it as UTF-8"
    return (
        f"byte 0x{byte:02X} is not UTF-8; the file is probably in a legacy encoding such as"
        " Windows-1252, so save it as UTF-8"
    )


def _opened(source: Source) -> AbstractContextManager[IO[bytes]]:
    if not isinstance(source, str | os.PathLike):
        return nullcontext(source)
    try:
        return open(source, "rb")
    except ValueError as error:  # a NUL or a lone surrogate in the path
        raise TextFileError(_name_of(source), f"the path is invalid: {error}") from None


def _name_of(source: Source) -> str:
    if isinstance(source, str | os.PathLike):
        return os.fspath(source)
    name = getattr(source, "name", None)
    return name if isinstance(name, str) and name != "<stdin>" else _STANDARD_INPUT


def _size(count: int) -> str:
    return f"{count >> 20} MiB" if count >= 1 << 20 else f"{count >> 10} KiB"
