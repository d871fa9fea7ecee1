"""What a task is to do: the message and the core's form."""

from __future__ import annotations

from typing import Any, Final

from coord.common.task_options.table import OPTIONS
from coord.core.base.limits import LIMITS
from coord.core.tasks.family import Parent
from coord.core.tasks.mail import Receipt
from coord.core.tasks.spec import TaskSpec
from coord.node.codec.scheduling import needs_in
from coord.pb import task_pb2
from coord.pb.workflow_pb2 import StartWorkflowRequest

_NAMES: Final = {field: field.name for field in task_pb2.TaskSpec.DESCRIPTOR.fields}
ZERO_IS_SET: Final = frozenset(one.name for one in OPTIONS if one.zero_is_set)


def spec_in(m: task_pb2.TaskSpec) -> TaskSpec:
    """Return what a task is to do. Only the fields that are set are read: most tasks have few. Both
    forms have the same names and defaults."""
    spec = TaskSpec("", b"")
    for field, value in m.ListFields():
        name = _NAMES[field]
        if name == "labels":
            spec.labels = {key: value[key] for key in value}  # far faster than dict(value)
        elif name == "needs":
            spec.needs = needs_in(value)
        elif name in ZERO_IS_SET:
            setattr(spec, name, value or 1)
        else:
            setattr(spec, name, value)
    return spec


def receipt_in(m: Any) -> Receipt | None:
    """Return the receipt of a request, if it has one."""
    return Receipt(m.receipt.topic, m.receipt.message_id) if m.HasField("receipt") else None


def parent_in(m: task_pb2.SubmitRequest | StartWorkflowRequest) -> Parent | None:
    """Return the parent that a request names, if any."""
    if not m.HasField("parent"):
        return None
    one = m.parent
    flags = one.called, one.hedged, one.cleanup, one.awaited
    blocks = tuple(one.lock_blocks[: LIMITS.max_task_locks])
    return Parent(one.task_id, one.fencing_token, *flags, blocks, one.token_step)
