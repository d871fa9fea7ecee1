"""The shapes of values with named fields: models, dataclasses, typed dicts and named tuples."""

from __future__ import annotations

import functools
import logging
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

import pydantic_core

from coord.client.serializer.plain import FieldError, is_record, within
from coord.client.serializer.shapes import ANYTHING, MISSING, Items, Mode, Shape

# These subclasses only preset a field of their base class, and a Gemini chat's history has them.
_SHORTHANDS: Final = {("google.genai.types", "UserContent"), ("google.genai.types", "ModelContent")}


class Field(NamedTuple):
    """A field of a record. `path` is where the reader looks for it in the JSON object."""

    name: str
    shape: Shape
    path: Sequence[str | int]
    default: Any = MISSING
    excluded: bool = False  # from the JSON form of its record
    init: bool = True  # the reader sets it

    def is_omitted(self, value: object) -> bool:
        """Return whether the value is a default that the reader should supply itself."""
        return value is self.default and (self.excluded or not self.shape.holds(value))


class Record(Shape):
    """A model or a dataclass, or a typed dict if `cls` is dict. `extra` is what the reader does
    with unknown keys: "ignore", "allow" or "forbid". `declared` is the class in the annotation."""

    def __init__(
        self, validate: Callable[[Any], Any], cls: type, fields: Sequence[Field], extra: str
    ) -> None:
        super().__init__(validate)
        self.cls, self._fields, self._extra = origin(cls), fields, extra
        self._validates = hasattr(cls, "__pydantic_validator__")
        self.declared = self.cls

    def holds(self, value: object) -> bool:
        return super().holds(value) if self.cls is dict else isinstance(value, self.cls)

    def parts(self, value: Any) -> Iterable[tuple[object, Shape, Any]]:
        found = [(one.name, one.shape, field_value(value, one.name)) for one in self._fields]
        return [one for one in found if one[2] is not MISSING]

    def _check(self, sent: Any, got: Any, mode: Mode) -> None:
        if mode.exact is not None and not mode.exact(self.declared):
            mode = mode._replace(exact=None)
        if self.cls is dict:
            if isinstance(got, Mapping):
                self._check_typed_dict(sent, got, mode)
        elif type(sent) is self.cls or is_record(sent):
            self._check_instance(sent, got, mode)
        elif isinstance(sent, Mapping):
            self._check_mapping(sent, got, mode._replace(validated=False, converted=True))
        else:
            super()._check(sent, got, mode)

    def _check_instance(self, sent: Any, got: Any, mode: Mode) -> None:
        if type(sent) is not type(got):
            _check_class(sent, got)
        if self._validates and not mode.validated:
            mode = Mode(validated=True, rewritten=mode.rewritten, exact=mode.exact)
        self._check_fields(sent, got, mode)
        if self._extra == "allow":
            extra = [getattr(one, "__pydantic_extra__", None) or {} for one in (sent, got)]
            ANYTHING.check(extra[0], extra[1], mode)

    def _check_fields(self, sent: Any, got: Any, mode: Mode) -> None:
        for name, shape, _, _, excluded, init in self._fields:
            one, other = field_value(sent, name), field_value(got, name)
            if one is other or one is MISSING:
                continue
            try:
                within(name, shape.check, one, other, mode)
            except FieldError as error:
                if len(error.path) == 1 and (excluded or not init):
                    error.args = (
                        "is not sent, and would arrive with another value: make it an ordinary"
                        " field, or a private attribute",
                    )
                raise

    def _check_mapping(self, sent: Mapping[Any, Any], got: Any, mode: Mode) -> None:
        """Compare a dict with the record that was made of it."""
        for field in self._fields:
            other = field_value(got, field.name)
            if field.path[0] in sent:
                if len(field.path) == 1 and other is not MISSING:
                    within(field.name, field.shape.check, sent[field.path[0]], other, mode)
            elif field.name in sent:  # the reader may know it only by its alias
                was_read = field.name in getattr(got, "model_fields_set", ())
                if not (was_read or mode.rewritten):
                    raise FieldError("would be ignored: use its alias as the key")
                within(field.name, field.shape.check, sent[field.name], other, mode)

    def _check_typed_dict(self, sent: Any, got: Any, mode: Mode) -> None:
        aliases = {field.path[0] for field in self._fields if field.name not in sent}
        for key in sent if isinstance(sent, Mapping) else ():
            if key not in got and key not in aliases and not mode.converted:
                error = FieldError(
                    "would be dropped: declare it in the TypedDict, remove it, or annotate a `dict`"
                )
                error.path.append(key)
                raise error
        if hasattr(sent, "model_fields_set"):  # a model's None may stand for an absent key
            sent = {key: one for key, one in sent if one is not None or key in got}
        self._check_fields(sent, got, mode)

    def _exact(self, value: Any) -> Any:
        if not (isinstance(value, Mapping) or is_record(value)):
            return super()._exact(value)
        found = self._others(value)
        for field in self._fields:
            one = field_value(value, field.name)
            if isinstance(value, Mapping) and len(field.path) == 1:
                one = value.get(field.path[0], one)
            if one is MISSING or not field.init:
                continue
            if self._extra != "ignore" or field.is_omitted(one):
                found.pop(field.name, None)
            if not field.is_omitted(one):
                _put(found, field.path, within(field.name, field.shape.exact, one))
        return found

    def _others(self, value: Any) -> dict[Any, Any]:
        """Return what is written besides the fields. If the reader ignores unknown keys, that is
        the usual JSON form, so that other readers still find computed fields and aliases."""
        if isinstance(value, Mapping):
            return {**value}
        if self._extra == "ignore":
            with suppress(ValueError):
                usual = pydantic_core.from_json(pydantic_core.to_json(value, inf_nan_mode="null"))
                if isinstance(usual, dict):
                    return usual
        return {**(getattr(value, "__pydantic_extra__", None) or {})}


class Root(Record):
    """A RootModel, whose JSON form is that of its only field."""

    def _check(self, sent: Any, got: Any, mode: Mode) -> None:
        if self.holds(sent):
            super()._check(sent, got, mode)
        else:
            root = field_value(got, "root")
            self._fields[0].shape.check(sent, root, mode._replace(converted=True))

    def _exact(self, value: Any) -> Any:
        return self._fields[0].shape.exact(value.root if self.holds(value) else value)


class NamedItems(Items):
    """A named tuple."""

    def __init__(self, validate: Callable[[Any], Any], cls: type, fields: Sequence[Shape]) -> None:
        super().__init__(validate, fields, None)
        self.plain, self._cls = False, cls

    def holds(self, value: object) -> bool:
        return isinstance(value, self._cls)

    def _check(self, sent: Any, got: Any, mode: Mode) -> None:
        if hasattr(sent, "_fields"):
            _check_class(sent, got)
        super()._check(sent, got, mode)


def _check_class(sent: object, got: object) -> None:
    one, other = origin(type(sent)), origin(type(got))
    if (one.__module__, one.__name__) in _SHORTHANDS and one.__base__ is other:
        return
    # A module that was loaded twice, also as `__main__`, has two classes with the same name.
    if one is not other and (one.__qualname__ != other.__qualname__ or issubclass(one, other)):
        raise FieldError(
            f"is a {one.__name__}, but would arrive as a {other.__name__}: name {one.__name__} in"
            f" the annotation, or convert the value to a {other.__name__}"
        )
    if one is not other and one.__module__ == other.__module__ == "__main__":
        _check_redefinition(one, other)


@functools.lru_cache(64)
def _check_redefinition(sent: type, annotated: type) -> None:
    """A notebook cell has redefined a class, but an annotation may still name the old one."""
    if getattr(sys.modules["__main__"], sent.__name__, None) is not sent:
        return
    remedy = f"{sent.__name__} was redefined, so rerun the cells whose annotations name it"
    if dropped := _field_names(sent) - _field_names(annotated):
        raise FieldError(f"would lose its field {min(dropped)!r}: {remedy}")
    logging.getLogger("coord").warning("a value arrives with an outdated class: %s", remedy)


def _field_names(cls: type) -> set[str]:
    return {*getattr(cls, "__dataclass_fields__", ()), *getattr(cls, "model_fields", ())}


def origin(cls: type) -> type:
    """Return `Box` for the generic model `Box[int]`, and any other class as it is."""
    return getattr(cls, "__pydantic_generic_metadata__", {}).get("origin") or cls


def field_value(record: Any, name: str) -> Any:
    """Return a field, or MISSING. Reading a deprecated field as an attribute would warn."""
    value = getattr(record, "__dict__", {}).get(name, MISSING)
    if value is not MISSING:
        return value
    return (
        record.get(name, MISSING) if isinstance(record, Mapping) else getattr(record, name, MISSING)
    )


def _put(into: Any, path: Sequence[str | int], value: Any) -> None:
    """Store a value at a path, and make the objects and lists that lead to it."""
    step, *rest = path
    if isinstance(step, int):
        into.extend([None] * (max(step + 1, -step) - len(into)))
    if not rest:
        into[step] = value
        return
    kind = list if isinstance(rest[0], int) else dict
    inner = into[step] if isinstance(step, int) else into.get(step)
    into[step] = kind(inner) if isinstance(inner, kind) else kind()
    _put(into[step], rest, value)
