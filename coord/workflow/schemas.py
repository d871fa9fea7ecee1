"""Checks the JSON Schemas of inputs and answers, with bounded time and memory."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from itertools import islice
from typing import Any, Final

import jsonschema
import regex
from jsonschema.validators import validator_for
from referencing import Registry, Resource
from referencing.exceptions import Unresolvable
from referencing.jsonschema import DRAFT202012

from coord.workflow import sandbox
from coord.workflow.problems import Path, Problem, shown
from coord.workflow.strict_json import reject_constant

DRAFT: Final = jsonschema.Draft202012Validator
MAX_SCHEMA_BYTES: Final = 65_536  # of all schemas in a definition
CPU_S_PER_BYTE: Final = 50e-6  # added to a time limit, because long patterns take long to compile

_PATTERNS_CPU_S: Final = 0.5
_STRUCTURE_CPU_S: Final = 10.0
_MAX_ERRORS: Final = 10
_REFERENCES: Final = ("$ref", "$dynamicRef")
_PATTERNS: Final = "patternProperties"
_HOLD_VALUES: Final = frozenset({"const", "default", "enum", "example", "examples"})
_HOLD_NAMES: Final = frozenset(
    {"$defs", "definitions", "dependencies", "dependentRequired", "dependentSchemas", "properties"}
)
# A client checks schemas below these sizes without starting the sandbox.
_SMALL_BYTES: Final = 8_192
_SMALL_PATTERNS: Final = 10_000
_COUNT: Final = re.compile(r"\{(\d+)")
_FLAGS: Final = re.compile(r"\(\?[-a-zA-Z]")

_Found = list[tuple[int, str, Path, bool]]
"""Problems as the sandbox returns them: the index of the schema, message, path and `of_key`."""


def schema_problems(schemas: Mapping[Path, bytes], *, on_node: bool = False) -> list[Problem]:
    """Return what is wrong with the schemas of one definition, which are given by their paths.

    A node always uses the sandbox, and raises SandboxError if it is unavailable. A client then
    leaves the check to the node."""
    if not schemas:
        return []
    paths, size = [*schemas], sum(map(len, schemas.values()))
    if size > MAX_SCHEMA_BYTES:
        text = (
            f"the JSON Schemas of this definition have {size} bytes; at most"
            f" {MAX_SCHEMA_BYTES} are allowed"
        )
        return [Problem(text, max(paths, key=lambda path: len(schemas[path])))]
    try:
        found = _check(tuple(one.decode("latin-1") for one in schemas.values()), on_node)
    except sandbox.SandboxError:
        if on_node:
            raise
        return []
    return [Problem(text, (*paths[at], *path), of_key=of_key) for at, text, path, of_key in found]


@lru_cache(maxsize=64)
def _check(texts: tuple[str, ...], on_node: bool) -> _Found:
    size = sum(map(len, texts))
    if not on_node and size <= _SMALL_BYTES and sum(map(_expansion, texts)) <= _SMALL_PATTERNS:
        return [*_pattern_problems(texts), *_structure_problems(texts)]
    cpu_s = _PATTERNS_CPU_S + size * CPU_S_PER_BYTE
    try:
        found: _Found = sandbox.call(_pattern_problems, texts, cpu_s=cpu_s)
    except sandbox.OverLimitError:
        text = (
            f"a pattern is too large to compile within {cpu_s:.1f} s and"
            f" {sandbox.MAX_MEMORY_BYTES >> 20} MiB; replace large or nested repetition counts"
            " with minLength and maxLength"
        )
        return [(texts.index(max(texts, key=_expansion)), text, (), False)]
    try:
        return [*found, *sandbox.call(_structure_problems, texts, cpu_s=_STRUCTURE_CPU_S)]
    except sandbox.OverLimitError:
        text = f"checking this schema takes more than {_STRUCTURE_CPU_S:g} s: simplify it"
        return [(texts.index(max(texts, key=len)), text, (), False)]


def _expansion(text: str) -> float:
    """Return an upper estimate of the compiled size of a schema's patterns. `regex` copies what is
    repeated: once more than the minimum count."""
    try:
        patterns = [pattern for _, pattern in _patterns(_parsed(text))]
    except ValueError, RecursionError:
        return 0  # nothing will be compiled
    size = 0.0
    for pattern in patterns:
        if _FLAGS.search(pattern):  # some change how counts are written, others add to the size
            return math.inf
        copies = [float(one) + 1 for one in _COUNT.findall(pattern)] + [2.0] * pattern.count("+")
        size += len(pattern) * (math.prod(copies) if "(" in pattern else max(copies, default=1))
    return size


def _parsed(text: str) -> Any:
    return json.loads(text.encode("latin-1"), parse_constant=reject_constant)


def _pattern_problems(texts: tuple[str, ...]) -> _Found:
    found: _Found = []
    for index, text in enumerate(texts):
        try:
            patterns = [*_patterns(_parsed(text))]
        except ValueError, RecursionError:
            continue  # `_structure_problems` reports it
        wrong = [
            (index, why, path, False) for path, one in patterns if (why := _wrong_pattern(one))
        ]
        found += wrong[:_MAX_ERRORS]
    return found


def _structure_problems(texts: tuple[str, ...]) -> _Found:
    found: _Found = []
    for index, text in enumerate(texts):
        try:
            problems = _problems_in(_parsed(text))
        except ValueError as error:
            problems = [Problem(f"it is not JSON: {error}")]
        except RecursionError:
            problems = [Problem("this schema is nested too deeply")]
        found += [(index, one.message, one.path, one.of_key) for one in problems]
    return found


def _problems_in(schema: Any) -> list[Problem]:
    if not isinstance(schema, dict | bool):
        return [Problem(f"a JSON Schema must be a mapping, true or false, not {shown(schema)}")]
    try:
        kind = validator_for(schema, DRAFT)
    except AttributeError, TypeError, ValueError:
        return [Problem("$schema must be the URL of a JSON Schema draft", ("$schema",))]
    errors = [*islice(kind(kind.META_SCHEMA).iter_errors(schema), _MAX_ERRORS)]
    found = [
        Problem(f"invalid JSON Schema: {error_text(one)}", (*one.absolute_path,))
        for one in sorted(errors, key=lambda one: one.json_path)
    ]
    return found or [*islice(_unsupported(schema), _MAX_ERRORS)] or _dangling(schema)


def subschemas(schema: Any, path: Path = ()) -> Iterator[tuple[Path, dict[str, Any]]]:
    """Yield a schema and every mapping in it that may be used as one. Unknown keywords count,
    because a reference can lead into them. Examples and other plain values do not."""
    if isinstance(schema, list):
        for number, one in enumerate(schema):
            yield from subschemas(one, (*path, number))
    elif isinstance(schema, dict):
        yield path, schema
        for keyword, value in schema.items():
            if keyword in _HOLD_NAMES and isinstance(value, dict):
                for name, one in value.items():
                    yield from subschemas(one, (*path, keyword, name))
            elif keyword not in _HOLD_VALUES and not keyword.startswith("x-"):
                yield from subschemas(value, (*path, keyword))


def _patterns(schema: Any) -> Iterator[tuple[Path, str]]:
    for path, part in subschemas(schema):
        if isinstance(pattern := part.get("pattern"), str):
            yield (*path, "pattern"), pattern


def _unsupported(schema: Any) -> Iterator[Problem]:
    """Yield references to other documents, which are never fetched, and `patternProperties`, whose
    patterns jsonschema evaluates without a time limit."""
    for path, part in subschemas(schema):
        for name in _REFERENCES:
            if isinstance(target := part.get(name), str) and not target.startswith("#"):
                text = f"a schema must be self-contained: copy {shown(target)} into $defs"
                yield Problem(text, (*path, name))
        if isinstance(part.get(_PATTERNS), dict):
            text = f"{_PATTERNS} is not supported: write propertyNames with a pattern"
            yield Problem(text, (*path, _PATTERNS), of_key=True)


def _dangling(schema: Any) -> list[Problem]:
    """Return references to parts that the schema does not have."""
    text = json.dumps(schema, default=str)
    if not any(f'"{name}"' in text for name in _REFERENCES):
        return []
    try:
        missing = [*islice(_missing_targets(schema), _MAX_ERRORS)]
    except AttributeError, TypeError, ValueError:  # what the library cannot walk through
        return [Problem("the references in this schema cannot be resolved: simplify it")]
    return [Problem(f"this schema has no {shown(one)}: add it to $defs") for one in missing]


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
    except Unresolvable, TypeError, ValueError:  # the last two for a way through a text or number
        return False


def _wrong_pattern(pattern: str) -> str:
    try:
        regex.compile(pattern, cache_pattern=False)
    except MemoryError:
        raise
    except Exception as error:  # besides regex.error: ValueError, KeyError, RecursionError
        return f"{shown(pattern)} is not a valid regular expression: {str(error)[:200]}"
    return ""


def error_text(error: Any) -> str:
    """Return what jsonschema says, cut to a readable length. The reason is often at the end."""
    message = str(error.message)
    return message if len(message) <= 300 else f"{message[:180]}...{message[-117:]}"
