"""Tasks as lines of JSON: one object a line, whose names are those of the command's options."""

from __future__ import annotations

import base64
import binascii
import json
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final, cast

import typer

from coord.cli.amounts import AMOUNT, conditions
from coord.cli.exits import CommandError
from coord.cli.tasks.options import CHOICES, FLAGS
from coord.common import exact_json
lazy from coord.client import TaskOptions, TaskSpec

_PAYLOADS: Final = ("payload", "payload_base64")
_NAMES: Final = ("queue", *_PAYLOADS, *FLAGS)
_OBJECTS: Final = {"labels", "resources", "limits"}
_ONE_PER_LINE: Final = "; each line must be one whole object: convert a list with `jq -c '.[]'`"


class BadLineError(Exception):
    """A line that is not a task. The message says why."""


@dataclass(frozen=True, slots=True)
class Defaults:
    """The values for lines that do not give their own. With a `key_prefix`, a line without an
    idempotency key gets one: the prefix and the number of the line."""

    queue: str
    payload: bytes
    options: TaskOptions
    key_prefix: str = ""


def task_of(line: str, number: int, defaults: Defaults) -> TaskSpec:
    """Return the task that this line describes."""
    given = _object(line)
    queue = _text("queue", given.pop("queue", defaults.queue))
    if not queue:
        raise BadLineError('"queue" is missing, and --queue was not given')
    payload = _payload(given, defaults.payload)
    options: dict[str, Any] = {**defaults.options}
    for name, value in given.items():
        options[name] = _option(name, value)
    for name in _OBJECTS & given.keys():
        options[name] = {**(cast("Any", defaults.options).get(name) or {}), **options[name]}
    if defaults.key_prefix and not options.get("idempotency_key"):
        options["idempotency_key"] = f"{defaults.key_prefix}{number}"
    return TaskSpec.of(queue, payload, cast("TaskOptions", options))


def rounded_payload(line: str) -> bytes | None:
    """Reads stored data: the payload of a line with its numbers converted to floats, as a stored
    idempotency key may have it. Return None if there is no such payload."""
    value = json.loads(line).get("payload", "")
    try:
        return None if isinstance(value, str) else _as_json(value).encode()
    except ValueError:  # a number beyond the range of floats
        return None


def _object(line: str) -> dict[str, Any]:
    try:
        found = json.loads(line, parse_float=exact_json.Number)
    except RecursionError:
        raise BadLineError("invalid JSON: nested too deeply") from None
    except json.JSONDecodeError as error:
        hint = _ONE_PER_LINE if line.strip() == "{" or line.lstrip().startswith("[") else ""
        raise BadLineError(f"invalid JSON at column {error.colno}: {error.msg}{hint}") from None
    except ValueError as error:
        raise BadLineError(f"invalid JSON: {error}") from None
    if not isinstance(found, dict):
        raise BadLineError(f"expected a JSON object{_ONE_PER_LINE}")
    given = {name.replace("-", "_"): value for name, value in found.items()}
    unknown = next((name for name in given if name not in _NAMES), None)
    if unknown is not None:
        raise BadLineError(f"unknown field {unknown!r}; valid fields: {', '.join(_NAMES)}")
    return given


def _payload(given: dict[str, Any], default: bytes) -> bytes:
    """Take the payload out of the object. Text is used as it is, and any other value as JSON."""
    present = [name for name in _PAYLOADS if name in given]
    if len(present) > 1:
        raise BadLineError("payload and payload_base64 cannot be combined")
    if not present:
        return default
    value = given.pop(present[0])
    try:
        if present[0] == "payload_base64":
            return base64.b64decode(_text("payload_base64", value), validate=True)
        text = value if isinstance(value, str) else _as_json(value)
        return text.encode()
    except binascii.Error as error:
        raise BadLineError(f"payload_base64 is not valid base64: {error}") from None
    except (ValueError, RecursionError) as error:
        raise BadLineError(f"the payload cannot be encoded: {error}") from None


def _as_json(value: object) -> str:
    return exact_json.dumps(value, ensure_ascii=False, separators=(",", ":"), allow_nan=False)


def _option(name: str, value: object) -> object:
    if name == "labels":
        return _labels(value)
    if name == "requires":
        return _conditions(value)
    if name in _OBJECTS:
        return _amounts(name, value)
    annotation = FLAGS[name]
    if annotation.__origin__ is str:
        return _text(name, value)
    if name in CHOICES:
        value = _text(name, value)
    elif type(value := _whole(value)) is not int:
        raise BadLineError(f"{name} must be an integer, not {value!r}")
    parse: Callable[[Any], int] = annotation.__metadata__[0].parser
    try:
        return parse(value)
    except typer.BadParameter as error:
        raise BadLineError(f"{name} {error.message}") from None


def _whole(value: object) -> Any:
    """Return 2.0 as 2, because pandas writes integers that way in a column that has gaps."""
    found = isinstance(value, exact_json.Number) and re.fullmatch(r"(-?\d{1,20})\.0+", value.text)
    return int(found[1]) if found else value


def _labels(value: object) -> Mapping[str, str]:
    if not isinstance(value, dict):
        raise BadLineError('labels must be an object, such as {"team": "a"}')
    return {key: _text(f"the label {key!r}", text) for key, text in value.items()}


def _conditions(value: object) -> list[str]:
    if not isinstance(value, list):
        raise BadLineError('requires must be a list, such as ["gpu=a100"]')
    try:
        return conditions([_text("a condition", text) for text in value])
    except CommandError as error:
        raise BadLineError(str(error)) from None


def _amounts(name: str, value: object) -> Mapping[str, int]:
    if not isinstance(value, dict):
        raise BadLineError(f'{name} must be an object, such as {{"name": 1}}')
    value = {key: _whole(amount) for key, amount in value.items()}
    for key, amount in value.items():
        if type(amount) is not int or not 1 <= amount <= AMOUNT:
            raise BadLineError(f"{name}: {key!r} must be a positive integer, not {amount!r}")
    return value


def _text(name: str, value: object) -> str:
    if not isinstance(value, str):
        raise BadLineError(f"{name} must be a string, not {value!r}")
    try:
        value.encode()
    except UnicodeEncodeError:
        raise BadLineError(f"{name} is not valid Unicode") from None
    return value
