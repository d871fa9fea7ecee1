"""The output of commands: tables for people, and JSON with stable keys for programs.

Nothing from the store reaches a terminal unfiltered, so a payload cannot move the cursor or change
colours. Colour appears only on a terminal, and never with NO_COLOR set.
"""

from __future__ import annotations

import base64
import datetime as dt
import sys
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

lazy from rich.text import Text

from coord.cli.common import Format
from coord.cli.exits import USAGE, CommandError
from coord.common.escapes import escape_text, json_text
from coord.common.terminal.layout import Column, Lines, Printer
from coord.common.terminal.stdout import data_output, print_stderr
from coord.common.terminal.text import duration, printable

__all__ = ["Column", "Format", "Lines", "Output", "duration", "printable"]

STYLES = {
    "leader": "green",
    "running": "green",
    "completed": "green",
    "ready": "cyan",
    "claimed": "yellow",
    "scheduled": "blue",
    "suspended": "blue",
    "dead": "red",
    "cancelled": "magenta",
    "unreachable": "red",
    "paused": "yellow",
    "differs": "red",
}


class Output:
    """The output of one command, in the format that was asked for."""

    def __init__(self, form: Format) -> None:
        self.form = form
        self._printer = Printer(STYLES)

    @property
    def is_json(self) -> bool:
        return self.form is Format.JSON

    @property
    def has_proposed(self) -> bool:
        """Whether the output for people has named a command."""
        return self._printer.has_proposed

    def json(self, value: Mapping[str, Any]) -> None:
        data_output().write(json_text(value, indent=2) + "\n")

    def json_line(self, value: Mapping[str, Any]) -> None:
        """Print an object as one line of JSON Lines."""
        data_output().write(json_text(value) + "\n")

    def json_list(self, key: str) -> JsonList:
        """Return an object with one list under this key, which is printed item by item."""
        return JsonList(key)

    def table(
        self, columns: Sequence[Column | str], rows: Iterable[Sequence[object]], nothing: str = ""
    ) -> None:
        """Print a table. If there are no rows, print `nothing`, which says so in words."""
        self._printer.table(columns, rows, nothing)

    def facts(self, facts: Mapping[str, object]) -> None:
        """Print one thing: a line for each of its properties, except for empty ones."""
        self._printer.facts(facts)

    def flush(self) -> None:
        sys.stdout.flush()

    def line(self, text: str | Text) -> None:
        self._printer.line(text)


class JsonList:
    """A list that is printed while it grows, in the form of `Output.json`."""

    def __init__(self, key: str) -> None:
        self._before = f'{{\n  "{key}": ['
        self._is_empty = True

    def add(self, value: Mapping[str, Any]) -> None:
        """Print the next item."""
        text = json_text(value, indent=2).replace("\n", "\n    ")
        data_output().write(f"{self._before}\n    {text}")
        self._before, self._is_empty = ",", False

    def end(self) -> None:
        """Print what comes after the last item."""
        data_output().write(f"{self._before}]\n}}\n" if self._is_empty else "\n  ]\n}\n")


def utc_time(unix_ms: int) -> str:
    """Return a time for people."""
    try:
        return f"{dt.datetime.fromtimestamp(unix_ms // 1000, dt.UTC):%Y-%m-%d %H:%M:%S} UTC"
    except OverflowError, OSError, ValueError:
        return f"{unix_ms} ms after 1970"


def note(message: str) -> None:
    """Print one line on standard error that is not an error."""
    print_stderr(printable(message))


def raw(value: bytes) -> None:
    """Write exactly these bytes to a pipe or a file. On a terminal, escape control characters."""
    stream = data_output()
    if stream.isatty():
        value = escape_text(value.decode(errors="replace")).encode()
    stream.flush()
    stream.buffer.write(value)
    stream.buffer.flush()


def as_text(value: bytes) -> tuple[str, str]:
    """Return (text, "text") for UTF-8, else (base64, "base64")."""
    try:
        return value.decode(), "text"
    except UnicodeDecodeError:
        return base64.b64encode(value).decode(), "base64"


def bytes_json(name: str, value: bytes) -> dict[str, str]:
    """Return a value and its encoding under two keys: NAME and NAME_encoding."""
    text, encoding = as_text(value)
    return {name: text, f"{name}_encoding": encoding}


def bytes_cell(value: bytes) -> str:
    """Return a value for people. A value that is not text is marked."""
    text, encoding = as_text(value)
    return text if encoding == "text" else f"base64:{text}"


def to_bytes(argument: str) -> bytes:
    """Return an argument as it was typed, even if it is not valid UTF-8."""
    return argument.encode("utf-8", "surrogateescape")


def pairs(arguments: Iterable[str], what: str) -> dict[str, str]:
    """Return KEY=VALUE arguments as a mapping."""
    found = {}
    for argument in arguments:
        key, equals, value = argument.partition("=")
        if not key or not equals:
            raise CommandError(f"{what} must be KEY=VALUE, not {argument!r}", USAGE)
        if key in found:
            raise CommandError(f"{what} specifies {key!r} twice", USAGE)
        found[key] = value
    return found


def byte_count(count: int) -> str:
    """Return a size for people: 512 B, 1.5 GiB."""
    size, units = float(count), ["B", "KiB", "MiB", "GiB"]
    while size >= 1_024 and len(units) > 1:
        size /= 1_024
        del units[0]
    return f"{size:.3g} {units[0]}" if size < 1_000 else f"{size:.0f} {units[0]}"
