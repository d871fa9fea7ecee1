"""The conversion of tasks and queues to their messages."""

from __future__ import annotations

from operator import attrgetter
from typing import Any, Final

from coord.core.base.limits import LIMITS
from coord.core.explain.queues import QueueInfo
from coord.core.explain.relatives import Relatives
from coord.core.tasks.queries import TaskInfo
from coord.core.tasks.records import serial_of
from coord.core.tasks.spec import TaskSpec
from coord.node.codec.scheduling import needs_message
from coord.node.codec.tasks.commands import show_gang
from coord.node.codec.tasks.specs import ZERO_IS_SET
from coord.node.codec.workflows.inputs import show_place
from coord.node.rpc.value_reads import ValueReader
from coord.pb import task_pb2 as pb

# The fields of a task have the same names in the core as in the messages.
_SHOWN: Final = tuple(one.name for one in pb.TaskSpec.DESCRIPTOR.fields if one.name != "payload")
_shown_of: Final = attrgetter(*_SHOWN)

# The maximum size of a task in a response: payload, checkpoint and result, and all its texts.
MAX_TASK_BYTES: Final = 3 * LIMITS.max_payload_bytes + 512 * 1024


def task_info(info: TaskInfo, reader: ValueReader, *, omit_payload: bool) -> pb.TaskInfo:
    """Return a task as a message, with `omit_payload` without its payload and checkpoint."""
    state: Any = int(info.state)
    reader.task_id, read = info.task_id, reader.read
    shown = pb.TaskInfo(
        task_id=info.task_id,
        spec=_spec(info.spec, b"" if omit_payload else read(info.spec.payload)),
        state=state,
        attempt=info.attempt,
        create_revision=info.create_revision,
        mod_revision=info.mod_revision,
        fencing_token=info.fencing_token,
        session_id=info.session_id,
        worker=info.worker,
        lease_remaining_ms=info.lease_remaining_ms,
        checkpoint=b"" if omit_payload else read(info.checkpoint),
        progress_permille=info.progress_permille,
        result=read(info.result),
        last_error=info.last_error,
        ready_in_ms=info.ready_in_ms,
        submitted_unix_ms=info.submitted_unix_ms,
        finished_unix_ms=info.finished_unix_ms,
        lost_leases=info.lost_leases,
        payload_dropped=info.payload_dropped,
        overloads=info.overloads,
        waits_for=info.waits_for,
        trace_id=info.trace_id,
        cached_from=info.cached_from,
        not_cached=info.not_cached,
        stop_error=info.stop_error,
        paused_by=info.paused_by,
        merged_into=info.merged_into,
        parked=info.parked,
        return_cause=info.return_cause,
        error_cause=info.error_cause,
        release=info.release,
    )
    show_gang(serial_of(info.task_id), info.spec.needs, shown)
    if info.place is not None:
        show_place(info.place, shown.workflow)
    return shown


def task_result(info: TaskInfo, reader: ValueReader) -> pb.TaskInfo:
    """Return only a task's state and result, and the successor that has replaced it."""
    state: Any = int(info.state)
    reader.task_id = info.task_id
    result = reader.read(info.result)
    return pb.TaskInfo(
        task_id=info.task_id, state=state, result=result, merged_into=info.merged_into
    )


def show_relatives(found: Relatives, shown: pb.TaskInfo | pb.ExplainTaskResponse) -> None:
    """Add the parent and the children of a task to a message, if it has any."""
    if found.parent_task_id or found.child_count:
        shown.relatives.parent_task_id = found.parent_task_id
        shown.relatives.child_count = found.child_count
        for child in found.children:
            shown.relatives.children.add(**child._asdict())


def _spec(spec: TaskSpec, payload: bytes) -> pb.TaskSpec:
    shown: Any = dict(zip(_SHOWN, _shown_of(spec), strict=True))
    for name in ZERO_IS_SET:
        shown[name] = shown[name] or None
    if spec.needs is not None:
        shown["needs"] = needs_message(spec.needs)
    return pb.TaskSpec(payload=payload, **shown)


def queue_info(info: QueueInfo) -> pb.QueueInfo:
    """Return a queue and its statistics as a message."""
    return pb.QueueInfo(**info._asdict())
