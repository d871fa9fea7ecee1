"""Values against JSON Schemas: what differs, and schemas that would take for ever."""

from __future__ import annotations

import gc
import json
import operator
import os
import signal
import sys
from typing import Any
from unittest import mock

import pytest
from referencing import Registry

from coord.workflow import sandbox
from coord.workflow.schemas import schema_problems
from coord.workflow.values import value_problems


def text_problems(schema: bytes) -> list[str]:
    return [str(one) for one in schema_problems({(): schema})]


def problems(schema: Any, value: Any, within_s: float = 5.0) -> list[str]:
    return value_problems(json.dumps(schema).encode(), json.dumps(value).encode(), within_s)


@pytest.mark.parametrize(
    ("schema", "value", "said"),
    [
        ({"type": "object", "required": ["a"]}, {}, "$: 'a' is a required property"),
        ({"properties": {"a": {"type": "integer"}}}, {"a": "x"}, "$.a: 'x' is not of type"),
        ({"pattern": "^a+$"}, "b", "does not match"),
        ({"uniqueItems": True}, [1, {"a": 1}, {"a": 1}], "has duplicate items"),
        ({"uniqueItems": True}, [1, 1.0], "has duplicate items"),
        ({"uniqueItems": True}, [{"a": [1]}, {"a": [1.0]}], "has duplicate items"),
        ({"multipleOf": 0.01}, 19.995, "is not a multiple of 0.01"),
        pytest.param({"multipleOf": 0.3}, 10**400, "is not a multiple of 0.3", id="huge"),
        ({"minimum": 0, "maximum": 1}, float("nan"), "NaN is not a number in JSON"),
        ({}, [float("-inf")], "-Infinity is not a number in JSON"),
        ({"$ref": "#/default", "default": {"pattern": "("}}, "a", "cannot be evaluated"),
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


@pytest.mark.slow  # each case ends the sandbox, which then has to start again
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
        ({"pattern": "^[a-z]{100000000}$"}, "a"),
        ({"pattern": "a" * 4_000}, "b" * 100_000),  # `regex` ignores its own timeout here
    ],
    ids=["pattern", "references", "draft", "count", "literal"],
)
def test_every_comparison_has_an_end(schema: Any, value: Any) -> None:
    (problem,) = problems(schema, value, within_s=0.1)
    assert "takes more than 0.1 s or 512 MiB: simplify the schema" in problem


def test_a_schema_that_refers_to_itself_without_end() -> None:
    assert problems({"$ref": "#"}, 1) == ["it or its schema is nested too deeply"]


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
    assert "cannot be resolved" in problem


def test_decimal_multiples_are_exact() -> None:
    assert problems({"items": {"multipleOf": 0.01}}, [19.99, 0.07, -4.35, 3, 1e308, "a"]) == []


def test_a_number_that_would_become_infinite_is_rejected() -> None:
    assert "too large" in value_problems(b'{"type": "number"}', b"1e999")[0]


@pytest.mark.parametrize("keyword", ["examples", "enum", "const", "default"])
def test_values_in_a_schema_are_not_taken_for_schemas(keyword: str) -> None:
    value = {"pattern": "(", "$ref": "other.json", "patternProperties": {}, "$schema": "a"}
    schema = {keyword: [value] if keyword in {"examples", "enum"} else value}
    assert text_problems(json.dumps(schema).encode()) == []
    assert problems(schema, value) == []
    (problem,) = text_problems(json.dumps({"properties": {keyword: {"pattern": "("}}}).encode())
    assert "not a valid regular expression" in problem


@pytest.mark.parametrize(
    ("pattern", "good", "bad"),
    [
        (r"^(?=.*\d)(?!.*x)\w+(?<!_)$", "a1", "a1_"),
        (r"^(\w+)-\1$", "ab-ab", "ab-ba"),
        (r"(?i)^\p{L}+$", "Café", "1"),
        (r"^[a-z]{20000}$", "a" * 20_000, "a"),
    ],
    ids=["look-around", "back-reference", "property", "count"],
)
def test_patterns_that_earlier_releases_accepted_still_work(
    pattern: str, good: str, bad: str
) -> None:
    assert text_problems(json.dumps({"pattern": pattern}).encode()) == []
    assert problems({"pattern": pattern}, good) == []
    assert problems({"pattern": pattern}, bad)


@pytest.mark.parametrize(
    "pattern",
    ["^[a-z]{10000000}$", "((a{500}){500}){500}", "(" * 40 + "a" + ")+" * 40, "(?x)a{9 999 999}"],
)
def test_a_client_never_compiles_a_large_pattern_itself(pattern: str) -> None:
    with (
        mock.patch.object(sandbox, "call", side_effect=sandbox.OverLimitError),
        mock.patch("regex.compile") as compile_here,
    ):
        (problem,) = text_problems(json.dumps({"pattern": pattern}).encode())
    assert "too large to compile" in problem
    compile_here.assert_not_called()


def test_a_client_checks_an_ordinary_schema_without_the_sandbox() -> None:
    with mock.patch.object(sandbox, "call") as call:
        assert text_problems(rb'{"pattern": "^\\d{4}-\\d{2}(-[a-z]+)?$"}') == []
    call.assert_not_called()


@pytest.mark.parametrize(
    ("schema", "said"),
    [
        (b'{"$schema": []}', "$schema must be"),
        (b'{"maximum": NaN}', "NaN is not a number"),
        (b'{"pattern": "(?V0)(?V1)"}', "not a valid regular expression"),
        (b'{"$ref": "https://example.com/a.json"}', "must be self-contained"),
        (b'{"not":' * 900 + b"{}" + b"}" * 900, "too deep"),
        (b'{"title": "%b"}' % (b"x" * 70_000), "at most 65536"),
    ],
    ids=["draft", "nan", "flags", "remote", "deep", "large"],
)
def test_a_bad_schema_is_one_problem(schema: bytes, said: str) -> None:
    gc.disable()  # at the recursion limit, a collection's callbacks would raise RecursionError
    try:
        (problem,) = text_problems(schema)
    finally:
        gc.enable()
    assert said in problem


@pytest.mark.slow
def test_a_node_refuses_a_huge_pattern_and_keeps_validating() -> None:
    (problem,) = schema_problems({("a",): b'{"pattern": "[a-z]{100000000}"}'}, on_node=True)
    assert (problem.path, "too large to compile" in problem.message) == (("a",), True)
    assert problems({"type": "null"}, None) == []


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux enforces the memory limit")
def test_the_sandbox_limits_memory() -> None:
    with pytest.raises(sandbox.OverLimitError):
        sandbox.call(operator.mul, "a", sandbox.MAX_MEMORY_BYTES, cpu_s=60)


def test_a_sandbox_that_has_exited_is_replaced() -> None:
    first = sandbox.call(os.getpid, cpu_s=1)
    os.kill(first, signal.SIGALRM)  # as when it has been idle
    os.waitid(os.P_PID, first, os.WEXITED | os.WNOWAIT)
    assert sandbox.call(os.getpid, cpu_s=1) not in {first, os.getpid()}


def test_without_a_sandbox_a_client_leaves_the_check_to_the_node() -> None:
    schemas: Any = {(): b'{"pattern": "b{20000}"}'}
    with mock.patch.object(sandbox, "call", side_effect=sandbox.SandboxError):
        assert schema_problems(schemas) == []
        with pytest.raises(sandbox.SandboxError):
            schema_problems(schemas, on_node=True)


def test_a_signal_from_outside_is_not_blamed_on_the_schema() -> None:
    with pytest.raises(sandbox.SandboxError, match="terminated by signal"):
        sandbox.call(signal.raise_signal, signal.SIGUSR1, cpu_s=1)


def test_a_hung_sandbox_is_killed() -> None:
    first = sandbox.call(os.getpid, cpu_s=1)
    with mock.patch.object(sandbox, "_HUNG_S", 0), pytest.raises(sandbox.SandboxError):
        sandbox.call(signal.raise_signal, signal.SIGSTOP, cpu_s=0.02)
    assert sandbox.call(os.getpid, cpu_s=1) != first


def test_an_executable_that_is_not_python(monkeypatch: pytest.MonkeyPatch) -> None:
    sandbox.stop()
    monkeypatch.setattr(sys, "executable", "false")  # under uWSGI, it is the server
    with pytest.raises(sandbox.SandboxError, match="false exited with status 1"):
        sandbox.call(os.getpid, cpu_s=1)
