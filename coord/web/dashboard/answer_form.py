"""A form for a JSON Schema, and the JSON text for what was entered into it.

This module does not validate the answer. It only chooses controls: one for each property of a
simple type, and a JSON text area for everything else."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Any, Final

from coord.common.escapes import json_text
from coord.web.dashboard.visit import BadInput

_MAX_FIELDS: Final = 50
_MAX_CHOICES: Final = 200
_MAX_REFERENCES: Final = 8
_MAX_LINE: Final = 120  # strings with a `maxLength` up to this get a single line
_NUMBER: Final = re.compile(r"-?(\d{1,100}(\.\d{0,100})?|\.\d{1,100})([eE][-+]?\d{1,3})?", re.ASCII)


@dataclass(frozen=True, slots=True)
class Field:
    """One control. `key` is its property, or None if it is the whole answer. `kind` is line, text,
    integer, number, choice or json. `choices` has the JSON text and the label of each option."""

    name: str
    key: str | None
    label: str
    kind: str
    hint: str = ""
    required: bool = False
    nullable: bool = False
    initial: str = ""
    choices: tuple[tuple[str, str], ...] = ()


def fields_of(schema_text: str, whole: str = "Answer") -> list[Field]:
    """Return the controls for a schema. Without one, the answer is optional JSON. `whole` labels
    a control for the whole value."""
    try:
        root = json.loads(schema_text or "null")
    except ValueError, RecursionError:
        root = None
    if not isinstance(root, dict):
        return [Field("field0", None, whole, "json", "Optional, as JSON.")]
    schema, _ = _resolved(root, root)
    properties = schema.get("properties")
    if not isinstance(properties, dict) or not 0 < len(properties) <= _MAX_FIELDS:
        return [_field(root, root, None, required=True, whole=whole)]
    required = schema.get("required", [])
    if not isinstance(required, list) or any(key not in properties for key in map(str, required)):
        return [Field("field0", None, whole, "json", "As JSON.", required=True)]
    # Definitions are stored with sorted keys, so the author's order of properties is lost.
    keys = dict.fromkeys([*map(str, required), *properties])
    fields = [_field(root, properties[key], key, required=key in required) for key in keys]
    fields.sort(key=lambda one: (not one.required, one.kind in ("text", "json")))
    return [replace(one, name=f"field{at}") for at, one in enumerate(fields)]


def is_untouched(fields: Sequence[Field], entered: Callable[[str], str]) -> bool:
    """Return whether every control is empty, or still has its initial value."""
    return all(_unix(entered(one.name)) in ("", _unix(one.initial)) for one in fields)


def is_complete(fields: Sequence[Field], entered: Callable[[str], str]) -> bool:
    """Return whether every control that needs a value has one."""
    return all(entered(one.name).strip() for one in fields if one.required and not one.nullable)


def answer_of(fields: Sequence[Field], entered: Callable[[str], str]) -> bytes:
    """Return the answer as JSON, or nothing if an optional one was left empty. Raises BadInput."""
    parts = [(one.key, _json_of(one, _unix(entered(one.name)))) for one in fields]
    if parts[0][0] is None:
        return parts[0][1].encode()
    members = [f"{json.dumps(key)}:{text}" for key, text in parts if text]
    return f"{{{','.join(members)}}}".encode()


def _unix(text: str) -> str:
    return text.replace("\r\n", "\n")  # browsers submit CRLF


def _json_of(field: Field, text: str) -> str:
    """Return the JSON text of a value; empty if it is omitted."""
    is_string = field.kind in ("line", "text")
    if not is_string:
        text = text.strip()
    if not text:
        if not (field.required or field.initial):
            return ""
        if field.nullable or is_string:
            return "null" if field.nullable else '""'
        raise BadInput(f"{field.label}: enter a value.")
    if is_string:
        return json.dumps(text, ensure_ascii=False)
    if field.kind in ("integer", "number"):
        if not _NUMBER.fullmatch(text):
            raise BadInput(f"{field.label}: enter a number, such as 42.")
        return str(Decimal(text))
    try:
        json.loads(text, parse_constant=int)  # which rejects NaN and Infinity
    except ValueError, RecursionError:
        raise BadInput(f'{field.label}: enter valid JSON. Text needs "quotes".') from None
    return text


def _field(
    root: Mapping[str, Any], given: Any, key: str | None, required: bool, whole: str = "Answer"
) -> Field:
    schema, nullable = _resolved(root, given)
    own_title = given.get("title") if isinstance(given, dict) else None
    label = str(own_title or (key or "").replace("_", " ").capitalize() or whole)
    kind, choices = _control(schema)
    default = schema.get("default")
    if default is None:
        initial = ""
    elif kind in ("line", "text"):
        initial = str(default)
    else:
        initial = json_text(default)
    if kind == "line" and "\n" in initial:
        kind = "text"
    hints = [str(schema.get("description", "")), _bounds(schema), "As JSON." * (kind == "json")]
    hint = " ".join(filter(None, hints))
    return Field("field0", key, label, kind, hint, required, nullable, initial, choices)


def _control(schema: Mapping[str, Any]) -> tuple[str, tuple[tuple[str, str], ...]]:
    kind = schema.get("type")
    options = [schema["const"]] if "const" in schema else schema.get("enum")
    if isinstance(options, list) and 0 < len(options) <= _MAX_CHOICES:
        texts = [(json_text(one), one) for one in options]
        return "choice", tuple((text, one if isinstance(one, str) else text) for text, one in texts)
    if kind == "boolean":
        return "choice", (("true", "Yes"), ("false", "No"))
    if kind == "string":
        longest = schema.get("maxLength")
        is_short = isinstance(longest, int) and longest <= _MAX_LINE
        return "line" if is_short or "format" in schema or "pattern" in schema else "text", ()
    return (kind if kind in ("integer", "number") else "json"), ()


def _bounds(schema: Mapping[str, Any]) -> str:
    low, high = schema.get("minimum"), schema.get("maximum")
    if low is not None and high is not None:
        return f"From {low} to {high}."
    if low is not None:
        return f"At least {low}."
    return "" if high is None else f"At most {high}."


def _resolved(root: Mapping[str, Any], given: Any) -> tuple[dict[str, Any], bool]:
    """Follow local references and unwrap "this or null". Return the schema, and whether it allows
    null."""
    schema, nullable = dict(given) if isinstance(given, dict) else {}, False
    for _ in range(_MAX_REFERENCES):
        kinds, options = schema.get("type"), schema.get("anyOf")
        if isinstance(kinds, list) and len(kinds) == 2 and "null" in kinds:
            schema["type"], nullable = next((one for one in kinds if one != "null"), ""), True
        if isinstance(options, list) and len(options) == 2 and {"type": "null"} in options:
            inner, nullable = options[options.index({"type": "null"}) - 1], True
            del schema["anyOf"]
        elif isinstance(schema.get("$ref"), str):
            inner = _referenced(root, schema.pop("$ref"))
        else:
            break
        schema = (inner if isinstance(inner, dict) else {}) | schema
    return schema, nullable


def _referenced(root: Any, reference: str) -> Any:
    if not reference.startswith("#/"):
        return None
    for part in reference.split("/")[1:]:
        root = root.get(part) if isinstance(root, dict) else None
    return root
