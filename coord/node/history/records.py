"""The records of the history, and their encoding.

A record is a finished run, a lease that ended without finishing its task, or a report of model
calls. Its key is the revision at which that happened, so it is the same on every node. A listing
reads only the `Head`.

Records are msgpack arrays with a checksum. They outlive upgrades, so fields may only be appended,
with a default. A build rejects fields that it does not know, and must read the store after a
rollback, so a new field also needs a feature level: see `fields_at`."""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from typing import Any, Final

import msgpack

from coord.common.checksum import crc32
from coord.common.records import NamedTuple
from coord.core.base.levels import CANCELLED_ITEMS_LEVEL, LARGE_RESULTS_LEVEL
from coord.core.base.request import Labels
from coord.core.base.values import KEY_BYTES, Value
from coord.core.costs.ancestry import TASK as TASK  # noqa: PLC0414 - the kinds of records
from coord.core.costs.ancestry import WORKFLOW as WORKFLOW  # noqa: PLC0414
from coord.core.tasks.attempts.model_calls import ReportedCall
from coord.core.workflows.queries.views import NodeShape
from coord.node.codec.values import ref_unpacker

STATES: Final = {
    TASK: ("completed", "dead", "cancelled"),
    WORKFLOW: ("completed", "failed", "cancelled", "timed_out"),
}
HELD: Final = struct.Struct(f">{KEY_BYTES}sI")
"""The key and the size of a value that a record refers to."""

MIN_VALUE_BYTES: Final = 4_096
"""The least that a value counts for, so that the budget also bounds the memory for the keys."""

_CRC_BYTES: Final = 4
_UNPACK_REF: Final = ref_unpacker()

Amounts = Mapping[str, int]


class DamagedError(Exception):
    """A file of the history is corrupt."""


class Charges(NamedTuple):
    """What was reported under one lease: see `coord.core.tasks.attempts.spending`. `replayed` are
    the running totals of the attempt that began after the fencing token `after`."""

    final: Amounts
    new: Amounts
    after: int
    replayed: Amounts


class LeaseEnd(NamedTuple):
    """How a lease ended. `reason` is that of a release, and `charges` are `Charges`."""

    number: int
    worker: str
    token: int
    started_ms: int
    ended_ms: int
    outcome: str
    reason: str
    charges: tuple[Any, ...] | None


class Head(NamedTuple):
    """The summary of a record. A workflow has no `queue`, and a lease alone has no `state`. `lease`
    is a `LeaseEnd`. A lease with `finished_ms` has ended a turn, and has a `TaskBody` whose result
    is the next turn's state."""

    revision: int
    serial: int
    namespace: str
    queue: str
    lease: tuple[Any, ...] | None
    state: str = ""
    type: str = ""
    labels: Labels = ()
    error: str = ""  # the start of its first line
    submitted_ms: int = 0
    finished_ms: int = 0
    attempt: int = 0
    workflow_id: str = ""
    node: str = ""
    parent: int = 0  # the serial of a task
    parent_queue: str = ""
    id: str = ""  # of a workflow


class Calls(NamedTuple):
    """The head of a report of model calls, which has no body. It begins like a `Head`. `root` is
    the `Ancestor` that started the whole run, and `calls` are `ReportedCall`s."""

    revision: int
    serial: int
    namespace: str
    queue: str
    type: str
    labels: Labels
    token: int
    at_ms: int
    root: tuple[str, str, str]
    calls: Sequence[tuple[Any, ...]]


class RecordedBlob(NamedTuple):
    """A blob to which a run's result points. `version` is the serial that its content had."""

    name: str
    size: int
    version: int
    written_ms: int
    chunks: tuple[Value, ...]


class TaskBody(NamedTuple):
    """The rest of a task. `steps` have the fields of `coord.core.journal.state.Entry`. `spending`
    has the last totals by lease and by attempt, with late reports. `flow_input` is a
    `FlowInput`. `merged_into` is the ID of the task that has replaced a debounced one. `blobs`
    are `RecordedBlob`s."""

    payload: Value
    result: Value
    idempotency_key: str
    steps: tuple[tuple[Any, ...], ...] = ()
    spending: tuple[Mapping[int, Amounts], Mapping[int, Amounts]] | None = None
    flow_input: tuple[Any, ...] | None = None
    payload_form: int = 0
    merged_into: str = ""
    blobs: tuple[tuple[Any, ...], ...] = ()


class FlowInput(NamedTuple):
    """What the task of a workflow worked on: see `coord.core.workflows.data.inputs.Input`. `before`
    has the name of each node, whether it has a list, and its results unless they are too large."""

    payload: Value
    items: tuple[Value, ...]
    before: tuple[tuple[str, bool, tuple[Value | None, ...] | None], ...]
    arguments: tuple[tuple[Any, ...], ...]
    of_workflow: Value
    parts: tuple[tuple[Any, ...], ...]
    is_value: bool = False


class WorkflowBody(NamedTuple):
    """The rest of a workflow, in the types of `coord.core.workflows.queries.views`: a
    `WorkflowInfo`, pairs of a `NodeInfo` and a `NodeShape`, and `EventInfo`s. `results` is its list
    of results, or None if it has none or they are too large. `blobs` are `RecordedBlob`s."""

    info: tuple[Any, ...]
    input: Value
    parts: tuple[tuple[Any, ...], ...]
    results: tuple[Value | None, ...] | None
    nodes: tuple[tuple[tuple[Any, ...], tuple[Any, ...]], ...]
    events: tuple[tuple[Any, ...], ...]
    blobs: tuple[tuple[Any, ...], ...] = ()


_NEW_FIELDS: Final[Mapping[type, Mapping[int, str]]] = {
    TaskBody: {9: "payload_form", 10: "merged_into", LARGE_RESULTS_LEVEL: "blobs"},
    WorkflowBody: {LARGE_RESULTS_LEVEL: "blobs"},
    NodeShape: {CANCELLED_ITEMS_LEVEL: "cancelled"},
    FlowInput: {9: "is_value"},
    ReportedCall: {10: "kind"},
}
"""The first field that each feature level has appended. The fields of steps need no entry, because
the state machine leaves them empty below their level."""


@cache
def fields_at(kind: Any, level: int) -> int:
    """Return how many fields of a named tuple the store may hold at a feature level."""
    later = [kind._fields.index(name) for since, name in _NEW_FIELDS[kind].items() if since > level]
    return int(min(later, default=len(kind._fields)))


Row = tuple[int, int, int, str, str, bytes, bytes | None, bytes, Sequence[int]]
"""A record on its way to the store: its revision, serial, time, search terms and error, its sealed
head and body, its `HELD` values, and the serials of its runs. A lease alone has no run.
A block (see `coord.node.history.blocks`) has several runs, and its serial is their lowest."""


class Copied(NamedTuple):
    """A record from another store. `searched` has the folded errors of all attempts of its run."""

    row: Row
    searched: bytes
    is_listed: bool


def sealed(packed: bytes) -> bytes:
    """Return packed bytes with their checksum."""
    return packed + crc32(packed).to_bytes(_CRC_BYTES)


def unsealed(stored: bytes, unpack_ref: Callable[[int, bytes], Any] = _UNPACK_REF) -> Any:
    """Return what was packed and sealed. Raises DamagedError."""
    packed = _checked(stored)
    return msgpack.unpackb(packed, use_list=False, strict_map_key=False, ext_hook=unpack_ref)


def first_field(stored: bytes, *, is_shared: bool) -> Any:
    """Return the first field of a sealed body without unpacking the rest. Raises DamagedError. See
    `coord.node.history.shared_bodies` for the form of a shared one."""
    fields = msgpack.Unpacker(ext_hook=_UNPACK_REF, read_size=len(stored))
    fields.feed(_checked(stored))
    if is_shared:
        fields.read_map_header()
        fields.skip()
    fields.read_array_header()
    return fields.unpack()


def _checked(stored: bytes) -> bytes:
    packed = stored[:-_CRC_BYTES]
    if not packed or crc32(packed).to_bytes(_CRC_BYTES) != stored[-_CRC_BYTES:]:
        raise DamagedError("a record does not match its checksum")
    return packed
