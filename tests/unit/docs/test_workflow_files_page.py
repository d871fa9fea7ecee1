"""docs/reference/workflow-files.md: its examples are correct, and it names every field."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from coord.workflow.conditions import COMPARISONS
from coord.workflow.files import read_text
from coord.workflow.forms import (
    ApproveForm,
    DefinitionForm,
    EdgeForm,
    Form,
    GraphForm,
    GuardsForm,
    LoopForm,
    MapForm,
    WaitForm,
    WorkflowForm,
)

PAGE = (Path(__file__).parents[3] / "docs" / "reference" / "workflow-files.md").read_text("utf-8")
FORMS = [
    ApproveForm,
    DefinitionForm,
    GraphForm,
    GuardsForm,
    LoopForm,
    MapForm,
    WaitForm,
    WorkflowForm,
]


def test_the_examples_are_correct() -> None:
    texts = re.findall(r"```yaml\n(.*?)```", PAGE, re.DOTALL)
    assert [len(read_text(text).definition.nodes) for text in texts] == [6, 2, 3]


@pytest.mark.parametrize("form", FORMS, ids=lambda form: str(form.__name__))
def test_every_field_is_named(form: type[Form]) -> None:
    missing = [name for name in form.model_fields if f"`{name}`" not in PAGE]
    assert missing == []


def test_every_comparison_and_edge_is_named() -> None:
    ends = EdgeForm.model_fields["on"].annotation.__args__  # type: ignore[union-attr]
    assert [name for name in (*COMPARISONS, *ends) if f"`{name}`" not in PAGE] == []


@pytest.mark.parametrize("part", re.findall(r"`(\{(?:fact: [\w.]+,|any:) .*?\})`", PAGE))
def test_conditions_can_be_read(part: str) -> None:
    text = f"name: x\nnodes:\n  a: {{queue: q}}\n  b: {{queue: q, after: a, when: {part}}}"
    text = text.replace("plan.", "a.")
    assert read_text(text).definition.nodes[1].HasField("when")
