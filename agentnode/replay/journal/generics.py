"""The return type of a call such as `ask(prompt, schema: type[T]) -> T`, whose arguments say what
the type variables stand for."""

from __future__ import annotations

import functools
import operator
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from types import MethodType, UnionType
from typing import Any, NamedTuple, TypeAliasType, TypeForm, TypeVar, get_args, get_origin

import pydantic

from agentnode.base.values import UNUSABLE
from coord.client.serializer.annotations import annotation_of, signature_of, written_annotations


class GenericReturn(NamedTuple):
    """A return annotation, and the variable to which each parameter gives a type."""

    annotation: Any
    parameters: list[tuple[str, TypeVar]]

    def of_call(
        self, function: Any, args: Sequence[Any], kwargs: Mapping[str, Any], is_spared: bool
    ) -> Any:
        """Return the annotation with the types of one call. A variable that gets none remains.

        In a spared run, so does one that admits any value. Its handler has seen plain JSON, and may
        have passed that to recorded calls."""
        given, types = _arguments(function, args, kwargs), dict[TypeVar, Any]()
        for name, variable in self.parameters:
            if is_spared and not (variable.__bound__ or variable.__constraints__):
                continue
            if is_annotation(one := given.get(name)) or isinstance(one, type):
                types[variable] = types[variable] | one if variable in types else one
        return _substituted(self.annotation, types)


def generic_return(function: Any, annotation: Any) -> GenericReturn | None:
    """Return None unless a function's parameters give types to its return annotation."""
    wanted, found = set(_variables_in(annotation)), []
    for name in written_annotations(function) if wanted else ():
        with suppress(*UNUSABLE):  # a parameter's annotation need not be resolvable
            takes = () if name == "return" else _taken_by(annotation_of(function, name))
            found += [(name, one) for one in takes if one in wanted]
    return GenericReturn(annotation, found) if found else None


def is_annotation(value: object) -> bool:
    """Return whether a value is a type other than a class, such as `list[int]` or `int | None`."""
    return type(value) is TypeAliasType or get_origin(value) not in (None, value)


def _taken_by(annotation: Any) -> Iterator[TypeVar]:
    """Yield the T of `type[T]` or `TypeForm[T]`, also in a union."""
    origin, args = _parts_of(annotation)
    if origin in (type, TypeForm):
        yield from (one for one in args if isinstance(one, TypeVar))
    elif origin is UnionType:
        for one in args:
            yield from _taken_by(one)


def _arguments(function: Any, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Mapping[str, Any]:
    while isinstance(function, functools.partial):
        args, kwargs = (*function.args, *args), {**function.keywords, **kwargs}
        function = function.func
    if type(function) is MethodType:  # a class method may take `cls: type[T]`
        function, args = function.__func__, (function.__self__, *args)
    try:
        bound = signature_of(function).bind_partial(*args, **kwargs)
    except TypeError, ValueError:  # a decorator may take other arguments than its function
        return kwargs
    bound.apply_defaults()
    return bound.arguments


def _parts_of(annotation: Any) -> tuple[Any, tuple[Any, ...]]:
    """A pydantic model with parameters is a class of its own, and not an alias."""
    if isinstance(annotation, type) and issubclass(annotation, pydantic.BaseModel):
        if not (about := getattr(annotation, "__pydantic_generic_metadata__", None)):
            return None, ()
        return about["origin"] or annotation, about["args"] or about["parameters"]
    return get_origin(annotation), get_args(annotation)


def _variables_in(annotation: Any) -> Iterator[TypeVar]:
    if isinstance(annotation, TypeVar):
        yield annotation
    for one in _parts_of(annotation)[1]:
        yield from _variables_in(one)


def _substituted(annotation: Any, types: Mapping[TypeVar, Any]) -> Any:
    if isinstance(annotation, TypeVar):
        return types.get(annotation, annotation)
    origin, args = _parts_of(annotation)
    new = tuple(_substituted(one, types) for one in args)
    if all(map(operator.is_, new, args, strict=True)):
        return annotation
    return origin[new if len(new) > 1 else new[0]]
