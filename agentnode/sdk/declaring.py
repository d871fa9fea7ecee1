"""The declaration of a task function: its options, and the schemas of its payload and result."""

from __future__ import annotations

import json
import warnings
from collections.abc import Mapping
from functools import lru_cache
from types import GenericAlias, NoneType
from typing import Any, Final

from pydantic import TypeAdapter

from agentnode.base.declarations import Declaration
from agentnode.sdk.key_paths import KeyPath, list_depth
from agentnode.sdk.keys import ArgumentKey, is_debounce_key
from agentnode.sdk.options import HEDGE, spec_of
from agentnode.sdk.signature import TaskSignature
from coord.client.tasks.convert import spec_message
from coord.pb import task_type_pb2 as pb

_FROM_ARGUMENTS: Final = ("concurrency_key", "fairness_key", "affinity_key", "delay_ms")
_HINT: Final = "affinity_key"  # a task gives the same result without it
_NOT_FIXED: Final = ("type", "payload_form", "rate", HEDGE)
_MAX_SCHEMA_BYTES: Final = 65_536
_BUILTINS: Final = (Any, None, NoneType, bool, dict, float, int, list, object, str, tuple)


def declaration_of(signature: TaskSignature, options: Mapping[str, Any]) -> Declaration:
    """Return the declaration of a function with these resolved options."""
    message = pb.TaskType()
    problems: dict[str, str] = {}
    fixed = {name: value for name, value in options.items() if name not in _NOT_FIXED}
    labels = options.get("labels") or {}
    fixed["labels"] = {name: value for name, value in labels.items() if isinstance(value, str)}
    sources = {name: options.get(name, "") for name in _FROM_ARGUMENTS}
    sources |= {f"labels.{name}": value for name, value in sorted(labels.items())}
    for option, source in sources.items():
        if not isinstance(source, ArgumentKey) and not callable(source):
            continue
        try:
            path = KeyPath(signature, option, source, debounces=is_debounce_key(option, options))
        except TypeError as error:
            problems[option], placeholder = str(error), ""
        else:
            message.from_arguments.append(path.message)
            placeholder = "key"
            if path.is_validated:
                problems[option] = "the cluster cannot run the validators of that argument"
        if option in _FROM_ARGUMENTS:
            fixed[option] = 0 if option == "delay_ms" else placeholder
    message.computed.extend([one for one in problems if one != _HINT])
    message.options.CopyFrom(spec_message(spec_of(fixed | {"queue": ""}, b"", {})))
    for one in signature.parameters:
        message.parameters.add(
            name=one.name,
            required=one.default is one.empty,
            keyword_only=one.kind is one.KEYWORD_ONLY,
            list_depth=list_depth(signature.annotation(one.name)),
        )
    message.payload_schema = _payload_schema(signature)
    message.result_schema = _text(_schema(signature.result_type.annotation))
    return Declaration(message, options.get("rate"), problems)


def _payload_schema(signature: TaskSignature) -> str:
    """Parameters' defaults are omitted, because they often come from the worker's environment."""
    kinds = [signature.annotation(name) for name in signature.names]
    if len(kinds) == 1:
        return _text(_schema(kinds[0]))
    together = _schema(tuple.__class_getitem__(tuple(kinds)))  # so that they share definitions
    if together is None:
        return ""
    schema = {
        "type": "object",
        "properties": dict(zip(signature.names, together.get("prefixItems", ()), strict=True)),
        "required": [one.name for one in signature.parameters if one.default is one.empty],
        "additionalProperties": False,
    }
    return _text(schema | {"$defs": together["$defs"]} if "$defs" in together else schema)


def _schema(annotation: Any) -> dict[str, Any] | None:
    """The result may be shared, so it must not be modified."""
    return _builtin_schema(annotation) if _is_builtin(annotation) else _new_schema(annotation)


def _is_builtin(annotation: Any) -> bool:
    """Only these can be cached: a model can be rebuilt, and unions compare equal in any order."""
    if type(annotation) is GenericAlias:
        return all(map(_is_builtin, (annotation.__origin__, *annotation.__args__)))
    return any(annotation is one for one in _BUILTINS)


@lru_cache(256)
def _builtin_schema(annotation: Any) -> dict[str, Any] | None:
    return _new_schema(annotation)


def _new_schema(annotation: Any) -> dict[str, Any] | None:
    if annotation is bytes:
        return None
    try:
        with warnings.catch_warnings(action="ignore"):
            return TypeAdapter(annotation).json_schema()
    except Exception:  # a type can have a validator but no JSON Schema
        return None


def _text(schema: dict[str, Any] | None) -> str:
    text = "" if schema is None else json.dumps(schema, separators=(",", ":"), default=str)
    return text if len(text) <= _MAX_SCHEMA_BYTES else ""
