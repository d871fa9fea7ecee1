"""What a task's next worker would receive, for a reader who replays the task offline.

A reader gets only what other reads show. The baggage, and the payload that a completed task keeps
for forks, go only to a caller who could have claimed the task."""

from __future__ import annotations

from typing import Final

from coord.core.auth.authorize import authorize
from coord.core.auth.state import auth_tables
from coord.core.base.access import Need, Thing, Verb, only
from coord.core.base.values import Read
from coord.core.state import State
from coord.core.tasks.records import UNKNOWN_ATTEMPT, Task
from coord.core.tasks.retention import has_payload
from coord.core.tasks.states import TaskState
from coord.core.workflows.data.inputs import as_first_handed_out
from coord.core.workflows.state.records import is_handler
from coord.core.workflows.state.tables import flow_tables
from coord.node.codec.lookup import StateLookup
from coord.node.codec.tasks.commands import ClaimResponse
from coord.node.codec.tasks.journal_entries import MAX_HANDOVERS_BYTES, handover_message
from coord.node.codec.workflows.inputs import lost_input_error
from coord.node.rpc.call import Call
from coord.pb import task_pb2 as pb

# A field that is added to claims stays hidden until it is listed here.
_READABLE: Final = frozenset(
    {
        *(
            "task_id",
            "queue",
            "type",
            "payload",
            "payload_form",
            "checkpoint",
            "labels",
            "priority",
        ),
        *("attempt", "max_attempts", "lost_leases", "gang", "handover", "workflow", "has_pointers"),
        *("feature_level", "cluster_time_ms", "claimed_unix_ms", "submitted_unix_ms"),
        "is_spared",
    }
)


def show_claim(state: State, call: Call, shown: pb.TaskInfo, read: Read) -> None:
    """Set `claim` or `no_claim`. A running or finished task is shown in its last attempt."""
    task, node = state.tasks[shown.create_revision], None
    if task.flow is None:
        has_input = has_payload(state.task_tables, task)
    elif _may_read_workflow(state, call, task):
        node = as_first_handed_out(flow_tables(state), task)
        has_input = (node is not None or is_handler(task)) and not lost_input_error(state, task)
    else:
        shown.no_claim = "its input comes from a workflow that you may not read"
        return
    if not has_input:
        shown.no_claim = "the cluster no longer has its input"
        return
    attempt = max(1, task.attempt + (task.state in (TaskState.READY, TaskState.SCHEDULED)))
    response = ClaimResponse(StateLookup(state, namespace=call.namespace, read=read))
    response.add((task.task_id, 0, attempt, 0), task, node)
    shown.claim.CopyFrom(response.message.tasks[0])
    _withhold(shown, is_worker=_may(state, call, Verb.WORK, Thing.QUEUE, task.queue[1]))
    shown.claim.is_bound = task.is_bound or (task.pin is not None and not task.pin.target)
    if task.last_attempt is None and task.journal_size:
        left = handover_message(state, task, UNKNOWN_ATTEMPT, MAX_HANDOVERS_BYTES, read)
        shown.claim.handover.CopyFrom(left)
    elif task.lease is not None and task.last_attempt is not None:
        shown.claim.handover.reason = ""  # the next worker learns how the present lease has ended


def _withhold(shown: pb.TaskInfo, *, is_worker: bool) -> None:
    claim = shown.claim
    if not is_worker and claim.baggage:
        shown.withheld.append("baggage")
    if not is_worker and shown.payload_dropped and not claim.HasField("workflow"):
        shown.withheld.append("payload")
    for field, _ in claim.ListFields():
        if field.name in shown.withheld or not (field.name in _READABLE or field.name == "baggage"):
            claim.ClearField(field.name)
    if claim.HasField("workflow"):
        claim.workflow.ClearField("limits_around")


def _may_read_workflow(state: State, call: Call, task: Task) -> bool:
    """A claim has whole upstream results, of which the queue's readers see only the used fields."""
    assert task.flow is not None
    tables = flow_tables(state)
    workflow = tables.workflows.get(task.flow.workflow)
    if workflow is None:
        return not auth_tables(state).guarded
    return _may(state, call, Verb.READ, Thing.WORKFLOW, tables.stored(workflow).definition.name)


def _may(state: State, call: Call, verb: Verb, thing: Thing, name: str) -> bool:
    if not auth_tables(state).guarded:
        return True
    needs = (Need(verb, thing, lambda *_: (only(name),)),)
    return authorize(state, call.principal, call.namespace, needs, call) is None
