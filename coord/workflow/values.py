"""Values compared with JSON Schemas, in bounded time.

Schemas come from users, and a small one can ask for endless work: by a regular expression that
backtracks, or by references that double with each step. So every step looks at the clock."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from functools import cache, lru_cache, partial
from itertools import islice
from typing import Any, Final

import jsonschema
import regex
from jsonschema.validators import extend, validator_for
from referencing import Registry
from referencing.exceptions import Unresolvable

from coord.workflow.schemas import DRAFT, error_text, json_bytes

_MAX_ERRORS: Final = 10
_WITHIN_S: Final = 1.0
_PLAIN: Final = frozenset({"const", "default", "enum", "examples"})  # hold values, not schemas
_ends_at: ContextVar[float] = ContextVar("_ends_at")


class _TooSlowError(Exception):
    """The time for a comparison is over."""


def value_problems(schema: bytes, value: bytes, within_s: float = _WITHIN_S) -> list[str]:
    """Return in what a value differs from a JSON Schema. Without a schema, anything will do."""
    if not schema:
        return []
    token = _ends_at.set(time.monotonic() + within_s)
    try:
        data = json.loads(value or b"null")
        errors = [*islice(_validator(schema).iter_errors(data), _MAX_ERRORS)]
    except ValueError as error:
        return [f"it is not JSON: {error}"]
    except Unresolvable:
        return ["its schema refers to a part that it does not have: correct the definition"]
    except RecursionError:
        return ["it, or its schema, is too deep"]
    except (_TooSlowError, TimeoutError):
        return [f"comparing it with its schema takes more than {within_s:g} s: simplify the schema"]
    finally:
        _ends_at.reset(token)
    errors.sort(key=lambda one: one.json_path)
    return [f"{one.json_path}: {error_text(one)}" for one in errors]


@lru_cache(maxsize=64)
def _validator(schema: bytes) -> Any:
    known = json.loads(schema)
    kind = _bounded(validator_for(known, DRAFT))
    return kind(_without_draft(known), registry=Registry())


def _without_draft(schema: Any) -> Any:
    """Return a schema without `$schema`, for which jsonschema would take its own keywords again."""
    if isinstance(schema, list):
        return [_without_draft(one) for one in schema]
    if not isinstance(schema, dict):
        return schema
    return {
        name: one if name in _PLAIN else _without_draft(one)
        for name, one in schema.items()
        if name != "$schema" or not isinstance(one, str)
    }


@cache
def _bounded(kind: Any) -> Any:
    """Return a validator whose keywords look at the clock."""
    own = {"pattern": _pattern, "uniqueItems": _unique_items}
    keywords = {**kind.VALIDATORS, **own}
    in_time = {name: partial(_in_time, check) for name, check in keywords.items()}
    return extend(kind, in_time)  # type: ignore[no-untyped-call]


def _in_time(
    check: Callable[..., Any], validator: Any, value: Any, instance: Any, schema: Any
) -> Iterator[Any]:
    _left_s()
    yield from check(validator, value, instance, schema) or ()


def _left_s() -> float:
    left_s = _ends_at.get() - time.monotonic()
    if left_s <= 0:
        raise _TooSlowError
    return left_s


def _pattern(validator: Any, pattern: str, instance: Any, schema: Any) -> Iterator[Any]:
    if isinstance(instance, str) and not regex.search(pattern, instance, timeout=_left_s()):
        yield jsonschema.ValidationError(f"{instance!r} does not match {pattern!r}")


def _unique_items(validator: Any, unique: bool, instance: Any, schema: Any) -> Iterator[Any]:
    """Compare the items as texts: jsonschema compares each with each."""
    if not unique or not isinstance(instance, list):
        return
    if len({json_bytes(_number(item)) for item in instance}) < len(instance):
        yield jsonschema.ValidationError(f"{instance!r} has an item twice")


def _number(value: Any) -> Any:
    """Return 1 for 1.0: to JSON Schema, they are equal."""
    return int(value) if isinstance(value, float) and value.is_integer() else value
