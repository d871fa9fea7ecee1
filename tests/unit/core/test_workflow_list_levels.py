"""Requests with lists of maps or with floats are refused below their feature level."""

from __future__ import annotations

from typing import Any

import pytest

from coord.core.domains import REGISTRY
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks
from tests.support.core_workflows import WORKFLOWS, commit_of


def complete(**words: str) -> CompleteTasks:
    return CompleteTasks([CompleteItem("t1", 1, b"", None, commit_of(words))])


@pytest.mark.parametrize(
    ("command", "field"),
    [
        (WORKFLOWS["define"]({"name": "w", "nodes": "m/map=."}), "definition"),
        (WORKFLOWS["define"]({"name": "w", "nodes": "a;b/<a/when=a.n>0.5"}), "definition"),
        (WORKFLOWS["complete-node"]({"id": "w", "node": "a", "facts": "n:0.5"}), "facts"),
        (complete(commit="n:0.5"), "commit"),
        (complete(children="m/map=."), "commit"),
    ],
)
def test_the_new_forms_need_level_8(command: Any, field: str) -> None:
    assert REGISTRY.newer_field(command, 8) is None
    assert REGISTRY.newer_field(command, 7) == (field, 8)


def test_a_commit_that_leaves_the_items_to_its_result_works_at_level_7() -> None:
    command = complete(commit="n:1")
    assert command.items[0].commit is not None
    command.items[0].commit.items_in_result = True
    assert REGISTRY.newer_field(command, 7) is None
