"""The arguments of a node as one JSON text. Definitions, nodes and workers all put them together in
this way."""

from __future__ import annotations

import base64
import json
from collections.abc import Iterable, Sequence
from typing import Any, NoReturn, TypeVar

from coord.common import exact_json
from coord.common.json_hints import UNSET, hints_to_keys, keys_to_hints

T = TypeVar("T")

_quoted = json.JSONEncoder(ensure_ascii=False).encode


def grouped(parts: Iterable[tuple[str, bool, T]]) -> list[tuple[str, T | list[T]]]:
    """Return arguments by their names. A part is a name, whether it stands in a list, and a value;
    the values of each list stand together."""
    found: list[tuple[str, T | list[T]]] = []
    lists: dict[str, list[T]] = {}
    for name, in_list, value in parts:
        if not in_list:
            found.append((name, value))
        elif name in lists:
            lists[name].append(value)
        else:
            lists[name] = [value]
            found.append((name, lists[name]))
    return found


def joined(arguments: Sequence[tuple[str, bytes]]) -> bytes:
    """Return arguments as one JSON text: a single one without a name as it is, those with names as
    an object, and others as a list. What is empty is null there."""
    if len(arguments) == 1 and not arguments[0][0]:
        return arguments[0][1]
    if not all(name for name, _ in arguments):
        return json_list([value for _, value in arguments])
    pairs = [b"%b:%b" % (_quoted(name).encode(), value or b"null") for name, value in arguments]
    return b"{%b}" % b",".join(pairs)


def json_list(values: Iterable[bytes | None]) -> bytes:
    """Return JSON values as a list. What is missing or empty is null."""
    return b"[%b]" % b",".join([value or b"null" for value in values])


def field_of(data: bytes, name: str) -> bytes | None:
    """Return a field of a JSON object; None if there is none. Unless a field has exactly this name,
    its dots lead into nested objects, and its numbers into lists."""
    try:
        value = json.loads(hints_to_keys(data), parse_float=exact_json.Number)
        while not (isinstance(value, dict) and (name in value or name + UNSET in value)):
            step, dot, rest = name.partition(".")
            if not dot:
                break
            value, name = _member(value, step), rest
        return keys_to_hints(exact_json.dumps(_member(value, name)).encode())
    except ValueError, LookupError, TypeError, RecursionError:
        return None


def _member(value: Any, step: str) -> Any:
    if isinstance(value, list) and step.isdigit():
        return value[int(step)]
    return value[step if step in value else step + UNSET]


def input_members(data: bytes) -> bytes:
    """Return the members of a JSON object that give a workflow's input to its exit handlers."""
    try:
        json.loads(data.decode() or "null", parse_constant=_refuse_constant)
    except ValueError, RecursionError:
        return b'"input_base64":"%b","input":null' % base64.b64encode(data)
    return b'"input":%b' % (data or b"null")


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")
