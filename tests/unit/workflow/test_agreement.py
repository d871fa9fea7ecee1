"""A node accepts every definition that passes the client's checks, whichever field is unusual."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from coord.core.workflows.definitions.validation import check_definition
from coord.node.codec.workflows.definitions import definition_in
from coord.workflow.files import read_text
from coord.workflow.problems import DefinitionError

pytestmark = pytest.mark.filterwarnings("ignore::coord.workflow.problems.DefinitionWarning")

TASK = {"queue": "q"}
AFTER = {**TASK, "after": ["a"]}
NODES: dict[str, dict[str, Any]] = {
    "options": {
        **TASK,
        "type": "t",
        "labels": {"k": "v"},
        "requires": ["gpu=a100", "ssd", "os in (a, b)"],
        "resources": {"r": 1},
        "limits": {"l": 1},
        "concurrency_key": "k",
        "concurrency_limit": 2,
        "affinity_key": "k",
        "args": {"x": "y"},
    },
    "conditions": {
        **AFTER,
        "when": {"any": [{"fact": "a.ok", "equals": "x"}, {"fact": "a.n", "present": True}]},
        "loop": {"until": {"not": {"fact": "b.n", "at_least": 8}}, "max_iterations": 5},
    },
    "arguments": {
        **AFTER,
        "input": {
            "one": {"node": "a", "field": "f"},
            "two": [{"fact": "a.n"}, {"input": "i"}, {"value": "v"}],
        },
    },
    "unnamed arguments": {**AFTER, "input": ["a", {"value": 1}]},
    "computed": {
        **AFTER,
        "concurrency_key": {"input": "i"},
        "delay_ms": {"fact": "a.n"},
        "labels": {"k": {"node": "a", "field": "f"}},
        "compensate": {**TASK, "labels": {"k": {"input": "i"}}},
    },
    "map": {
        **AFTER,
        "map": {"over": ["a", {"node": "a", "field": "f"}, {"input": "i"}], "window": 2},
        "input": {"item": {"item": 1}},
        "fairness_key": {"item": "f", "list": 1},
    },
    "literal map": {**TASK, "map": {"over": {"value": ["v"]}, "batch": 2}},
    "approval": {
        "approve": {"roles": ["r"], "question": "?", "answer_schema": {"title": "t"}, "quorum": 1}
    },
    "wait": {"wait": {"signals": ["s"], "timeout_ms": 5}},
    "sleep": {"sleep_ms": {"input": "i"}},
    "child": {"workflow": {"digest": "0" * 64, "limits": {"l": 1}}},
}
DEFINITIONS = {name: {"name": "w", "nodes": {"a": TASK, "b": one}} for name, one in NODES.items()}
DEFINITIONS["whole"] = {
    "name": "w",
    "concurrency_key": "k",
    "fairness_key": {"input": "i"},
    "guards": {"max_tasks": 5},
    "on_exit": TASK,
    "nodes": {"a": TASK},
}
ENDINGS = ("\x7f", "\0", "/", "\ud800", "x" * 247, "x" * 255, "é" * 130, '"' * 255, "x" * 20_000)


def texts_like(text: str) -> list[str]:
    many = text.replace("(a", "(" + "".join(f"v{number}, " for number in range(64)) + "a")
    return ["", many, *[text + ending for ending in ENDINGS]]


def variants(value: Any) -> Iterator[Any]:
    """Yield the value with one of its keys, texts, numbers or sizes changed."""
    if isinstance(value, str):
        yield from texts_like(value)
    elif isinstance(value, int):
        yield from (-1, 0, 9, 1_001, 2**31, 2**63)
    elif isinstance(value, list):
        yield from ([], value * 33, value * 65)
        for place, item in enumerate(value):
            yield from ([*value[:place], one, *value[place + 1 :]] for one in variants(item))
    else:
        for key, item in value.items():
            rest = {name: value[name] for name in value if name != key}
            yield rest
            yield value | {f"{key}{number}": item for number in range(65)}
            yield from (rest | {name: item} for name in texts_like(key))
            yield from (rest | {key: one} for one in variants(item))


def refusal_of(data: Any) -> str | None:
    """Return why a node refuses a definition. Raises DefinitionError if the client does."""
    refused = check_definition(definition_in(read_text(json.dumps(data)).definition))
    return None if refused is None else refused.message[:100]


@pytest.mark.slow
@pytest.mark.parametrize("name", DEFINITIONS)
def test_the_client_finds_every_mistake_that_a_node_would(name: str) -> None:
    assert refusal_of(DEFINITIONS[name]) is None
    missed = set()
    for data in variants(DEFINITIONS[name]):
        try:
            missed.add(refusal_of(data))
        except DefinitionError:
            continue
    assert missed <= {None}, sorted(missed - {None})
