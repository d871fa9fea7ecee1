"""The translation of pydantic's core schemas to shapes.

The core schema has generics, aliases and forward references resolved, and it is what the reader
follows. A kind of schema that is unknown here is compared as a whole, with `==`.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping
from typing import Any, Final, TypeAlias

from pydantic_core import SchemaValidator

from coord.client.serializer.binary import Binary
from coord.client.serializer.plain import is_response_class
from coord.client.serializer.records import Field, NamedItems, Record, Root, origin
from coord.client.serializer.responses import Named, Parsed, Request, type_arguments
from coord.client.serializer.shapes import (
    ANYTHING,
    MISSING,
    Choice,
    Entries,
    Items,
    Nullable,
    Shape,
    View,
    Wrapper,
)

Schema: TypeAlias = Mapping[str, Any]
_Validate: TypeAlias = Callable[[Any], Any]

VIEW: Final = "coord_view"
"""A key in the metadata of a schema: the function by which a class without `==` is compared."""

RECORDS: Final = frozenset({"model", "dataclass", "typed-dict"})

_ANY: Final = {"type": "any"}
_PLAIN: Final = frozenset({"none", "bool", "int", "float", "str"})
_LISTS: Final = frozenset({"list", "set", "frozenset", "deque", "generator"})
_DICTS: Final = frozenset({"dict", "frozendict", "ordered-dict", "counter"})
_CLIENTS: Final = ("openai.", "anthropic.")
_TEXT_CONVERSIONS: Final = ("strip_whitespace", "to_lower", "to_upper")
# Schemas that only wrap another one, and the key of that one.
_INNER: Final = {
    "custom-error": "schema",
    "default": "schema",
    "definitions": "schema",
    "function-after": "schema",
    "function-before": "schema",
    "function-wrap": "schema",
    "json": "schema",
    "json-or-python": "json_schema",
    "lax-or-strict": "strict_schema",
}


class Shapes:
    """The shapes of one annotation. `root` is that of the whole value.

    With `by_class`, which returns the JSON data of a value without an annotation, they write the
    marked forms: bytes as base64, and response models with the names of their classes."""

    def __init__(self, schema: Schema, by_class: Callable[[object], Any] | None = None) -> None:
        self._by_class = by_class
        self._definitions = {one["ref"]: one for one in schema.get("definitions", ())}
        self._referenced: dict[str, Wrapper] = {}
        self.root = self._shape(schema.get("schema", _ANY) if self._definitions else schema)

    def _shape(self, schema: Schema) -> Shape:
        validate, may_convert = self._validator(schema), False
        reversible, view = "serialization" in schema, schema.get("metadata", {}).get(VIEW)
        while True:
            may_convert = may_convert or converts(schema)
            if schema["type"] == "chain":
                schema = schema["steps"][0]
            elif _INNER.get(schema["type"]) in schema:
                schema = schema[_INNER[schema["type"]]]
            else:
                break
            reversible = reversible or "serialization" in schema
        shape = self._unwrapped(schema, validate)
        if view is not None:
            return View(shape, view)
        return Wrapper(shape, converts=True) if may_convert and not reversible else shape

    def _unwrapped(self, schema: Schema, validate: _Validate) -> Shape:
        kind = schema["type"]
        if kind == "any":
            return ANYTHING
        if kind == "definition-ref":
            return self._reference(schema["schema_ref"])
        if kind == "nullable":
            return Nullable(self._shape(schema["schema"]))
        if kind in {"union", "tagged-union"}:
            return Choice(validate, [self._shape(one) for one in _members(schema)])
        if kind in RECORDS:
            return self._record(schema, validate)
        if kind == "bytes" and self._by_class is not None:
            return Binary(validate)
        return self._collection(schema, validate) or Shape(validate, plain=kind in _PLAIN)

    def _collection(self, schema: Schema, validate: _Validate) -> Shape | None:
        kind = schema["type"]
        if kind in _LISTS:
            return Items(validate, (), self._shape(schema.get("items_schema", _ANY)))
        if kind in _DICTS:
            keys, values = [schema.get(one, _ANY) for one in ("keys_schema", "values_schema")]
            return Entries(validate, self._shape(keys), self._shape(values))
        if kind == "tuple":
            shapes = [self._shape(one) for one in schema["items_schema"]]
            at = schema.get("variadic_item_index")
            return Items(validate, shapes[:at], None if at is None else shapes[at])
        if kind == "named-tuple":
            shapes = [self._shape(one["schema"]) for one in schema["fields"]]
            return NamedItems(validate, schema["cls"], shapes)
        return None

    def _reference(self, ref: str) -> Shape:
        if ref not in self._referenced:
            self._referenced[ref] = Wrapper(ANYTHING)
            self._referenced[ref].inner = self._shape(self._definitions[ref])
        return self._referenced[ref]

    def _record(self, schema: Schema, validate: _Validate) -> Shape:
        config = schema.get("config", {})
        if schema.get("root_model"):
            root = Field("root", self._shape(schema["schema"]), ())
            return Root(validate, schema["cls"], [root], "ignore")
        cls, inner = (dict, schema) if schema["type"] == "typed-dict" else (schema["cls"], schema)
        while inner["type"] not in {"model-fields", "dataclass-args", "typed-dict"}:
            if "schema" not in inner:
                return Shape(validate)
            inner = inner["schema"]
        given = inner["fields"]
        named = given.items() if isinstance(given, dict) else [(one["name"], one) for one in given]
        fields = [
            Field(
                name,
                self._shape(one["schema"]),
                _path(one, name) if config.get("validate_by_alias", True) else [name],
                one["schema"].get("default", MISSING),
                one.get("serialization_exclude", False),
                one.get("init", True),
            )
            for name, one in named
        ]
        extra = inner.get("extra_behavior") or config.get("extra_fields_behavior") or "ignore"
        if is_response_class(cls):
            if self._by_class is not None:
                return Named(validate, cls, fields, self._by_class)
            if type_arguments(cls):
                return Parsed(validate, cls, fields, extra)
        declared = schema.get("cls", dict)
        is_request = cls is dict and declared.__module__.startswith(_CLIENTS)
        record = (Request if is_request else Record)(validate, cls, fields, extra)
        record.declared = origin(declared)
        return record

    def _validator(self, schema: Schema) -> _Validate:
        """Return a strict validator, which is built on first use: most are never needed."""

        @functools.cache
        def built() -> SchemaValidator:
            whole: Any = {key: value for key, value in schema.items() if key != "ref"}
            if self._definitions:
                definitions = [*self._definitions.values()]
                whole = {"type": "definitions", "schema": whole, "definitions": definitions}
            return SchemaValidator(whole)

        return lambda value: built().validate_python(value, strict=True)


def _members(union: Schema) -> list[Schema]:
    choices = union["choices"]
    members = choices.values() if isinstance(choices, dict) else choices
    return [one[0] if isinstance(one, tuple) else one for one in members]


def _path(field: Schema, name: str) -> list[str | int]:
    """Return the first place where the reader looks for a field."""
    alias = field.get("validation_alias") or name
    if isinstance(alias, str):
        return [alias]
    return [*(alias[0] if isinstance(alias[0], list) else alias)]


def converts(schema: Schema) -> bool:
    """Return whether the user has asked for a conversion. Pydantic uses validators of its own to
    build paths, secrets and the like."""
    if not schema["type"].startswith("function-"):
        return any(schema.get(one) for one in _TEXT_CONVERSIONS)
    function = schema["function"]["function"]
    while isinstance(function, functools.partial):
        function = function.func
    return not str(getattr(function, "__module__", "")).startswith("pydantic")
