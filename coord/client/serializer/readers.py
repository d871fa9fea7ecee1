"""Validators for what pydantic's own do not read: bytes as base64, response models with the names
of their classes, and recorded defaults.

They are built from a copy of the annotation's core schema, in which only those parts are replaced.
Everything else is therefore read exactly as usual."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from contextvars import ContextVar
from functools import partial
from types import FunctionType
from typing import Any, Final, get_args, get_origin

from pydantic_core import SchemaValidator, core_schema

from coord.client.serializer.binary import is_base64, with_bytes
from coord.client.serializer.generated import EMPTY_FACTORIES, Factory
from coord.client.serializer.plain import is_response_class
from coord.client.serializer.records import origin
from coord.client.serializer.responses import is_named, rebuild

BRANCHES: Final = ("$usual", "$marked")
"""The labels that these validators add to the locations of errors."""

_PARTS: Final = (
    *("schema", "definitions", "fields", "extras_schema", "choices", "steps", "items_schema"),
    *("keys_schema", "values_schema", "lax_schema", "strict_schema", "json_schema"),
    *("python_schema", "arguments_schema", "var_args_schema", "var_kwargs_schema"),
)
_ITERABLE: Final = "coord_iterable"  # in the metadata of the schema that replaces an Iterable's

on_iterable: ContextVar[Callable[[object], None] | None] = ContextVar("on_iterable", default=None)
"""Gets each list that is read for an `Iterable`."""

Adapt = Callable[[Any], Any]
"""Gets the copy of a schema, whose parts it has already seen. Returns the replacement."""

_Change = Callable[[Any, Any, str], Any]
"""Gets the copy of a schema, the class around it and its field's name. Returns the replacement."""


def nodes_of(schema: Any) -> Iterator[dict[str, Any]]:
    """Yield a core schema and all schemas inside it."""
    if isinstance(schema, list | tuple):
        for one in schema:
            yield from nodes_of(one)
    elif _is_node(schema):
        yield schema
        yield from nodes_of([schema[key] for key in _PARTS if key in schema])
    elif isinstance(schema, dict):
        yield from nodes_of([*schema.values()])


def has_marked_form(node: dict[str, Any]) -> bool:
    """Return whether a schema's values may be written as base64 or with the names of classes."""
    return node.get("type") == "bytes" or is_response_class(node.get("cls"))


def has_factory(node: dict[str, Any]) -> bool:
    """Return whether a schema has a default that may differ each time."""
    return node.get("default_factory", list) not in EMPTY_FACTORIES


def with_lists(schema: Any, annotation: Any) -> Any:
    """Return a schema that reads each `Iterable` as a list, or the same schema if it has none.
    Pydantic would return an iterator, which is empty after its first use."""
    if not any(one.get("type") == "generator" for one in nodes_of(schema)):
        return schema
    wants_iterator = _has_generator(annotation)  # which has the same schema as an Iterable

    def change(node: Any, owner: Any, _name: str) -> Any:
        is_list = node.get("type") == "generator" and (owner or not wants_iterator)
        return {**node, "type": "list", "metadata": {_ITERABLE: True}} if is_list else node

    return _changed(schema, change, None, "")


def _reported(items: object) -> object:
    if (listener := on_iterable.get()) is not None:
        listener(items)
    return items


def _has_generator(annotation: Any) -> bool:
    is_function = isinstance(annotation, FunctionType)
    parts = annotation.__annotations__.values() if is_function else get_args(annotation)
    return (get_origin(annotation) or annotation) is Generator or any(map(_has_generator, parts))


def build_reader(
    schema: Any,
    type_of: Callable[[Any], Any],
    *,
    marked: bool,
    generated: bool,
    adapt: Adapt | None = None,
) -> SchemaValidator:
    """Return a validator that reads `marked` forms, `generated` defaults or both. `type_of` makes
    the `ValueType` of an annotation."""
    has_bytes = marked and any(one.get("type") == "bytes" for one in nodes_of(schema))
    fields: set[str] = set()

    def read(annotation: Any, data: bytes) -> Any:
        return type_of(annotation).read_json(data)

    def change(node: Any, owner: Any, name: str) -> Any:
        node = node if adapt is None else adapt(node)
        kind = node.get("type")
        if _ITERABLE in (node.get("metadata") or ()):
            ref = node.pop("ref", None)
            return core_schema.no_info_after_validator_function(_reported, node, ref=ref)
        if generated and has_factory(node):
            factory = Factory(node["default_factory"], owner, name, fields, type_of)
            fields.add(factory.key)
            return {**node, "default_factory": factory}
        if marked and kind == "model" and is_response_class(node["cls"]):
            named = partial(rebuild, node["cls"], read)
            return _either(is_named, core_schema.no_info_plain_validator_function(named), node)
        if has_bytes and kind == "bytes":
            return _either(is_base64, _after_decoding({**node, "ref": None}), node)
        if has_bytes and (kind in ("function-before", "function-wrap") or node.get("custom_init")):
            return _after_decoding(node)  # the user's code gets the data first, and expects bytes
        return node

    return _validator(_changed(schema, change, None, ""))


def _is_node(schema: Any) -> bool:
    """Tell schemas and parameters from dicts of fields, which may be called "type" or "name"."""
    return isinstance(schema, dict) and isinstance(schema.get("type", schema.get("name")), str)


def _changed(schema: Any, change: _Change, owner: Any, name: str) -> Any:
    if isinstance(schema, list | tuple):
        return type(schema)(_changed(one, change, owner, name) for one in schema)
    if not isinstance(schema, dict):
        return schema
    if not _is_node(schema):
        return {key: _changed(one, change, owner, key) for key, one in schema.items()}
    inner = origin(schema["cls"]) if "cls" in schema else owner, schema.get("name", name)
    parts = {key: _changed(schema[key], change, *inner) for key in _PARTS if key in schema}
    return change({**schema, **parts}, owner, name)


def _either(is_marked: Callable[[Any], bool], marked: Any, usual: Any) -> Any:
    """A tagged union passes on the JSON itself. After a function, strict validators would get
    Python values, and refuse a string for a date."""
    ref = usual.pop("ref", None)
    choices = dict(zip(BRANCHES, (usual, marked), strict=True))
    return core_schema.tagged_union_schema(choices, lambda data: BRANCHES[is_marked(data)], ref=ref)


def _after_decoding(node: Any) -> Any:
    ref = node.pop("ref", None)
    return core_schema.no_info_before_validator_function(with_bytes, node, ref=ref)


def _validator(schema: Any) -> SchemaValidator:
    """Build a validator from the whole schema. By default, pydantic-core skips the schema of a
    complete class, and reuses the class's own validator."""
    return SchemaValidator(schema, _use_prebuilt=False)
