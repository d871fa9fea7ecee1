"""Validates values against JSON Schemas. The work happens in the sandbox, which limits it."""

from __future__ import annotations

import json
import math
from collections.abc import Iterator
from fractions import Fraction
from functools import cache, lru_cache
from itertools import islice
from typing import Any, Final

import jsonschema
import regex
from jsonschema.validators import extend, validator_for
from referencing import Registry
from referencing.exceptions import Unresolvable

from coord.workflow import sandbox
from coord.workflow.schemas import CPU_S_PER_BYTE, DRAFT, error_text, subschemas
from coord.workflow.strict_json import reject_constant

_MAX_ERRORS: Final = 10
_MAX_PATH_CHARS: Final = 300
_CPU_S: Final = 2.0


def value_problems(
    schema: bytes, value: bytes | list[bytes], within_s: float = _CPU_S
) -> list[str]:
    """Return how a value, which may come in pieces, differs from a JSON Schema. Without a schema,
    any value is valid. `within_s` is CPU time. Blocks, and raises SandboxError."""
    if not schema:
        return []
    text, pieces = schema.decode("latin-1"), [value] if isinstance(value, bytes) else value
    try:
        cpu_s = within_s + len(schema) * CPU_S_PER_BYTE
        problems: list[str] = sandbox.call(_compare, text, cpu_s=cpu_s, data=pieces)
    except sandbox.OverLimitError:
        return [
            f"validating it against its schema takes more than {within_s:g} s or "
            f"{sandbox.MAX_MEMORY_BYTES >> 20} MiB: simplify the schema, or send less data"
        ]
    return problems


def _compare(schema: str, value: bytes) -> list[str]:
    try:
        data = json.loads(value or b"null", parse_constant=reject_constant, parse_float=_finite)
    except ValueError as error:
        return [f"it is not JSON: {error}"]
    except RecursionError:
        return ["it is nested too deeply"]
    try:
        errors = [*islice(_validator(schema).iter_errors(data), _MAX_ERRORS)]
    except Unresolvable:
        return ["its schema has an unresolvable reference: correct the definition"]
    except RecursionError:
        return ["it or its schema is nested too deeply"]
    except MemoryError:
        raise
    except Exception as error:  # a reference can lead to a part that was never checked as a schema
        why = f"{type(error).__name__}: {str(error).partition(chr(10))[0][:200]}"
        return [f"its schema cannot be evaluated ({why}): correct the definition"]
    errors.sort(key=lambda one: one.json_path)
    return [f"{one.json_path[:_MAX_PATH_CHARS]}: {error_text(one)}" for one in errors]


def _finite(text: str) -> float:
    number = float(text)
    if math.isinf(number):
        raise ValueError(f"{text[:30]} is too large for a 64-bit float")
    return number


@lru_cache(maxsize=64)
def _validator(text: str) -> Any:
    schema = json.loads(text.encode("latin-1"))
    kind = _with_own_keywords(validator_for(schema, DRAFT))
    for _, part in subschemas(schema):
        part.pop("$schema", None)  # it would make jsonschema switch back to its own keywords
    return kind(schema, registry=Registry())


@cache
def _with_own_keywords(kind: Any) -> Any:
    own = {
        "pattern": _pattern,
        "uniqueItems": _unique_items,
        "multipleOf": _multiple_of,
        "divisibleBy": _multiple_of,  # its name in draft 3
    }
    known = {name: check for name, check in own.items() if name in kind.VALIDATORS}
    return extend(kind, known)  # type: ignore[no-untyped-call]


def _pattern(validator: Any, pattern: str, instance: Any, schema: Any) -> Iterator[Any]:
    """Use `regex`, which unlike `re` knows Unicode properties such as \\p{L}."""
    if isinstance(instance, str) and not regex.search(pattern, instance):
        yield jsonschema.ValidationError(f"{instance!r} does not match {pattern!r}")


def _multiple_of(validator: Any, step: float, instance: Any, schema: Any) -> Iterator[Any]:
    """Divide the numbers as they are written: as floats, 19.99 is no multiple of 0.01."""
    if validator.is_type(instance, "number") and Fraction(repr(instance)) % Fraction(repr(step)):
        yield jsonschema.ValidationError(f"{instance!r} is not a multiple of {step!r}")


def _unique_items(validator: Any, unique: bool, instance: Any, schema: Any) -> Iterator[Any]:
    """Use a set: jsonschema compares every pair of items."""
    if unique and isinstance(instance, list) and len({*map(_identity, instance)}) < len(instance):
        yield jsonschema.ValidationError(f"{instance!r} has duplicate items")


def _identity(value: Any) -> object:
    """Return a key that is equal for values that are equal in JSON: 1 is 1.0, but not true."""
    if isinstance(value, dict):
        return frozenset([(name, _identity(one)) for name, one in value.items()])
    if isinstance(value, list):
        return tuple(map(_identity, value))
    return (bool, value) if isinstance(value, bool) else value
