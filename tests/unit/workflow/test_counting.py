"""The count that rejects files with too many values or nodes without parsing them."""

from __future__ import annotations

import json
from unittest import mock

import pytest

from coord.workflow import files
from coord.workflow.problems import DefinitionError
from coord.workflow.syntax import counting
from coord.workflow.syntax.document import built
from coord.workflow.syntax.yaml_text import yaml_events

NODES = [f"n{number}" for number in range(1_001)]
NODE = {"queue": "a-long-enough-name-of-a-queue"}


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("x: [" + "1," * 20_000 + "]", "values"),
        ("---\n# a comment\nx:\n" + "- a: 'b'\n" * 10_000, "values"),
        ("? y\n: !!str a\nx: [" + "1," * 20_000 + "]", "values"),
        (json.dumps({"x": [[]] * 20_000}), "values"),
        ("name: w\nnodes:\n" + "".join(f"  {name}: {NODE}\n" for name in NODES), "limit of 1000"),
        (json.dumps({"nodes": dict.fromkeys(NODES, NODE)}, indent=1), "limit of 1000"),
    ],
    ids=["flow", "block", "tag", "json", "nodes", "json-nodes"],
)
def test_too_much_is_rejected_without_parsing(text: str, said: str) -> None:
    with (
        mock.patch.object(counting, "MAX_VALUES", 5_000),
        mock.patch.object(files, "built") as parse,
        pytest.raises(DefinitionError, match=said),
    ):
        files.read_text(text)
    parse.assert_not_called()


@pytest.mark.parametrize(
    "value",
    [
        "|\n      - a\n\n      b: [1, 2, 3]\n      - c",
        ">-\n      - a\n      - b\n      - c",
        "plain [1, 2, 3]\n      - continued\n      - again",
        '"a, \\" [1, 2]\n  b: c\n  d: e"',
        "'it''s\n      - a\n      - b'",
        "[&x 'a, b, c', *x, it's, \"]\", a#b, http://x] # [1, 2, 3]",
        "[a, # b, c, d\n      {e: f, g}]",
        "\n    - - |\n        - a\n        - b\n    - k: |\n        - a\n      l: m",
        "\n      text on its own line\n      - a\n      - b",
        "!!str |\n      - a\n      - b\n      - c",
    ],
)
def test_the_counts_are_those_of_the_parser(value: str, monkeypatch: pytest.MonkeyPatch) -> None:
    text = f"name: w\nnodes:\n  a:\n    args: {value}\n  b: {{args: {{nodes: {{c: 1}}}}}}\n"
    monkeypatch.setattr(counting, "_MIN_CHARS", 0)
    monkeypatch.setattr(counting, "MAX_NODES", 2)
    monkeypatch.setattr(counting, "MAX_VALUES", built(yaml_events(text)).values)
    counting.check_counts(text)
    for limit in ("MAX_NODES", "MAX_VALUES"):
        with (
            mock.patch.object(counting, limit, getattr(counting, limit) - 1),
            pytest.raises(DefinitionError),
        ):
            counting.check_counts(text)


@pytest.mark.parametrize("start", ["a: b: c", "a: !%C0%80 b", 'a: "\\UFFFFFFFF"', "a: 1\n---"])
def test_other_mistakes_are_left_to_the_parser(start: str) -> None:
    with (
        mock.patch.object(counting, "MAX_VALUES", 5_000),
        pytest.raises(DefinitionError, match=r"invalid YAML|only one definition"),
    ):
        files.read_text(f"{start}\nx: [{'1,' * 20_000}]")
