"""The capture of runs while entries are applied. It runs on the event loop, so it only packs what
the state has into rows. Large values stay in the value store, and rows refer to them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

import msgpack
import structlog

from coord.common.pointers import is_pointer
from coord.core.base.request import Event
from coord.core.base.values import Value, ref_of
from coord.core.costs.ancestry import ancestry_of
from coord.core.history.state import HistorySettings, history_tables
from coord.core.journal.queries import journal_of
from coord.core.journal.state import Entry
from coord.core.scheduling.limits.breakers import Result
from coord.core.state import State
from coord.core.tasks.attempts.model_calls import TAKEN_BACK, ReportedCall
from coord.core.tasks.causes import Cause, error_text
from coord.core.tasks.lifecycle.debouncing import merged_into
from coord.core.tasks.records import Lease, Task
from coord.core.tasks.states import CANCELLED, TaskState
from coord.core.workflows.state.records import TERMINAL, Workflow, WorkflowEvent
from coord.core.workflows.state.tables import flow_tables
from coord.node.codec.values import ref_packer
from coord.node.history import workflows
from coord.node.history.blocks import Completion, blocks_of, is_plain
from coord.node.history.catalog import Gap, GapReason
from coord.node.history.consumers import term_of_run, term_of_task
from coord.node.history.records import (
    HELD,
    TASK,
    WORKFLOW,
    Calls,
    FlowInput,
    Head,
    Row,
    TaskBody,
    WorkflowBody,
    fields_at,
    sealed,
)
from coord.node.history.terms import (
    CALLS,
    CONVERSATION,
    correction_term,
    label_terms,
    run_terms,
    term,
)
from coord.node.history.values import HeldValues, blobs_of

MAX_QUEUED_BYTES: Final = 32 * 1024 * 1024
"""The rows that may wait for the store. Beyond that, runs are dropped and a gap is reported."""

_ROW_BYTES: Final = 300  # the memory of a row beyond its contents
_MAX_ERROR_LINE: Final = 300
_STATE_NAMES: Final = {state: state.name.lower() for state in TaskState}
_TIMEOUTS: Final = (Cause.ATTEMPT_TIMEOUT, Cause.NO_PROGRESS)
_SUCCESS: Final = Result.SUCCESS
_CHANGED: Final = WorkflowEvent.CHANGED
_TOKEN: Final = 2  # positions in a `LeaseEnd`
_OUTCOME: Final = 5
_CHAT_LABEL: Final = "coord_chat"  # the SDK's, on each turn of a chat
_SESSION_STEP: Final = "session."  # starts the steps in which adapters load a conversation

log = structlog.get_logger("coord.history")


class Capture:
    """A `Recorder` that collects `rows` and `gaps` until they are taken. `queued_bytes` also
    includes the rows that were taken, until the caller subtracts them."""

    def __init__(self, state: State, values: HeldValues) -> None:
        self.rows: list[Row] = []
        self.gaps: list[Gap] = []
        self.row_bytes = self.queued_bytes = 0
        self._values = values
        self._refs: list[bytes] = []  # each in its packed form, which starts with its `HELD` entry
        self._pack: Callable[[Any], bytes] = msgpack.Packer(
            default=ref_packer(self._refs.append)
        ).pack
        # The task, revision, error and `LeaseEnd` of the last lease, until the task's next state
        # is known.
        self._ended: tuple[Task, int, str, list[Any]] | None = None
        self._completions: list[Completion] = []  # of plain tasks, in the current entry
        self._completing: Task | None = None  # the last of them
        # By fencing token: the rest of the head, and the body, of a lease that ends a turn.
        self._turns: dict[int, tuple[tuple[Any, ...], tuple[Any, ...]]] = {}
        self._has_failed = False
        self.observe(state)

    def observe(self, state: State) -> None:
        """Record the runs of this state from now on."""
        self._state, self._ctx, self._tables = state, state.ctx, state.task_tables
        self._flows, self._journal = flow_tables(state), journal_of(state)
        self._history = history_tables(state)
        self._revision, self._wall_ms = state.revision, state.wall_ms  # of the previous entry
        self._settings = self._history.settings  # the same
        state.task_tables.recorder = self

    def skip_to(self, state: State) -> None:
        """Observe a state that came from a snapshot. The runs before it were not seen."""
        settings = history_tables(state).settings
        to_ms = state.wall_ms if settings.enabled else settings.switched_wall_ms
        if settings.began_wall_ms and state.revision > self._revision:
            self.gaps.append(Gap(self._wall_ms, to_ms, GapReason.SNAPSHOT, state.revision))
        self._note_settings(settings, state.revision)
        self.observe(state)

    def take(self) -> tuple[list[Row], list[Gap], int]:
        """Return the collected rows and gaps, and the bytes of the rows."""
        taken = self.rows, self.gaps, self.row_bytes
        self.rows, self.gaps, self.row_bytes = [], [], 0
        return taken

    def task_completing(self, task: Task, lease: Lease) -> None:
        """See `Recorder.task_completing`."""
        links = self._tables.family.links
        is_child = links.size and task.serial in links
        if not is_child and is_plain(task, lease) and self._history.records(task.queue):
            self._completing = task
            self._completions.append((task, lease.worker, task.since_ms, task.payload))

    def lease_ended(self, task: Task, lease: Lease) -> None:
        """See `Recorder.lease_ended`."""
        if task is self._completing:
            return
        if self._ended is not None:
            self._guarded(self._add_lease)
        if self._history.records(task.queue):
            ctx = self._ctx
            end = lease_end(task, lease, ctx.wall_ms, ctx.now_ms)
            error = "" if end[_OUTCOME] in ("completed", "released") else error_text(task)
            self._ended = (task, ctx.revision + 1, error, end)

    def task_suspended(self) -> None:
        """See `Recorder.task_suspended`."""
        if self._ended is not None:
            task, _, _, end = self._ended
            end[0], end[_OUTCOME] = task.attempt, "suspended"

    def task_restarting(self, task: Task, state: Value) -> None:
        """See `Recorder.task_restarting`. Only agents that record inputs pay for their turns."""
        if self._history.records(task.queue) and task.flow is None:
            self._guarded(self._note_turn, task, state)

    def models_called(self, task: Task, token: int, calls: list[ReportedCall]) -> None:
        """See `Recorder.models_called`."""
        if self._history.records(task.queue):
            self._guarded(self._add_calls, task, token, calls)

    def task_finished(self, task: Task) -> None:
        """See `Recorder.task_finished`."""
        if task is self._completing:
            return
        ended = self._ended
        if ended is not None and ended[1] != task.mod_revision:
            self._guarded(self._add_lease)
        if self._ended is not None or self._history.records(task.queue):
            self._guarded(self._add_task, task)

    def entry_applied(self, events: Iterable[Event]) -> None:
        """Record the finished workflows that an entry has changed. Their handlers and compensations
        can change them after their end."""
        if self._ended is not None:
            self._guarded(self._add_lease)
        if self._turns:
            self._turns.clear()
        if self._completions:
            completions, self._completions, self._completing = self._completions, [], None
            self._guarded(self._add_blocks, completions)
        flows = self._flows
        if flows.workflows.size and self._history.settings.enabled:
            for name in [event.subject for event in events if event.kind is _CHANGED]:
                assert isinstance(name, tuple)
                one = flows.workflows.get(flows.by_name.get(name) or 0)
                if one is not None and one.state in TERMINAL and one.log[-1] > self._revision:
                    self._guarded(self._add_workflow, one)
        self._revision, self._wall_ms = self._ctx.revision, self._ctx.wall_ms
        if self._history.settings is not self._settings:
            self._note_settings(self._history.settings, self._revision)

    def _note_settings(self, new: HistorySettings, revision: int) -> None:
        """When recording resumes, the pause becomes a gap."""
        old, self._settings = self._settings, new
        if old.began_wall_ms and not old.enabled and new.switched_wall_ms != old.switched_wall_ms:
            period = old.switched_wall_ms, new.switched_wall_ms
            self.gaps.append(Gap(*period, GapReason.DISABLED, revision))

    def _guarded(self, add: Callable[..., None], *args: Any) -> None:
        """Add a record, or a gap. The history must never stop a node, not even by a bug."""
        reason = GapReason.OVERLOAD
        if self.queued_bytes < MAX_QUEUED_BYTES:
            try:
                add(*args)
            except Exception:
                reason = GapReason.WRITE_FAILED
                if not self._has_failed:
                    log.exception("history.capture_failed", revision=self._ctx.revision)
                self._has_failed = True
            else:
                return
        self._ended = None
        self._refs.clear()
        from_ms = to_ms = self._ctx.wall_ms
        if self.gaps and self.gaps[-1].reason == reason:
            from_ms = self.gaps.pop().from_ms
        self.gaps.append(Gap(from_ms, to_ms, reason, self._ctx.revision))

    def _note_turn(self, task: Task, state: Value) -> None:
        entries = self._journal.entries.of(task.serial)
        if any(entry.input for entry in entries):
            times, steps = (task.submitted_wall_ms, self._ctx.wall_ms), _steps_of(entries)
            # The restart is about to put a large state into the value store.
            if isinstance(state, bytes) and self._ctx.refs.converts(state):
                state = ref_of(state)
            self._turns[task.token] = (
                ("", task.type, task.labels, "", *times, task.attempt),
                (task.payload, state, "", steps, None, None, task.options.payload_form),
            )

    def _add_lease(self) -> None:
        assert self._ended is not None
        (task, revision, error, end), self._ended = self._ended, None
        namespace, queue = task.queue
        terms = [term(namespace, "queue", queue), term_of_task(self._state, task)]
        if task.flow is not None:
            terms += workflows.terms_within(self._flows, task.flow.workflow)
        rest, body = self._turns.pop(end[_TOKEN], ((), None))
        head: tuple[Any, ...] = (revision, task.serial, namespace, queue, end, *rest)
        if body is not None:
            terms += [
                CONVERSATION,
                term(namespace, "turns"),
                *label_terms(namespace, Head(*head).labels),
            ]
        key = revision, task.serial, self._ctx.wall_ms
        self._add_row(key, " ".join(terms), error, head, body, ())

    def _add_calls(self, task: Task, token: int, calls: list[ReportedCall]) -> None:
        ctx, (namespace, queue) = self._ctx, task.queue
        ancestors, labels = ancestry_of(self._state, task)
        terms = [
            *(CALLS, term(namespace, "calls"), term(namespace, "uses", queue)),
            *[term(namespace, "under", one.kind, one.id) for one in ancestors],
            *label_terms(namespace, labels),
        ]
        if task.flow is not None:
            terms += workflows.terms_within(self._flows, task.flow.workflow)
        if any(call.number == TAKEN_BACK for call in calls):
            terms.append(correction_term(namespace, task.serial, token))
        key = ctx.revision, task.serial, namespace, queue
        stored = [call[: fields_at(ReportedCall, ctx.level)] for call in calls]
        head = Calls(*key, task.type, labels, token, ctx.wall_ms, ancestors[-1], stored)
        self._add(head, " ".join([*terms, term_of_task(self._state, task)]), "", None)

    def _add_task(self, task: Task) -> None:
        ended, self._ended = self._ended, None
        end = None if ended is None else ended[3]
        if end is not None and task.state is CANCELLED:
            end[_OUTCOME] = "cancelled"
        serial, (namespace, queue), state = task.serial, task.queue, _STATE_NAMES[task.state]
        error = error_text(task) if task.last_error or task.cause else ""
        head: tuple[Any, ...] = (
            task.mod_revision,
            serial,
            namespace,
            queue,
            end,
            state,
            task.type,
            task.labels,
            error and _first_line(error),
            task.submitted_wall_ms,
            task.finished_wall_ms,
            task.attempt,
        )
        body: tuple[Any, ...] = (task.payload, task.result, task.idempotency_key)
        terms = run_terms(namespace, queue, TASK, task.type, state)
        flow, has_links = task.flow, self._tables.family.links.size
        if task.labels or flow is not None or has_links:
            more, workflow_id, node = label_terms(namespace, task.labels), "", ""
            if flow is not None:
                more += workflows.terms_within(self._flows, flow.workflow)
                workflow_id, node = self._tables.flows.place_of(task)[:2]
            head += (workflow_id, node, *self._parent_of(serial, namespace, more))
            terms = " ".join([terms, *more])
        successor = merged_into(self._tables, task) if task.cause else ""
        entries = self._journal.entries.of(serial) if task.journal_size else []
        blobs: tuple[Any, ...] = ()
        if self._tables.blobs.owners and is_pointer(task.result):
            owners = [serial] if flow is None else [serial, flow.workflow]
            blobs = blobs_of(self._state, owners, task.result)
        if entries or task.spending is not None or flow is not None or successor or blobs:
            level, form = self._ctx.level, task.options.payload_form
            found = None if flow is None else workflows.input_of(self._state, task)
            given = found and found[: fields_at(FlowInput, level)]
            body += (_steps_of(entries), _spending_of(task), given, form)
            body += (successor, blobs) if blobs else (successor,) if successor else ()
            body = body[: fields_at(TaskBody, level)]
        # Sharing releases all values of a record, which would include the chunks of its blobs.
        if entries and flow is None and not blobs and _is_turn(task, entries):
            terms += f" {CONVERSATION}"
        terms += f" {term_of_task(self._state, task)}"
        self._add(head, terms, error, body)

    def _add_blocks(self, completions: list[Completion]) -> None:
        wall_ms = self._ctx.wall_ms
        for block in blocks_of(completions, wall_ms, self._ctx.now_ms):
            first, members, bodies, task = block
            terms = run_terms(first.namespace, first.queue, TASK, first.type, first.state)
            terms += f" {term_of_task(self._state, task)}"
            if first.labels:
                terms = " ".join([terms, *label_terms(first.namespace, first.labels)])
            if len(members) == 1:
                self._add(first, terms, "", bodies[0])
            else:
                serials = [member[0] for member in members]
                key = first.revision, min(serials), wall_ms
                self._add_row(key, terms, "", block.stored_head(), bodies, serials)

    def _add_workflow(self, workflow: Workflow) -> None:
        state, flows, namespace = self._state, self._flows, workflow.name[0]
        queues = workflows.queues_used(state, workflow)
        if not all(self._history.records((namespace, queue)) for queue in queues):
            return
        info, body = workflows.body_of(state, workflow)
        ended, labels = info.state.name.lower(), workflows.labels_of(workflow)
        terms = [
            run_terms(namespace, "", WORKFLOW, info.name, ended),
            term(namespace, WORKFLOW, info.id),
            term_of_run(state, workflow.serial),
            *label_terms(namespace, labels),
            *[term(namespace, "uses", queue) for queue in queues],
            *workflows.terms_within(flows, workflow.serial),
        ]
        head = (
            *(workflow.log[-1], workflow.serial, namespace, "", None, ended, info.name, labels),
            *(_first_line(info.error), info.started_unix_ms, info.ended_unix_ms, 0, info.parent_id),
            *("", *self._parent_of(workflow.serial, namespace, terms), info.id),
        )
        stored = body[: fields_at(WorkflowBody, state.level)]
        self._add(head, " ".join(terms), info.error, stored, info.ended_unix_ms)

    def _parent_of(self, serial: int, namespace: str, terms: list[str]) -> tuple[int, str]:
        """Return the serial and the queue of the task that submitted a run, and add its term."""
        link = self._tables.family.links.get(serial)
        if link is None:
            return 0, ""
        terms.append(term(namespace, "parent", link.parent))
        parent = self._tables.tasks.get(link.parent)
        return link.parent, "" if parent is None else parent.queue[1]

    def _add(
        self, head: tuple[Any, ...], terms: str, error: str, body: Any, at_ms: int = 0
    ) -> None:
        key = head[0], head[1], at_ms or self._ctx.wall_ms
        self._add_row(key, terms, error, head, body, () if body is None else (head[1],))

    def _add_row(
        self,
        key: tuple[int, int, int],
        terms: str,
        error: str,
        head: Any,
        body: Any,
        serials: Sequence[int],
    ) -> None:
        packed_head, refs, held = sealed(self._pack(head)), self._refs, b""
        packed_body = None if body is None else sealed(self._pack(body))
        if refs:
            held = b"".join([ref[: HELD.size] for ref in refs])
            refs.clear()
            self._values.hold(held)
        self.rows.append((*key, terms, error, packed_head, packed_body, held, serials))
        size = _ROW_BYTES + len(packed_head) + len(packed_body or b"") + len(error) + len(held)
        self.row_bytes += size
        self.queued_bytes += size


def lease_end(task: Task, lease: Lease, wall_ms: int, now_ms: int) -> list[Any]:
    """Return the fields of a `LeaseEnd` for a lease that ends now."""
    number, result, reason, charges = task.attempt, lease.result, "", None
    if result is _SUCCESS:
        outcome = "completed"
    elif result is Result.RETURNED:  # the attempt was already taken off the count
        number, outcome = number + 1, "released"
        reason = "" if task.given_back is None else task.given_back.reason
    else:
        timed_out = task.cause is not None and task.cause[0] in _TIMEOUTS
        outcome = "lost" if result is Result.LOST and not timed_out else "failed"
    spending, token = task.spending, task.token
    if spending is not None:
        own = spending.leases.get(token)
        after = max([before for before in spending.attempts if before < token], default=0)
        new, replayed = {} if own is None else own.new, spending.attempts.get(after, {})
        charges = (dict(lease.charges or {}), dict(new), after, dict(replayed))
    elif lease.charges:
        charges = (dict(lease.charges), {}, 0, {})
    started_ms = wall_ms - (now_ms - task.since_ms)
    return [number, lease.worker, token, started_ms, wall_ms, outcome, reason, charges]


def _is_turn(task: Task, entries: list[Entry]) -> bool:
    """Return whether a task is likely to repeat the text of earlier ones."""
    for entry in entries:
        if entry.input or entry.key.startswith(_SESSION_STEP):
            return True
    return any(name == _CHAT_LABEL for name, _ in task.labels)


def _steps_of(entries: list[Entry]) -> list[tuple[Any, ...]]:
    """Return the entries as records store them, without the empty fields at their ends."""
    steps: list[tuple[Any, ...]] = []
    for e in entries:
        step = (e.key, e.state, e.outcome, e.token, e.attempt, e.worker, e.wall_ms, e.signal)
        if e.marks:
            steps.append((*step, e.detail, e.input, e.duration_ms, e.marks))
        elif e.input:
            steps.append((*step, e.detail, e.input, e.duration_ms))
        else:
            steps.append((*step, e.detail) if e.detail else step)
    return steps


def _spending_of(task: Task) -> tuple[Any, Any] | None:
    spending = task.spending
    if spending is None:
        return None
    return {token: one.new for token, one in spending.leases.items()}, spending.attempts


def _first_line(error: str) -> str:
    return error[:_MAX_ERROR_LINE].partition("\n")[0]
