"""Arguments of the form TEXT, @FILE or - (standard input)."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

import typer

from coord.cli.exits import USAGE, CommandError
from coord.cli.output import note, to_bytes
from coord.common import exact_json, textfiles
from coord.common.error_text import MAX_ERROR_BYTES, fitting_text

MAX_JSON_DEPTH: Final = 500  # well within what Python's parser takes on a worker

_TOO_DEEP: Final = f"it is nested more than {MAX_JSON_DEPTH} levels deep"
_STARTS_AS_JSON: Final = re.compile(r'\s*+[{\["]')
# An object or a list, perhaps after comments, in a Markdown fence, or in quotes that cmd.exe kept.
_RESEMBLES_JSON: Final = re.compile(
    r"""(?>\s++|//[^\n]*+|/\*.*?\*/|```(?:json)?|')*+(?:\{|\[\s*+[-\d{\["'\]])""", re.DOTALL
)
_CONTROL: Final = re.compile(r"[\x00-\x08\x0e-\x1a]")  # characters that no text contains
_ASCII_CONTROLS: Final = re.compile(r"[\x00-\x1f\x7f]+")
_INSPECTED_CHARS: Final = 4_096


def read_value(argument: str) -> bytes:
    """Return the value of an argument byte for byte."""
    if not _is_file(argument):
        return to_bytes(argument)
    with _reading(argument):
        source = textfiles.standard_input() if argument == "-" else argument[1:]
        return textfiles.read_bytes(source)


def is_endpoint(text: str) -> bool:
    """Return whether this is host:port, or [IPv6 address]:port."""
    found = re.fullmatch(r"\s*(\[[0-9A-Fa-f:.%]+\]|[^\s:/,\[\]]+):([0-9]{1,5})\s*", text)
    return found is not None and 0 < int(found[2]) < 65_536


def text_argument(argument: str, what: str) -> str:
    """Return the value of an argument as text. `what` names the option in messages."""
    data = read_value(argument)
    if _is_file(argument):
        with _reading(argument):
            return textfiles.trimmed(textfiles.decode(data, argument))
    try:
        return data.decode()
    except UnicodeDecodeError:
        raise CommandError(f"{what} is not UTF-8; check the terminal's encoding", USAGE) from None


def log_argument(argument: str) -> str:
    """Return the value of an argument as the text of an error, whatever its size and encoding."""
    if not _is_file(argument):
        return to_bytes(argument).decode(errors="replace")
    with _reading(argument):
        source = textfiles.standard_input() if argument == "-" else argument[1:]
        return textfiles.read_ends(source, 4 * MAX_ERROR_BYTES)  # enough in any encoding


def reason_option(help: str, limit: int = MAX_ERROR_BYTES, *, is_line: bool = False) -> Any:  # noqa: A002
    """Make the option --reason, whose text is repaired and shortened to `limit` bytes. With
    `is_line`, it has no line breaks or other control characters."""

    def fitted(argument: str) -> str:
        text = to_bytes(argument).decode(errors="replace")
        if is_line:
            text = _ASCII_CONTROLS.sub(" ", text)
        if len(text.encode()) > limit:
            note(f"warning: --reason is shortened to {limit:,} bytes")
        return fitting_text(text, limit)

    return typer.Option("--reason", metavar="TEXT", help=help, callback=fitted)


def payload_argument(argument: str, what: str = "--payload", *, quotes_text: bool = False) -> bytes:
    """Return a payload: a JSON file as clean UTF-8, and anything else byte for byte. With
    `quotes_text`, plain text becomes a JSON string."""
    data = read_value(argument)
    try:
        text = textfiles.trimmed(textfiles.decode(data, argument))
    except textfiles.TextFileError as error:
        text, problem = data[:_INSPECTED_CHARS].decode("utf-8-sig", "replace"), str(error.strerror)
    else:
        problem = _json_problem(text, what)
        if not problem:
            return text.encode() if _is_file(argument) and not _may_be_binary(data, text) else data
        is_text = quotes_text and text and not (_may_be_binary(data, text) or _CONTROL.search(text))
        if is_text and not _resembles_json(argument, text):
            return json.dumps(text).encode()
    if _resembles_json(argument, text):
        note(f"warning: {what} looks like JSON but is not ({problem}); it is sent unchanged")
    return data


def json_argument(argument: str, what: str) -> bytes:
    """Return the value of an argument as JSON: JSON as it is, and any other text as a JSON string.
    Text that starts like JSON but does not parse is rejected."""
    text = text_argument(argument, what)
    problem = _json_problem(text, what) if text else ""
    if not problem:
        return text.encode()
    if problem == _TOO_DEEP:
        raise CommandError(f"{what} cannot be used: {problem}", USAGE)
    if _STARTS_AS_JSON.match(text):
        raise CommandError(
            f"{what} looks like JSON but is invalid: {problem}; to send a string, put it in "
            "double quotes",
            USAGE,
        )
    if _resembles_json(argument, text):
        note(f"warning: {what} looks like JSON but is not ({problem}); it is sent as a string")
    return json.dumps(text).encode()


def json_list_argument(argument: str, what: str) -> list[bytes]:
    """Return the JSON of each value in an argument that is a JSON list; none if it is empty."""
    found = json.loads(json_argument(argument, what) or b"[]", parse_float=exact_json.Number)
    if not isinstance(found, list):
        raise CommandError(f"{what} must be a JSON list such as [1, 2], not {argument!r}", USAGE)
    return [exact_json.dumps(one, allow_nan=False).encode() for one in found]


def _is_file(argument: str) -> bool:
    return argument == "-" or argument.startswith("@")


@contextmanager
def _reading(argument: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        name = "standard input" if argument == "-" else repr(argument[1:])
        raise CommandError(f"cannot read {name}: {error.strerror or error}", USAGE) from error


def _json_problem(text: str, what: str) -> str:
    """Return why Python cannot parse a text as JSON, or "". Warn of what only Python parses."""
    constants: set[str] = set()
    try:
        value = json.loads(text, parse_constant=constants.add)
    except RecursionError:
        return _TOO_DEEP
    except ValueError as error:
        return str(error)
    if _is_too_deep(value):
        return _TOO_DEEP
    if constants:
        note(f"warning: {what} contains {min(constants)}, which JSON does not allow")
    return ""


def _is_too_deep(value: Any) -> bool:
    level = [value]
    for _ in range(MAX_JSON_DEPTH + 1):
        parents = [one for one in level if isinstance(one, dict | list)]
        if not parents:
            return False
        level = [x for one in parents for x in (one.values() if isinstance(one, dict) else one)]
    return True


def _may_be_binary(data: bytes, text: str) -> bool:
    """Return whether only zero bytes suggest a wide encoding of a scalar: the 32-bit integer 49 is
    also the JSON text `1` in UTF-32."""
    has_bom = data.startswith("\ufeff".encode(textfiles.encoding_of(data)))
    return b"\0" in data and not has_bom and not text.lstrip().startswith(("{", "["))


def _resembles_json(argument: str, text: str) -> bool:
    is_named_json = argument.startswith("@") and argument.lower().endswith(".json")
    return is_named_json or _RESEMBLES_JSON.match(text[:_INSPECTED_CHARS]) is not None
