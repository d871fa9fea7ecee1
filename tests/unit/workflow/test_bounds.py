"""What people are told to keep to is what nodes hold them to."""

from __future__ import annotations

from typing import Any

import pytest

from coord.client.task_spec import TaskOptions
from coord.core.base.limits import LIMITS
from coord.core.workflows.definitions import validation
from coord.core.workflows.definitions.validation import check_definition
from coord.node.codec.workflows.definitions import definition_in
from coord.workflow import checks, conditions, forms
from coord.workflow.compiling import compiled

OF_OTHERS = {
    "idempotency_key",
    "not_before_unix_ms",
    "retention_ms",
    "debounce_ms",
    "debounce_max_wait_ms",
}
LARGEST: dict[str, Any] = {
    "priority": 2**31 - 1,
    "max_attempts": 1_000,
    "backoff_multiplier_permille": 100_000,
    "retry_jitter_permille": 1_000,
    "max_lost_leases": 1_000,
    "weight": 10**9,
    "size": 10**9,
    "labels": {f"{n}": "v" for n in range(32)},
    "requires": [f"l{n}" for n in range(16)],
    "resources": {f"{n}": 2**53 - 1 for n in range(32)},
    "limits": {f"{n}": 2**53 - 1 for n in range(8)},
    "concurrency_limit": 10**9,
    "on_exhausted": "ask",
    "payload_form": "named",
    "concurrency_strategy": "replace",
}


def test_the_numbers_are_those_of_the_core() -> None:
    assert LIMITS.max_name_bytes == forms.MAX_NAME_BYTES
    assert LIMITS.max_duration_ms == forms.MAX_DURATION_MS
    assert LIMITS.max_workflow_nodes == forms.MAX_NODES
    assert LIMITS.max_map_items == forms.MAX_ITEMS
    assert LIMITS.max_term_values == forms.MAX_REQUIRED_VALUES
    assert LIMITS.max_error_bytes == forms.MAX_TEXT_BYTES
    assert validation._MAX_ARGUMENTS == forms.MAX_ARGUMENTS
    assert LIMITS.max_workflow_edges == checks.MAX_EDGES
    assert LIMITS.max_conditions == conditions.MAX_COMPARISONS
    assert LIMITS.max_fact_bytes == conditions.MAX_FACT_BYTES
    assert LIMITS.max_definition_bytes == checks.MAX_BYTES
    assert LIMITS.max_condition_depth == conditions.MAX_CONDITION_DEPTH


def test_a_node_has_the_options_of_other_tasks() -> None:
    assert forms.TaskForm.model_fields.keys() == {"queue", *TaskOptions.__annotations__} - OF_OTHERS


@pytest.mark.parametrize("option", forms.TaskForm.model_fields)
def test_nodes_take_the_largest_values(option: str) -> None:
    value = LARGEST.get(option, LIMITS.max_duration_ms if option.endswith("_ms") else "x" * 256)
    keys = {"concurrency_key": "k", "affinity_key": "k"}
    definition = compiled({"name": "w", "nodes": {"a": {"queue": "q", **keys, option: value}}})
    assert check_definition(definition_in(definition)) is None
