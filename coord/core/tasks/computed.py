"""The options whose values can come from data: a task's arguments, or a workflow's run."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from coord.core.scheduling.affinity import DEFAULT_WAIT_MS
from coord.core.scheduling.needs import Needs
from coord.core.tasks.spec import TaskSpec

CONCURRENCY: Final = "concurrency_key"
FAIRNESS: Final = "fairness_key"
AFFINITY: Final = "affinity_key"
DELAY: Final = "delay_ms"
LABEL: Final = "labels."

Values = Mapping[str, Any]
"""Text for keys and labels, and milliseconds for delays, by the names of the options."""


def with_values(spec: TaskSpec, values: Values) -> TaskSpec:
    """Return a task with these options. An empty key also clears the options that depend on it."""
    needs = spec.needs or Needs()
    if CONCURRENCY in values:
        key = values[CONCURRENCY]
        needs = needs._replace(
            concurrency_key=key,
            concurrency_limit=(needs.concurrency_limit or 1) if key else 0,
            concurrency_strategy=needs.concurrency_strategy if key else 0,
            exclusive=needs.exclusive and bool(key),
        )
        if spec.debounce_ms and not key:
            spec = replace(spec, debounce_ms=0, debounce_max_wait_ms=0)
    if AFFINITY in values:
        key = values[AFFINITY]
        wait_ms = (needs.affinity_wait_ms or DEFAULT_WAIT_MS) if key else 0
        needs = needs._replace(affinity_key=key, affinity_wait_ms=wait_ms)
    needs = needs._replace(fairness_key=values.get(FAIRNESS, needs.fairness_key))
    labels = {
        name.removeprefix(LABEL): value
        for name, value in values.items()
        if name.startswith(LABEL) and value
    }
    return replace(
        spec,
        needs=needs if any(needs) else None,
        labels={**spec.labels, **labels},
        delay_ms=values.get(DELAY, spec.delay_ms),
    )
