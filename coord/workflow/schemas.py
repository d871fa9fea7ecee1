"""JSON Schemas of inputs and answers."""

from __future__ import annotations

import json
from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

import jsonschema
import regex
from jsonschema.validators import validator_for
from referencing import Registry, Resource
from referencing.exceptions import Unresolvable
from referencing.jsonschema import DRAFT202012

from coord.workflow.problems import Path, Problem, shown

DRAFT: Final = jsonschema.Draft202012Validator
_REFERENCES: Final = ("$ref", "$dynamicRef")
_PATTERNS: Final = "patternProperties"
_MAX_ERRORS: Final = 10


def json_bytes(value: object) -> bytes:
    """Return a value as JSON, always in the same form. Raises ValueError if there is none."""
    try:
        text = json.dumps(
            value, ensure_ascii=False, allow_nan=False, separators=(",", ":"), sort_keys=True
        )
    except TypeError as error:
        raise ValueError(str(error)) from None
    return text.encode()


def schema_problems(schema: Any, path: Path) -> list[Problem]:
    """Return what is wrong with a JSON Schema."""
    if not isinstance(schema, dict | bool):
        return [Problem(f"a JSON Schema is a mapping, true or false, not {shown(schema)}", path)]
    kind = validator_for(schema, DRAFT)
    errors = sorted(kind(kind.META_SCHEMA).iter_errors(schema), key=lambda one: one.json_path)
    found = [
        Problem(f"this is no JSON Schema: {error_text(one)}", (*path, *one.absolute_path))
        for one in errors[:_MAX_ERRORS]
    ]
    return found or [*_unsupported(schema, path)] or _dangling(schema, path)


def text_problems(schema: bytes) -> list[str]:
    """Return what is wrong with the text of a JSON Schema."""
    try:
        return [str(problem) for problem in schema_problems(json.loads(schema), ())]
    except ValueError as error:
        return [f"it is not JSON: {error}"]
    except RecursionError:
        return ["it is too deep"]


def _unsupported(schema: Any, path: Path) -> Iterator[Problem]:
    """Yield references to other documents, which nobody would fetch, and patterns of names, whose
    comparison has no bound."""
    if isinstance(schema, list):
        for number, one in enumerate(schema):
            yield from _unsupported(one, (*path, number))
    elif isinstance(schema, dict):
        for name, one in schema.items():
            if name in _REFERENCES and isinstance(one, str) and not one.startswith("#"):
                text = f"a schema stands by itself: copy {shown(one)} into $defs"
                yield Problem(text, (*path, name))
            if name == _PATTERNS and isinstance(one, dict) and path[-1:] != ("properties",):
                text = f"{name} is not supported: write propertyNames with a pattern"
                yield Problem(text, (*path, name), of_key=True)
            if name == "pattern" and isinstance(one, str) and (wrong := _wrong_pattern(one)):
                yield Problem(wrong, (*path, name))
            yield from _unsupported(one, (*path, name))


def _dangling(schema: Any, path: Path) -> list[Problem]:
    """Return references to parts that the schema does not have."""
    text = json.dumps(schema, default=str)
    if not any(f'"{name}"' in text for name in _REFERENCES):
        return []
    try:
        missing = [*islice(_missing_targets(schema), _MAX_ERRORS)]
    except (AttributeError, TypeError, ValueError):  # what the library cannot walk through
        return [Problem("the references of this schema cannot be followed: simplify it", path)]
    return [Problem(f"this schema has no {shown(one)}: add it to $defs", path) for one in missing]


def _missing_targets(schema: Any) -> Iterator[str]:
    root: Any = Resource.from_contents(schema, DRAFT202012)
    uri = root.id() or ""
    # Without the crawl, each search for an anchor would read the whole schema again.
    left = [(root, Registry().with_resource(uri, root).crawl().resolver(uri))]
    while left:
        part, resolver = left.pop()
        left += [(one, resolver.in_subresource(one)) for one in part.subresources()]
        for name in _REFERENCES if isinstance(part.contents, dict) else ():
            if isinstance(target := part.contents.get(name), str) and not _finds(resolver, target):
                yield target


def _finds(resolver: Any, reference: str) -> bool:
    try:
        return isinstance(resolver.lookup(reference).contents, dict | bool)
    except (Unresolvable, TypeError, ValueError):  # the last two for a way through a text or number
        return False


def _wrong_pattern(pattern: str) -> str:
    try:
        regex.compile(pattern)
    except regex.error as error:
        return f"{shown(pattern)} is no regular expression: {error}"
    return ""


def error_text(error: Any) -> str:
    """Return what jsonschema says, cut to a readable length."""
    message = str(error.message)
    return message if len(message) <= 300 else f"{message[:297]}..."
