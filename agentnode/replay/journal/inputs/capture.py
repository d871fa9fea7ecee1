"""What a call records as its input."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from types import FunctionType
from typing import Any, Final, TypeAlias

from agentnode.interpreter.functions import parameters_of
from agentnode.replay.journal.call import Call
from agentnode.replay.journal.inputs.plain import plain_copy
from coord.client.serializer.annotations import signature_of

Redact: TypeAlias = Callable[[str, dict[str, Any]], dict[str, Any] | None]
Describe: TypeAlias = Callable[[], Mapping[str, Any]]

_OWN_MODULES: Final = ("agentnode.", "coord.integrations.")
_BY_POSITION: Final = (inspect.Parameter.POSITIONAL_ONLY, inspect.Parameter.POSITIONAL_OR_KEYWORD)


class _Described(partial[Any]):
    name: str
    describe: Describe


def with_input(function: Callable[..., Any], name: str, describe: Describe) -> Callable[..., Any]:
    """Return a function for a step with a key, whose input is the result of `describe`."""
    described = _Described(function)
    described.name, described.describe = name, describe
    return described


def checked_setting(given: bool | Redact) -> bool | Redact:
    """Return a valid value of `record_inputs`. Raises TypeError."""
    if isinstance(given, bool):
        return given
    try:
        signature_of(given).bind("", {})
    except TypeError, ValueError:
        raise TypeError(
            f"record_inputs must be True, False or a function (name, inputs), not {given!r}"
        ) from None
    if inspect.iscoroutinefunction(given):
        raise TypeError("the function in record_inputs cannot be async: declare it with `def`")
    return given


def input_of(call: Call, setting: bool | Redact) -> dict[str, Any] | None:
    """Return the masked and redacted arguments of a call, or None if it records none. Raises
    TooLargeError, and whatever the user's function raises."""
    function = call.function
    if type(function) is _Described:
        return redacted(function.name, function.describe(), setting)
    given = _arguments(call)
    return None if given is None else redacted(call.span_name, given, setting)


def redacted(name: str, given: Mapping[str, Any], setting: bool | Redact) -> dict[str, Any] | None:
    """Return what to record for these arguments. Raises as `input_of` does."""
    found: dict[str, Any] | None = plain_copy(given)
    if found is not None and callable(setting):
        found = plain_copy(setting(name, found))
        if not isinstance(found, dict | None):
            raise TypeError("the function in record_inputs must return a dict or None")
    return found


def _arguments(call: Call) -> dict[str, Any] | None:
    function, args, kwargs = call.function, call.args, call.kwargs
    while isinstance(function, partial):
        args, kwargs = (*function.args, *args), {**function.keywords, **kwargs}
        function = function.func
    if call.internal or str(getattr(function, "__module__", "")).startswith(_OWN_MODULES):
        return None
    names = _positional_names(function) if args else ()
    found = dict(zip(names, args, strict=False))
    if len(args) > len(names):
        found["*args"] = args[len(names) :]
    found.update(kwargs)
    return found


def _positional_names(function: Any) -> Sequence[str]:
    is_bound = inspect.ismethod(function)
    plain = function.__func__ if is_bound else function
    if type(plain) is FunctionType and not plain.__dict__:  # `inspect.signature` is slow
        return parameters_of(plain)[is_bound:]
    try:
        parameters = signature_of(function).parameters
    except TypeError, ValueError:
        return ()
    return [name for name, one in parameters.items() if one.kind in _BY_POSITION]
