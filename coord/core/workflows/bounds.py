"""Bounds of the commands about workflows."""

from __future__ import annotations

from typing import Final

from coord.core.base.bounds import (
    MAX_TOKEN,
    Check,
    check_bytes,
    check_duration,
    check_range,
    check_utf8_size,
    invalid,
    validate_name,
)
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.scheduling.versions import check_app_version
from coord.core.tasks.family import WORKFLOW_SIGNAL, Parent
from coord.core.workflows.checking import (
    check_attributes,
    check_definition,
    check_facts,
    check_items,
    check_signal,
)
from coord.core.workflows.commands import (
    ControlNode,
    ControlWorkflow,
    Decide,
    DeleteDefinition,
    ForkWorkflow,
    NodeControl,
    PutDefinition,
    RedriveWorkflow,
    SignalWorkflow,
    StartWorkflow,
    UpgradeWorkflow,
    WorkflowControl,
)

_CONTROLS: Final = frozenset(int(one) for one in WorkflowControl)
_CONTROL_NAMES: Final = ", ".join(one.name for one in WorkflowControl)
_NODE_CONTROLS: Final = frozenset(int(one) for one in NodeControl)
_NODE_CONTROL_NAMES: Final = ", ".join(one.name for one in NodeControl)


def _put(command: PutDefinition, level: int) -> Rejected | None:
    limit = LIMITS.max_definition_bytes
    return check_bytes("definition", command.source, limit) or check_definition(command.definition)


def _delete(command: DeleteDefinition, level: int) -> Rejected | None:
    return validate_name("digest", command.digest)


def _start(command: StartWorkflow, level: int) -> Rejected | None:
    return (
        validate_name("id", command.id, empty_allowed=True)
        or validate_name("definition", command.definition)
        or check_bytes("input", command.input, LIMITS.max_payload_bytes)
        or check_attributes("attributes", command.attributes)
        or check_duration("retention_ms", command.retention_ms)
        or check_app_version(command.version)
        or (None if command.parent is None else _parent(command.id, command.parent))
    )


def _parent(workflow_id: str, parent: Parent) -> Rejected | None:
    """The id of a called workflow is a part of the name of a signal."""
    most = LIMITS.max_name_bytes - (len(WORKFLOW_SIGNAL) if parent.called else 0)
    return (
        validate_name("task_id", parent.task_id)
        or check_range("fencing_token", parent.fencing_token, 0, MAX_TOKEN)
        or check_utf8_size("id", workflow_id, most)
    )


def _signal(command: SignalWorkflow, level: int) -> Rejected | None:
    signal = (command.name, command.value, command.signal_id)
    return validate_name("id", command.id) or check_signal("signal.", *signal)


def _decide(command: Decide, level: int) -> Rejected | None:
    return (
        _node_named(command)
        or check_bytes("answer", command.answer, LIMITS.max_payload_bytes)
        or validate_name("by", command.by, empty_allowed=True)
    )


def _node_named(command: Decide | ControlNode) -> Rejected | None:
    return validate_name("id", command.id) or validate_name("node", command.node)


def _control(command: ControlWorkflow, level: int) -> Rejected | None:
    if command.control not in _CONTROLS:
        return invalid("control", f"control must be one of {_CONTROL_NAMES}")
    return (
        validate_name("id", command.id)
        or check_utf8_size("reason", command.reason, LIMITS.max_error_bytes)
        or check_duration("grace_ms", command.grace_ms)
    )


def _control_node(command: ControlNode, level: int) -> Rejected | None:
    if command.control not in _NODE_CONTROLS:
        return invalid("control", f"control must be one of {_NODE_CONTROL_NAMES}")
    return (
        _node_named(command)
        or check_bytes("result", command.result, LIMITS.max_payload_bytes)
        or check_facts("facts", command.facts)
        or check_items("items", command.items)
        or check_utf8_size("reason", command.reason, LIMITS.max_error_bytes)
    )


def _upgrade(command: UpgradeWorkflow, level: int) -> Rejected | None:
    return (
        validate_name("id", command.id)
        or validate_name("definition", command.definition)
        or check_app_version(command.version)
    )


def _redrive(command: RedriveWorkflow, level: int) -> Rejected | None:
    limit = LIMITS.max_error_bytes
    return validate_name("id", command.id) or check_utf8_size("reason", command.reason, limit)


def _fork(command: ForkWorkflow, level: int) -> Rejected | None:
    return (
        validate_name("id", command.id)
        or validate_name("node", command.node)
        or validate_name("new_id", command.new_id, empty_allowed=True)
        or validate_name("definition", command.definition, empty_allowed=True)
        or check_app_version(command.version)
        or check_bytes("input", command.input or b"", LIMITS.max_payload_bytes)
    )


BOUNDS: Final[dict[type, Check]] = {
    PutDefinition: _put,
    DeleteDefinition: _delete,
    StartWorkflow: _start,
    SignalWorkflow: _signal,
    Decide: _decide,
    ControlWorkflow: _control,
    ControlNode: _control_node,
    UpgradeWorkflow: _upgrade,
    RedriveWorkflow: _redrive,
    ForkWorkflow: _fork,
}
