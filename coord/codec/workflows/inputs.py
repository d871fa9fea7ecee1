"""The input of a workflow in a workflow, put together from its parts.

The state machine only keeps these, and never writes JSON. So it is done here, whenever a worker is
handed a task that needs the input."""

from __future__ import annotations

from coord.core.workflows.records import Part, Parts
from coord.workflow.arguments import field_of, grouped, joined, json_list


def composed(parts: Parts) -> bytes:
    """Return parts as one JSON text."""
    found = grouped([(part.name, part.in_list, _value(part)) for part in parts])
    return joined(
        [(name, one if isinstance(one, bytes) else json_list(one)) for name, one in found]
    )


def _value(part: Part) -> bytes:
    data = part.value if isinstance(part.value, bytes) else composed(part.value)
    return (field_of(data, part.field) if part.field else data) or b"null"
