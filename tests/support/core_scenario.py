"""Carries out the commands of scenario files on a Machine and tells what happened as text.

    verb [session] key=value ...      one batch with one request; several requests: join with " ; "
    now=N or +N anywhere              sets or advances cluster time; wall=N the Unix time
    seq=N acked=N                     deduplication identity (needs a session)
    finish a node=w1/b result=...     claim what is ready and complete the task of a node; `flunk`
                                      fails it for good; unit=N: that one of a map
    restore                           replace the state by its restored copy, before any entry
    ns=NAME                           the namespace of the request, or of the question
    as=KIND:NAME                      on whose behalf (`tests.support.core_identity`)
    where=a=1,b!=1,c=1|2,d>=1.2,e     what the labels of a worker must be, for `submit`
    resources=gpu:2 limits=api:1      names and amounts; 1 if there is no amount
    key=user:2 tenant=a               a concurrency key with its limit, and a fairness key
    strategy=replace                  that of the concurrency key
    affinity=user:500                 an affinity key, and how long its worker is waited for
    parent=t3:4:called                the parent of a `submit` or `start`, its token, and flags

A scenario runs at the highest feature level, unless its first request is `raise level=N`. It then
runs at level N, which may be 0.

Lists are joined with commas, and items of a batch are built from parallel lists. After every
command the invariants are checked, and a machine restored from a snapshot must have the same
digest."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.request import Event, EventKind, RequestId
from coord.core.batch import Applied, Batch, Command, Request
from coord.core.cluster.hold import RESTORED, HoldEvent
from coord.core.explain.queues import QueueInfo, list_queues
from coord.core.explain.task import explain_task
from coord.core.invariants import check_delta, check_state, mark
from coord.core.journal.commands import JournalWritten, Written
from coord.core.journal.queries import handover, journal_of
from coord.core.journal.state import EntryState
from coord.core.locks.queries import get_lock, list_locks
from coord.core.locks.state import LockEvent
from coord.core.machine import Machine
from coord.core.scheduling.commands import (
    DrainWorker,
)
from coord.core.scheduling.state import SchedulingEvent
from coord.core.sessions.commands import CloseSession, KeepAlive, SessionOpened
from coord.core.sessions.queries import list_sessions
from coord.core.tasks.attempts.leases import ItemOutcome
from coord.core.tasks.commands.claim import Claimed
from coord.core.tasks.commands.reports import ItemOutcomes
from coord.core.tasks.lifecycle.admitting import Submitted
from coord.core.tasks.queries import TaskPage, claimable, get_task, list_tasks
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.states import TaskState
from coord.core.workflows.state.records import WorkflowEvent
from tests.support.core_commands import BUILDERS, Args, arguments_of, listed, open_session
from tests.support.core_identity import (
    IDENTITY,
    principal_named,
    show_audit,
    show_namespace,
    show_tokens,
    show_users,
    who_has,
)
from tests.support.core_machine import new_machine
from tests.support.core_time import FOREVER_MS
from tests.support.core_workflows import (
    WORKFLOWS,
    show_history,
    show_input,
    show_workflow,
    task_of_node,
)
from tests.support.core_workflows import explain as explain_flow

EVENT_WORDS: dict[Any, str] = {
    EventKind.TASK_READY: "ready",
    EventKind.TASK_FINISHED: "finished",
    EventKind.TASK_LEASE_LOST: "lost",
    EventKind.LOCK_GRANTED: "granted",
    EventKind.LOCK_WAIT_ENDED: "wait-ended",
    EventKind.SESSION_ENDED: "session-ended",
    EventKind.KV_CHANGED: "changed",
    EventKind.LEVEL_RAISED: "level",
    HoldEvent.LIFTED: "hold-lifted",
    SchedulingEvent.LIMIT_FREED: "limit-freed",
    SchedulingEvent.WORKER_CHANGED: "worker-changed",
    SchedulingEvent.KEY_OPENED: "key-opened",
    SchedulingEvent.KEY_FREED: "key-freed",
    WorkflowEvent.CHANGED: "workflow",
    WorkflowEvent.ENDED: "workflow-ended",
    WorkflowEvent.TASK_ENDING: "task-ending",
}


class CoreScenario:
    """One scenario: a machine, named sessions, and a clock that moves only when told."""

    def __init__(self) -> None:
        self.machine = new_machine()
        self._is_new = True  # until the first request
        self.sessions: dict[str, int] = {}
        self.now_ms = 0
        self.wall_ms = 1_000_000
        self.opening: list[str] = []

    def run(self, line: str) -> list[str]:
        """Carries out one line and gives its trace."""
        parts = [part.split() for part in line.split(" ; ")]
        verb = parts[0][0]
        before = mark(self.machine.state)
        if verb == "limits":
            changes = {key: int(value) for key, value in arguments_of(parts[0][1:])[1].items()}
            self.machine = new_machine(replace(LIMITS, **changes), self.machine.state.level)
            return ["ok"]
        if verb == "raise" and self._is_new:
            self.machine, self._is_new = Machine(limits=self.machine.state.limits), False
            before = mark(self.machine.state)
            if "level=0" in parts[0]:
                return ["ok level=0"]
        if verb == "restore":
            rows = [*_rows_of(self.machine), (RESTORED, ())]
            self.machine = Machine.from_rows(rows, self.machine.state.limits)
            return ["ok"]
        if verb in QUERIES:
            answer: list[str] = QUERIES[verb](self, arguments_of(parts[0][1:])[1])
            return answer
        if verb in {"finish", "flunk"}:
            return self._finish(verb, *arguments_of(parts[0][1:]))
        requests = [request for words in parts if (request := self._request(words)) is not None]
        applied = self.machine.apply(Batch(self.now_ms, self.wall_ms, requests))
        self._is_new = False
        self._note_sessions(applied)
        self._check(before)
        trace = [
            _event_text(event) for event in applied.events if type(event.kind) is not LockEvent
        ]
        for reply in applied.replies:
            trace += _reply_lines(reply)
        return trace or ["ok nothing"]

    def _finish(self, verb: str, names: list[str], a: Args) -> list[str]:
        """Claim everything in the queue of a node's task, and end this task."""
        task = task_of_node(self.machine.state, a.pop("node"), int(a.pop("unit", "-1")))
        if task.lease is None:
            self.run(f"claim {names[0]} queue={task.queue[1]} max=1000 ttl=80000000 worker=w")
        how = "complete" if verb == "finish" else "fail retryable=no"
        rest = " ".join(f"{key}={value}" for key, value in a.items())
        return self.run(f"{how} task={task.task_id} token={task.token} {rest}")

    def _request(self, words: list[str]) -> Request | None:
        names, arguments = arguments_of(words[1:])
        if "now" in arguments:
            self.now_ms = int(arguments.pop("now"))
        self.now_ms += int(arguments.pop("+", "0"))
        self.wall_ms = int(arguments.pop("wall", str(self.wall_ms)))
        if words[0] == "tick":
            return None
        session = arguments.pop("session", names[0] if names else "")
        sequence = int(arguments.pop("seq", "0"))
        acked = int(arguments.pop("acked", "0"))
        namespace = arguments.pop("ns", "")
        principal = principal_named(arguments.pop("as", ""))
        if words[0] == "open":
            self.opening.append(session)
            arguments.setdefault("nonce", session)
            return Request(open_session(arguments), None, principal, namespace)
        session_id = self._session_id(session)
        if words[0] in {"keepalive", "close"}:
            kind = KeepAlive if words[0] == "keepalive" else CloseSession
            command: Command = kind(session_id)
            session_id = session_id if sequence else 0
        elif words[0] in {"drain", "undrain"}:
            command = DrainWorker(self._session_id(arguments["worker"]), words[0] == "drain")
        else:
            command = {**BUILDERS, **IDENTITY, **WORKFLOWS}[words[0]](arguments)
        request_id = RequestId(session_id, sequence, acked) if session_id or sequence else None
        return Request(command, request_id, principal, namespace)

    def _session_id(self, name: str) -> int:
        return int(name) if name.isdigit() else self.sessions.get(name, 0)

    def _note_sessions(self, applied: Applied) -> None:
        for reply in applied.replies:
            if isinstance(reply, SessionOpened):
                self.sessions[self.opening.pop(0)] = reply.session_id
        self.opening.clear()

    def _check(self, before: Any) -> None:
        state = self.machine.state
        check_state(state)
        check_delta(before, state)
        restored = Machine.from_rows(_rows_of(self.machine), state.limits)
        check_state(restored.state)
        assert restored.digest() == self.machine.digest()
        assert restored.next_deadline_ms(FOREVER_MS) == self.machine.next_deadline_ms(FOREVER_MS)


def _rows_of(machine: Machine) -> list[Any]:
    view = machine.freeze()
    rows = []
    while (chunk := view.next_rows(3)) is not None:
        rows += chunk
    view.close()
    return rows


# ---- what came of it


def _event_text(event: Event) -> str:
    token = f" token={event.token}" if event.token else ""
    subject = event.subject
    if isinstance(subject, tuple):
        subject = "/".join(part for part in subject if part).replace("\0", ":")
    return f"{EVENT_WORDS[event.kind]} {subject}{token}".rstrip()


def _reply_lines(reply: Any) -> list[str]:
    if isinstance(reply, Rejected):
        metadata = "".join(f" {key}={value}" for key, value in reply.metadata)
        return [f"rejected {reply.reason}{metadata}"]
    if isinstance(reply, Submitted):
        return [
            f"ok task={task_id} revision={revision}{' existed' if existed else ''}"
            for task_id, revision, existed in reply.tasks
        ]
    if isinstance(reply, Claimed):
        claims = [
            f"ok task={task_id} token={token} attempt={attempt} ttl={ttl_ms}"
            for task_id, token, attempt, ttl_ms in reply.tasks
        ]
        return claims or ["ok nothing"]
    if isinstance(reply, ItemOutcomes):
        return [line for item in reply.items for line in _outcome_lines(item)]
    if isinstance(reply, JournalWritten):
        return [line for item in reply.items for line in _written_lines(item)]
    return [f"ok {_fields(reply)}"]


def _written_lines(item: Written) -> list[str]:
    if item.rejected is not None:
        return _reply_lines(item.rejected)
    return [f"{'known' if item.known else 'ok'} {item.number}"]


def _outcome_lines(item: ItemOutcome) -> list[str]:
    if item.rejected is not None:
        return _reply_lines(item.rejected)
    return [f"ok {TaskState(item.state).name} revision={item.revision}"]


# These repeat the messages for programs, and the scenarios of releases lack them.
_CODES = frozenset({"error_cause", "return_cause", "lead"})


def _fields(value: Any) -> str:
    """Fields of a named tuple that say something, in order."""
    texts = []
    for key, field in zip(value._fields, value, strict=True):
        if key in _CODES:
            continue
        if isinstance(field, TaskState):
            texts.append(f"{key}={field.name}")
        elif isinstance(field, TaskSpec):
            texts.append(f"queue={field.queue} payload={field.payload.decode()}")
        elif isinstance(field, bytes):
            texts += [f"{key}={field.decode()}"] if field else []
        elif field not in (0, "", (), None) or field is True:
            texts.append(f"{key}={field}")
    return " ".join(texts)


# ---- questions


def _namespace(a: Args) -> str:
    return a.get("ns", "")


def _show_page(page: Any) -> list[str]:
    if isinstance(page, Rejected):
        return _reply_lines(page)
    if isinstance(page, TaskPage):
        more = ["more"] if page.more else []
        return [f"{task.task_id} {task.state.name}" for task in page.tasks] + more or ["none"]
    if isinstance(page, tuple) and not hasattr(page, "_fields"):
        return [_fields(one) for one in page] or ["none"]
    return [_fields(page)]


COUNTS = QueueInfo._fields[:14]
KEPT = ("queue", *QueueInfo._fields[14:23], "retries_per_minute", "paused_by_task_id")
ORDER = ("queue", *QueueInfo._fields[23:])


def _show_queues(s: CoreScenario, a: Args, names: tuple[str, ...]) -> list[str]:
    found = list_queues(s.machine.state, a.get("queue", ""), namespace=_namespace(a))
    if isinstance(found, Rejected):
        return _reply_lines(found)
    lines = []
    for info in found:
        shown = ((name, getattr(info, name)) for name in names)
        lines.append(" ".join(f"{name}={value}" for name, value in shown if value not in (0, "")))
    return lines or ["none"]


def _list_tasks(s: CoreScenario, a: Args) -> list[str]:
    states = [TaskState[name] for name in listed(a, "states")]
    page = list_tasks(
        s.machine.state,
        a.get("queue", ""),
        states,
        int(a.get("limit", "0")),
        a.get("after", ""),
        namespace=_namespace(a),
    )
    return _show_page(page)


def _explain(s: CoreScenario, a: Args) -> list[str]:
    """The explanation of a task; a line for each thing that holds it, if `held` is asked for."""
    found = explain_task(s.machine.state, a["task"], namespace=_namespace(a))
    if isinstance(found, Rejected):
        return _reply_lines(found)
    blockers = found.blocked_by if "held" in a else ()
    held = [f"{one.kind} {one.name!r} until {one.unblocks_when}" for one in blockers]
    parent, count, children = found.relatives
    family = [f"parent {parent}"] if parent else []
    if count:
        family.append(f"{count} children: " + ", ".join(f"{c.id} {c.state}" for c in children))
    return [*_show_page(found._replace(blocked_by=(), relatives=None)), *held, *family]


def _show_use(s: CoreScenario, a: Args) -> list[str]:
    """What running tasks have of limits, and what is free of workers."""
    tables = s.machine.state.parts["scheduling"]
    limits = [f"limit {name} in_use={used}" for (_, name), used in sorted(tables.in_use.items())]
    for ((_, name), label, value), key in tables.limit_keys.items():
        limits.append(f"limit {name} {label}={value} in_use={key.in_use} look={key.look_ms}")
    workers = [
        f"worker {session_id} {name} free={free}"
        for session_id, worker in sorted(tables.workers.items())
        for name, free in sorted(worker.free.items())
    ]
    return limits + workers or ["none"]


def _show_journal(s: CoreScenario, a: Args) -> list[str]:
    """The entries of all journals, also of those that are being removed."""
    return [
        f"t{serial} {number} {EntryState(one.state).name} {one.key} "
        f"{one.signal.encode() + bytes(1) + one.outcome if one.signal else one.outcome!r} "
        f"token={one.token} attempt={one.attempt} worker={one.worker}"
        for (serial, number), one in journal_of(s.machine.state).entries.items()
    ] or ["none"]


def _show_handover(s: CoreScenario, a: Args) -> list[str]:
    state = s.machine.state
    task = state.tasks[int(a["task"][1:])]
    if task.last_attempt is None:
        return ["none"]
    found = handover(state, task, task.last_attempt, int(a.get("bytes", "65536")))
    last = found.last
    who = f"attempt {last.attempt} of {last.worker!r} ended at {last.ended_wall_ms}"
    entries = f"length={found.length} tail={found.tail} open={found.open_effects}"
    return [f"{who}: {found.reason!r}", entries]


QUERIES: dict[str, Any] = {
    "show-users": lambda s, a: show_users(s.machine.state, a),
    "show-tokens": lambda s, a: show_tokens(s.machine.state, a),
    "show-audit": lambda s, a: show_audit(s.machine.state, a),
    "show-namespace": lambda s, a: show_namespace(s.machine.state, a),
    "who-has": lambda s, a: who_has(s.machine.state, a),
    "show-workflow": lambda s, a: show_workflow(s.machine.state, a),
    "explain-workflow": lambda s, a: explain_flow(s.machine.state, a),
    "show-history": lambda s, a: show_history(s.machine.state, a),
    "show-input": lambda s, a: show_input(s.machine.state, a),
    "show-journal": _show_journal,
    "show-handover": _show_handover,
    "show-use": _show_use,
    "show-task": lambda s, a: _show_page(
        get_task(s.machine.state, a["task"], namespace=_namespace(a))
    ),
    "show-queue": lambda s, a: _show_queues(s, a, COUNTS),
    "show-kept": lambda s, a: _show_queues(s, a, KEPT),
    "show-order": lambda s, a: _show_queues(s, a, ORDER),
    "show-lock": lambda s, a: _show_page(
        get_lock(s.machine.state, a["lock"], max_waiters=100, namespace=_namespace(a))
    ),
    "list-locks": lambda s, a: _show_page(
        list_locks(
            s.machine.state, a.get("prefix", ""), 0, a.get("after", ""), namespace=_namespace(a)
        )
    ),
    "list-sessions": lambda s, a: _show_page(
        list_sessions(s.machine.state, a.get("kind", ""), namespace=_namespace(a))
    ),
    "list-tasks": _list_tasks,
    "explain": _explain,
    "claimable": lambda s, a: [str(claimable(s.machine.state, listed(a, "queue"), _namespace(a)))],
    "deadline": lambda s, a: [str(s.machine.next_deadline_ms(FOREVER_MS))],
}
