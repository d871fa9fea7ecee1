"""The plain data that a call is given: its arguments, and the values that its function captures.

A call's identity covers only the arguments of a call without a key. These digests cover the rest,
so that an outcome is not returned for other data. Objects such as clients are left out."""

from __future__ import annotations

import inspect
import json
import re
from collections.abc import Container, Mapping
from contextlib import suppress
from functools import partial
from types import FunctionType
from typing import Any, Final

from agentnode.replay.calls import Call, Kind, is_decision
from agentnode.replay.hints import SCALARS, code_of, digest
from agentnode.replay.identities import given_fields, has_fields

_SDK: Final = ("agentnode.", "coord.integrations.")
_MAX_ARGUMENTS: Final = 32
_ARGUMENT_CHARS: Final = 2
TARGET_CHARS: Final = 4
_MAX_MASKED_BYTES: Final = 4_096
# A UUID, a date, a time of day, a long number or a hexadecimal token.
_VOLATILE: Final = re.compile(
    rb"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|\d{4}-\d\d-\d\d|\d\d?(:\d\d)+(\.\d+)?"
    rb"|\d+\.\d{3,}|[0-9a-f]{10,}(\.\d+)?"
)


def inner_function(function: object) -> Any:
    """Return the function that a partial calls."""
    while isinstance(function, partial):
        function = function.func
    return function


def is_of_application(call: Call) -> bool:
    """Return False for the calls that the SDK and its adapters make with their own functions."""
    module = str(getattr(inner_function(call.function), "__module__", ""))
    return not (call.internal or call.function is None or module.startswith(_SDK))


def has_own_key(call: Call) -> bool:
    """Return whether the application has chosen the key of a call, and not the SDK."""
    if call.kind is Kind.WAIT:
        return is_decision(call.args)
    return bool(call.target) or is_of_application(call)


def given_values(call: Call) -> dict[str, Any]:
    """Return the arguments of a call, including those of a partial, by number or keyword."""
    function, args, kwargs = call.function, call.args, call.kwargs
    while isinstance(function, partial):
        args, kwargs = (*function.args, *args), {**function.keywords, **kwargs}
        function = function.func
    found = {f"#{number}": value for number, value in enumerate(args, 1)}
    return found | {name: kwargs[name] for name in sorted(kwargs)}


def captured_values(function: Any, shared: Container[int]) -> dict[str, Any]:
    """Return what a nested function has captured, by name. The objects with the `shared` IDs
    outlive the run, so they count as globals."""
    function = inner_function(function)
    if type(function) is not FunctionType or "<" not in function.__qualname__:
        return {}
    if id(function) in shared:
        return {}
    code = function.__code__
    names = reversed(code.co_varnames[: code.co_argcount])
    found = dict(zip(names, reversed(function.__defaults__ or ()), strict=False))
    found.update(function.__kwdefaults__ or {})
    for at in code_of(code, function.__globals__).read_only_cells:
        with suppress(ValueError):  # it is not assigned yet
            found[code.co_freevars[at]] = (function.__closure__ or ())[at].cell_contents
    return {name: one for name, one in found.items() if _is_scalar(one) or id(one) not in shared}


def plain_text(value: Any) -> str:
    """Return a text that depends on the plain data in a value. It is "null" if there is none."""
    try:
        return _ENCODER.encode(value)
    except (TypeError, ValueError, RuntimeError):  # keys that JSON lacks, or a cycle
        return plain_text(list(value.items())) if _has_flat_keys(value) else "null"


def captured_mark(values: Mapping[str, Any]) -> str:
    """Return the mark for captured values. It does not depend on the names of their variables."""
    texts = sorted(text for text in map(plain_text, values.values()) if text != "null")
    return digest(str(texts)) if texts else ""


def target_mark(destination: object, content: bytes = b"") -> str:
    """Return the `Call.target` of a command. Its second half stands for the content without the
    parts that look like a time or a token."""
    rest = _VOLATILE.sub(b"", content[:_MAX_MASKED_BYTES]).decode("latin-1")
    return digest(plain_text(destination), TARGET_CHARS) + digest(rest, TARGET_CHARS)


def argument_marks(call: Call) -> str:
    """Return a short digest of each argument, by which `changed_argument` can name one."""
    values = list(given_values(call).values())[:_MAX_ARGUMENTS]
    return "".join([digest(plain_text(one), _ARGUMENT_CHARS) for one in values])


def changed_argument(call: Call, recorded: str) -> str:
    """Return the name of the first argument that differs from the recorded marks, or ""."""
    own, size = argument_marks(call), _ARGUMENT_CHARS
    for at, name in enumerate(given_values(call) if recorded else ()):
        if own[at * size : (at + 1) * size] != recorded[at * size : (at + 1) * size]:
            return parameter_name(call, name)
    return ""


def parameter_name(call: Call, name: str) -> str:
    """Return the parameter that gets one of the `given_values`, if the signature names it."""
    with suppress(TypeError, ValueError, NameError, IndexError):
        parameters = inspect.signature(inner_function(call.function)).parameters.values()
        names = [one.name for one in parameters if one.kind < one.VAR_POSITIONAL]
        return names[int(name.removeprefix("#")) - 1]
    return name


def _is_scalar(value: object) -> bool:
    return value is None or isinstance(value, (str, bytes, *SCALARS))


def _has_flat_keys(value: Any) -> bool:
    return isinstance(value, dict) and not all(type(key) is str for key in value)


def _stand_in(value: object) -> object:
    if isinstance(value, bytes | bytearray):
        return digest(value.decode("latin-1"), 16)
    if isinstance(value, set | frozenset):
        return sorted(map(plain_text, value))
    if has_fields(value):
        return given_fields(value)
    return str(value) if isinstance(value, SCALARS) else None


_ENCODER: Final = json.JSONEncoder(sort_keys=True, default=_stand_in, separators=(",", ":"))
