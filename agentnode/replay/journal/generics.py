"""The return type of a call such as `ask(prompt, schema: type[T]) -> T`, whose arguments say what
the type variables stand for. For a method of a generic class, so does its object."""

from __future__ import annotations

import functools
import inspect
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
            if _is_type(one := given.get(name)):
                types[variable] = types[variable] | one if variable in types else one
        types = _types_of_owner(function) | types
        if is_spared:
            types = {key: one for key, one in types.items() if key.__bound__ or key.__constraints__}
        return _substituted(self.annotation, types)


def generic_return(function: Any, annotation: Any) -> GenericReturn | None:
    """Return None unless a function's return annotation has type variables."""
    if not (wanted := set(_variables_in(annotation))):
        return None
    return GenericReturn(annotation, [one for one in _takers(function) if one[1] in wanted])


def is_annotation(value: object) -> bool:
    """Return whether a value is a type other than a class, such as `list[int]` or `int | None`."""
    return type(value) is TypeAliasType or get_origin(value) not in (None, value)


def _is_type(value: object) -> bool:
    return is_annotation(value) or isinstance(value, type)


def _takers(holder: Any) -> list[tuple[str, TypeVar]]:
    """Return the parameters of a function or the attributes of a class that take a type."""
    found = []
    for name in written_annotations(holder):
        with suppress(*UNUSABLE):  # such an annotation need not be resolvable
            takes = () if name == "return" else _taken_by(annotation_of(holder, name))
            found += [(name, one) for one in takes]
    return found


def _types_of_owner(function: Any) -> dict[TypeVar, Any]:
    """Return the types that a method's object gives to the variables of the method's class. They
    come from `Extractor[Invoice]`, also as a base class, or from an attribute such as
    `schema: type[T]`."""
    while isinstance(function, functools.partial):
        function = function.func
    if type(function) is MethodType:
        owner, name = function.__self__, getattr(function.__func__, "__name__", "")
    else:
        owner, name = function, "__call__"
    bases = (owner if isinstance(owner, type) else type(owner)).__mro__
    home = next((one for one in bases if name in vars(one)), object)
    if not getattr(home, "__parameters__", ()):
        return {}
    types = _bound_by(inspect.getattr_static(owner, "__orig_class__", None), home, {})
    for base in bases[: bases.index(home) + 1]:
        for attribute, variable in _attributes_of(base):
            if _is_type(one := getattr(owner, attribute, None)):
                types[variable] = one
        for alias in base, *vars(base).get("__orig_bases__", ()):
            types |= _bound_by(alias, home, types)
    return types


@functools.lru_cache(1_024)
def _attributes_of(cls: type) -> list[tuple[str, TypeVar]]:
    """Return the attributes that may hold a type: declared ones, and those that are named after a
    parameter of `__init__`."""
    given = _takers(vars(cls).get("__init__"))
    return [*[(f"_{name}", one) for name, one in given], *given, *_takers(cls)]


def _bound_by(alias: Any, home: type, types: Mapping[TypeVar, Any]) -> dict[TypeVar, Any]:
    """Return the type arguments of an alias of `home` or of one of its subclasses."""
    origin, args = _parts_of(alias)
    variables = getattr(origin, "__parameters__", ())
    if home not in getattr(origin, "__mro__", ()) or len(variables) != len(args):
        return {}
    pairs = zip(variables, [_substituted(one, types) for one in args], strict=True)
    return {key: one for key, one in pairs if isinstance(key, TypeVar) and _is_type(one)}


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
