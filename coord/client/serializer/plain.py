"""The JSON form of values that have no annotation, and errors that name a field."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from types import FunctionType, NoneType
from typing import Any, Final, TypeVar

import pydantic
import pydantic_core

SECRETS: Final = (pydantic.SecretStr, pydantic.SecretBytes, pydantic.Secret)
DICTS: Final = (dict, frozendict)
"""`frozendict` is no subclass of `dict`."""

_T = TypeVar("_T")
_MAX_DEPTH: Final = 32
_USUAL_CONSTRUCT: Final = vars(pydantic.BaseModel)["model_construct"].__func__
_REMEDIES: Final[Mapping[type, str]] = {
    FunctionType: "a name that the receiver looks up, in place of the function or its owner",
    float: "None or a string",
    bytes: "a model or dataclass with a `bytes` field, and name it in the annotation",
}


class FieldError(ValueError):
    """A part of a value that cannot be sent or read. `path` leads from the value to that part."""

    def __init__(self, problem: str) -> None:
        super().__init__(problem)
        self.path: list[object] = []

    def __str__(self) -> str:
        steps = [f".{one}" if isinstance(one, str) else f"[{one}]" for one in self.path]
        where = f"field {''.join(steps).removeprefix('.')!r}" if steps else "the value"
        return f"{where} {self.args[0]}"


def within(step: object, function: Callable[..., _T], *arguments: Any) -> _T:
    """Call a function for a part of a value, and add `step` to the path of its FieldError."""
    try:
        return function(*arguments)
    except FieldError as error:
        error.path.insert(0, step)
        raise


def is_record(value: object) -> bool:
    """Return whether a value is an instance of a pydantic model or a dataclass."""
    return isinstance(value, pydantic.BaseModel) or dataclasses.is_dataclass(type(value))


def is_response_class(cls: object) -> bool:
    """Return whether a class is an API client's response model. Those replace `model_construct`
    with a version that builds nested models too, and keep unknown fields."""
    return (
        isinstance(cls, type)
        and issubclass(cls, pydantic.BaseModel)
        and getattr(cls.model_construct, "__func__", None) is not _USUAL_CONSTRUCT
        and cls.model_config.get("extra") == "allow"
    )


def drop_unset(value: Any, data: Any) -> None:
    """Remove from a value's JSON data the nulls of the fields that the API has not sent."""
    if type(data) is dict and is_response_class(type(value)):
        for name, field in type(value).model_fields.items():
            is_unset = not (name in value.model_fields_set or field.is_required())
            if is_unset and data.get(field.alias or name) is None:
                data.pop(field.alias or name, None)
    for step, part in parts_of(value):
        if not isinstance(part, (str, int, float, NoneType)):
            with suppress(LookupError, TypeError):  # a serializer has given the value another form
                drop_unset(part, data[step])


def to_json(value: object) -> bytes:
    """Return the JSON form of a value. Raises an exception that says why if it has none."""
    data = pydantic_core.to_json(value)
    if type(value) is not str and (b"NaN" in data or b"Infinity" in data):
        json.loads(data, parse_constant=no_constant)
    return data


def no_constant(name: str) -> float:
    """Refuse NaN and Infinity, for `json.loads(parse_constant=...)`."""
    raise ValueError(f"{name} is not JSON")


def plain_json(value: object, depth: int = 0) -> bytes:
    """Do the same as `to_json`, but raise a FieldError that names the part without a JSON form."""
    try:
        return to_json(value)
    except Exception as error:
        if depth < _MAX_DEPTH:
            for step, part in parts_of(value):
                within(step, plain_json, part, depth + 1)
        remedy = _REMEDIES.get(type(value), "plain data or a model")
        raise FieldError(f"has no JSON form ({error}): use {remedy}") from error


def has_secret(value: object, depth: int = 0) -> bool:
    """Return whether a value is or contains a secret."""
    if isinstance(value, SECRETS):
        return True
    return depth < _MAX_DEPTH and any(has_secret(one, depth + 1) for _, one in parts_of(value))


def parts_of(value: Any) -> Iterable[tuple[object, object]]:
    """Return the items, entries or fields of a value, each with its index, key or name."""
    if isinstance(value, Mapping):
        return value.items()
    if isinstance(value, list | tuple):
        return enumerate(value)
    if isinstance(value, pydantic.BaseModel):
        return value
    if is_record(value):
        own = getattr(value, "__dict__", {})  # a descriptor may refuse to be read
        names = [one.name for one in dataclasses.fields(value)]
        return [(one, own[one] if one in own else getattr(value, one, None)) for one in names]
    return ()
