"""Values against JSON Schemas: what differs, and schemas that would take for ever."""

from __future__ import annotations

import json
from typing import Any
from unittest import mock

import pytest
from referencing import Registry

from coord.workflow.schemas import text_problems
from coord.workflow.values import value_problems


def problems(schema: Any, value: Any, within_s: float = 5.0) -> list[str]:
    return value_problems(json.dumps(schema).encode(), json.dumps(value).encode(), within_s)


@pytest.mark.parametrize(
    ("schema", "value", "said"),
    [
        ({"type": "object", "required": ["a"]}, {}, "$: 'a' is a required property"),
        ({"properties": {"a": {"type": "integer"}}}, {"a": "x"}, "$.a: 'x' is not of type"),
        ({"pattern": "^a+$"}, "b", "does not match"),
        ({"uniqueItems": True}, [1, {"a": 1}, {"a": 1}], "has an item twice"),
        ({"uniqueItems": True}, [1, 1.0], "has an item twice"),
        ({"$schema": "http://json-schema.org/draft-07/schema#", "maximum": 3}, 4, "greater than"),
        ({"$defs": {"n": {"type": "null"}}, "$ref": "#/$defs/n"}, 4, "is not of type 'null'"),
    ],
)
def test_what_differs_is_told(schema: Any, value: Any, said: str) -> None:
    (problem,) = problems(schema, value)
    assert said in problem


def test_what_matches_has_no_problems() -> None:
    assert problems({"type": "array", "uniqueItems": True}, [1, "1", True, [1], {}]) == []
    assert problems({"pattern": "^a+$"}, "aaa") == []
    assert value_problems(b"", b"anything") == []
    assert value_problems(b'{"type": "null"}', b"") == []


def test_a_value_that_is_not_json() -> None:
    assert "it is not JSON" in value_problems(b"{}", b"{")[0]


DOUBLING = {f"d{n}": {"allOf": [{"$ref": f"#/$defs/d{n + 1}"}] * 2} for n in range(40)}


@pytest.mark.parametrize(
    ("schema", "value"),
    [
        ({"pattern": "^(a|aa)+$"}, "a" * 60 + "b"),
        ({"$defs": {**DOUBLING, "d40": {}}, "$ref": "#/$defs/d0"}, 1),
        # A draft inside of a schema brings no keywords that go on without end.
        (
            {
                "$schema": "https://json-schema.org/draft/2020-12/schema",
                "properties": {
                    "a": {
                        "$schema": "https://json-schema.org/draft/2020-12/schema",
                        "pattern": "^(a|aa)+$",
                    }
                },
            },
            {"a": "a" * 60 + "b"},
        ),
    ],
    ids=["pattern", "references", "draft"],
)
def test_every_comparison_has_an_end(schema: Any, value: Any) -> None:
    (problem,) = problems(schema, value, within_s=0.1)
    assert "takes more than 0.1 s: simplify the schema" in problem


def test_a_schema_that_refers_to_itself_without_end() -> None:
    assert problems({"$ref": "#"}, 1) == ["it, or its schema, is too deep"]


def test_names_are_not_compared_with_patterns() -> None:
    (problem,) = text_problems(b'{"patternProperties": {"^(a+)+$": {}}}')
    assert "write propertyNames" in problem
    assert text_problems(b'{"properties": {"patternProperties": {"type": "null"}}}') == []


@pytest.mark.parametrize(
    "schema",
    [
        {"$ref": "#/nope"},
        {"$ref": "#nope"},
        {"type": "array", "items": {"$ref": "#/$defs/missing"}},
        {"minimum": 1, "$ref": "#/minimum"},
        {"minimum": 1, "$ref": "#/minimum/deeper"},
        {"allOf": [True], "$ref": "#/allOf/first"},
    ],
)
def test_a_reference_to_nothing_is_refused(schema: Any) -> None:
    (problem,) = text_problems(json.dumps(schema).encode())
    assert 'this schema has no "#' in problem


def test_references_to_parts_and_anchors_are_accepted() -> None:
    parts = {"a": {"$anchor": "a"}, "b": {"items": {"$ref": "#"}}}
    schema = {"$defs": parts, "allOf": [{"$ref": "#a"}, {"$ref": "#/$defs/b"}]}
    assert text_problems(json.dumps(schema).encode()) == []


def test_a_stored_schema_with_a_reference_to_nothing_is_no_internal_error() -> None:
    (problem,) = problems({"$ref": "#/nope"}, 1)
    assert "correct the definition" in problem


def test_a_schema_is_searched_for_anchors_once_however_many_references_it_has() -> None:
    schema = {"$defs": {"a": {"$anchor": "a"}}, "allOf": [{"$ref": "#a"}] * 50}
    with mock.patch.object(Registry, "crawl", autospec=True, side_effect=Registry.crawl) as crawl:
        assert text_problems(json.dumps(schema).encode()) == []
    assert 0 < crawl.call_count < 5


@pytest.mark.parametrize(
    "schema",
    [
        {
            "$schema": "http://json-schema.org/draft-07/schema",
            "dependencies": {"a": {}, "b": ["a"]},
        },
        {"$id": "http://[", "properties": {"a": {"$id": "x"}}},
    ],
)
def test_a_schema_that_is_hard_to_walk_through_raises_nothing(schema: Any) -> None:
    assert text_problems(json.dumps(schema).encode()) == []
    (problem,) = text_problems(json.dumps({**schema, "not": {"$ref": "#"}}).encode())
    assert "cannot be followed" in problem
