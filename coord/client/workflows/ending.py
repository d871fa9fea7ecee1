"""How workflows have ended, as errors."""

from __future__ import annotations

from coord.client.transport.errors import DeadlineError, WorkflowFailedError
from coord.client.workflow_types import Workflow, WorkflowState


def check_completed(workflow: Workflow) -> None:
    """Raise an error unless a workflow is completed."""
    name, state = workflow.workflow_id, workflow.state
    if state is WorkflowState.COMPLETED:
        return
    if state.finished:
        message = f"workflow {name} did not complete: {workflow.error or f'it is {state}'}"
        raise WorkflowFailedError(
            message, workflow_id=name, state=state.name, last_error=workflow.error
        )
    message = f"timed out waiting for workflow {name} to finish ({state})"
    raise DeadlineError(message, "DEADLINE_EXCEEDED", retryable=True)


def check_handlers_finished(workflow: Workflow) -> None:
    """Raise DeadlineError unless a workflow has ended and its handlers have finished."""
    pending = [one.name for one in workflow.handlers if one.state.may_run]
    if not workflow.finished:
        check_completed(workflow)
    elif pending:
        message = f"handler {pending[0]} of workflow {workflow.workflow_id} did not finish in time"
        raise DeadlineError(message, "DEADLINE_EXCEEDED", retryable=True)


def check_has_result(workflow: Workflow) -> None:
    """Raise an error unless a workflow is completed, and its output has succeeded."""
    check_completed(workflow)
    if workflow.no_result:
        raise WorkflowFailedError(
            f"workflow {workflow.workflow_id} completed without a result: {workflow.no_result}",
            workflow_id=workflow.workflow_id,
            state=workflow.state.name,
            last_error=workflow.no_result,
        )
