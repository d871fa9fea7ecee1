"""The leader's check that a request has no pointer where no blob would be attached to it. A reader
would get the pointer instead of the value, or misread the bytes around it.

The state machine checks the items of a completion, because they belong to different tasks."""

from __future__ import annotations

from coord.common.pointers import MARK, STRAY_MARK, is_pointer
from coord.core.base.bounds import invalid
from coord.core.base.refusal import Rejected
from coord.core.batch import Command
from coord.core.waits.commands import SignalTask
from coord.core.workflows.operations.start import StartWorkflow
from coord.node.codec.row import Kind
from coord.node.codec.workflows.commands import WorkflowKind


def check_pointers(kind: Kind, command: Command) -> Rejected | None:
    """Return the refusal of a request whose bytes contain MARK, or None."""
    if isinstance(command, SignalTask):
        return invalid("value", f"value {STRAY_MARK}") if is_pointer(command.value) else None
    if isinstance(command, StartWorkflow):
        is_stray = MARK in command.input and not is_pointer(command.input)
        return invalid("input", f"input {STRAY_MARK}") if is_stray else None
    return invalid("", f"a value {STRAY_MARK}") if isinstance(kind, WorkflowKind) else None
