"""Why a task is not running."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from coord.common.advice import cited, command_line
from coord.common.causes import (
    NO_LEAD,
    NOT_CAUSED_BY_CODE,
    Lead,
    ReturnCause,
    general_remedy,
    remedy_for,
)
from coord.common.records import NamedTuple
from coord.common.released_messages import shown_reason
from coord.core.auth.grants import Grants
from coord.core.base.legacy_messages import split_advice
from coord.core.base.levels import LOST_LEASES_LEVEL, PARKING_MOVE_LEVEL
from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.base.refusal import Rejected
from coord.core.base.sentences import counted, duration_text
from coord.core.boards.queries import WAITING_FOR, awaited_key
from coord.core.explain.blockers import ON_HOLD, behind, blockers_of, sees, workers_of
from coord.core.explain.controls import (
    cleanup_waits,
    cleanups_of,
    orphans_of,
    pause_of,
    retry_refusal,
    would_repeat_effects,
)
from coord.core.explain.journal import journal_findings
from coord.core.explain.limit_waits import OpenTakes, report_limit_waits
from coord.core.explain.locks import LockReport, awaited_lock
from coord.core.explain.relatives import Relatives, held_by_ancestors, relatives_of
from coord.core.explain.requests import awaited_agents
from coord.core.journal.approvals import approval_in
from coord.core.scheduling.blockers import BEHIND, NO_WORKERS, PARKED, Blocker, no_workers
from coord.core.scheduling.default_pins import PINS_LABEL
from coord.core.scheduling.versions import version_in
from coord.core.state import State
from coord.core.tasks.attempts.reservations import gates_for
from coord.core.tasks.attempts.retrying import attempts_allowed, lost_leases_allowed
from coord.core.tasks.causes import error_cause, error_text, is_earlier_error
from coord.core.tasks.errors import task_not_found
from coord.core.tasks.family import child_in_signal
from coord.core.tasks.mail import REPLY, mailbox_in, questions_in
from coord.core.tasks.parking import (
    has_changed,
    is_foreign,
    parked_reason,
    return_cause,
)
from coord.core.tasks.pinning import is_pinned
from coord.core.tasks.queries import TaskInfo, get_task
from coord.core.tasks.queues.exclusion import is_holder
from coord.core.tasks.queues.ranks import rank_of
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.queues.turns import blocks_key, is_ordered
from coord.core.tasks.records import GivenBack, Task, serial_of, task_id_of
from coord.core.tasks.states import TaskState
from coord.core.tasks.tables import TaskTables

RETRY_LATEST: Final = "`coord task retry` with --latest"
_SHOWN_STUCK: Final = 5
_SHOWN_AGENTS: Final = 3
_MAX_ERROR_CHARS: Final = 200
_SAID_APART: Final = frozenset({"QUEUE_PAUSED", BEHIND, NO_WORKERS})  # also without a blocker


class Explanation(NamedTuple):
    """As coord.v1.ExplainTaskResponse shows it. The reason of each blocker is among the `reasons`.

    `reasons`: FINISHED, RUNNING, BACKOFF, DELAYED, NOT_BEFORE, QUEUE_PAUSED, BEHIND, NO_WORKERS or
    NEXT; what stands first in the way comes first. For a dead task, FINISHED is followed by
    ATTEMPTS_USED, LOST_LEASES, PERMANENT_ERROR, NOT_STARTED or TOTAL_TIMEOUT. A suspended task has
    WAITING (for a signal), SLEEPING or WORKFLOW_PAUSED. A waiting task that a
    worker has given back with a reason has GIVEN_BACK; where handlers that do not end keep slots of
    its workers, it has STUCK_SLOTS, and where their load limits them, WORKERS_AT_CAPACITY.
    A child that needs a concurrency key or limit held by its
    parent has HELD_BY_PARENT, and the parent has CHILD_BLOCKED. A task with a charge that counted
    nowhere has UNCOUNTED_CHARGE. A task that a worker has rejected has PARKED, and one
    that is pinned to a version without workers has VERSION. While a restored cluster is on
    hold, every unfinished task has CLUSTER_ON_HOLD. A task inside `ctx.lock` has HOLDS_LOCK or
    LOCK_LOST, or WAITING while it is in the lock's queue. LOCK_TAKEN follows LOCK_LOST once the
    lock has had another holder. A task whose code is kept has RELEASE, and PINNED if it
    cannot leave that release. STOPPING means that a retry, a lock or a turn waits for a worker, a
    child or a cleanup, and STOP_ERROR that such a wait was given up.
    PAUSED comes first if a task or its ancestor
    is paused. A pending cleanup has CLEANUP, and its run CLEANUP_PENDING or CLEANUP_FAILED.
    ORPHANED follows PAUSED if a dead caller has caused the pause, and that caller has HAS_ORPHANS.
    CLEANED_UP or RETRY_REFUSED means that a retry is refused.
    RUNNING is followed by AWAITS_LIMIT while a block or a model request waits for a limit.
    For UNREAD_SIGNAL and WORKSPACE_MOVED, see `coord.core.explain.journal`."""

    state: TaskState
    summary: str
    reasons: tuple[str, ...]
    ahead: int
    ready_in_ms: int
    workers: int
    blocked_by: tuple[Blocker, ...] = ()
    relatives: Relatives = Relatives()
    lead: Lead = NO_LEAD


def explain_task(
    state: State,
    task_id: str,
    now_ms: int = 0,
    namespace: str = DEFAULT_NAMESPACE,
    caller: Grants | None = None,
    at_capacity: Callable[[list[int], int], dict[str, int]] | None = None,
    *,
    takes: OpenTakes | None = None,
    reads_journal: bool = True,
) -> Explanation | Rejected:
    """Why the task is where it is, or TASK_NOT_FOUND. Other tasks are named only if the
    `caller` may see them. `at_capacity` counts the given workers that their load limits at the
    given time, by cause. A caller that explains many tasks turns off `reads_journal`, which may
    have to decode one."""
    info = get_task(state, task_id, now_ms, namespace)
    task = state.tasks.get(serial_of(task_id))
    if isinstance(info, Rejected):
        return info
    if task is None:
        return task_not_found(task_id)
    queue = state.queues[task.queue]
    workers = workers_of(state, queue.name)
    ahead, blockers, watched = 0, list[Blocker](), list[Blocker]()
    locks = LockReport(state, now_ms, caller, partial(_activity_of, state, now_ms, caller))
    signals = () if task.parked else info.waits_for
    if task.state is TaskState.SUSPENDED and not task.parked:
        info, watched = _split_waits(state, info, partial(locks.awaited, task))
        blockers = _awaited(task, info) + watched
    elif task.state is TaskState.READY:
        ahead = _ahead_of(state.task_tables, queue, task)
        blockers = blockers_of(state, queue, task, workers, now_ms, ahead, caller)
        blockers += held_by_ancestors(state, task, now_ms, caller)
    if task.finished:
        found = _finished(state.level, task)
    elif task.state is TaskState.CLAIMED:
        found, blockers = report_limit_waits(state, task, now_ms, takes, caller)
        found.insert(0, _running(state.level, task, info))
    elif task.state is TaskState.SUSPENDED:
        found = _parked(state, task, info) if task.parked else [_suspended(info, watched)]
        agents = awaited_agents(state, task, signals, caller)
        found += [(one.reason, one.why) for one in agents[:_SHOWN_AGENTS]]
        blockers += agents
    else:
        found = _waiting(state, queue, task, info, ahead, blockers)
        if not workers:
            found.append((NO_WORKERS, no_workers(queue.name[1])))
        found += _stuck_workers(state, workers, caller)
        if at_capacity is not None and task.state is TaskState.READY:
            found += _loaded_workers(at_capacity(workers, now_ms), len(workers))
        found += _version_without_workers(state, task)
    if state.ctx.on_hold and not task.finished:
        found = [ON_HOLD, *[one for one in found if one != ON_HOLD]]
    relatives = relatives_of(state, task.serial, caller)
    found = pause_of(state.task_tables, task, info) + found + orphans_of(state.task_tables, task)
    found += cleanups_of(state.task_tables, task, relatives) + cleanup_waits(state, task, now_ms)
    blocked, child = _blocked_child(state, task, relatives, now_ms, caller)
    found += retry_refusal(state, task) + blocked + locks.stopping(task) + _stop_error(task)
    about_release, lead = _release(state, task, workers)
    found += locks.of(task, signals) + _uncounted(task) + _blocking(task) + about_release
    found += journal_findings(state, task) if reads_journal else []
    reasons = tuple(dict.fromkeys(reason for reason, _ in found))
    summary = f"Task {task_id}: {'; '.join(said for _, said in found if said)}."
    if (
        PARKED in reasons
        and not is_pinned(task)
        and (advice := split_advice(parked_reason(task))[1])
    ):
        summary += f" {advice}."  # to roll back
    held, lead = tuple(blockers), _completed(lead, state, task, child, blockers)
    return Explanation(
        task.state, summary, reasons, ahead, info.ready_in_ms, len(workers), held, relatives, lead
    )


def _completed(lead: Lead, state: State, task: Task, child: str, blockers: list[Blocker]) -> Lead:
    """Add the task to look at next, and the remedy of a task that cannot be retried."""
    holder = next((one.holder for one in blockers if one.holder), "")
    remedy = "REDRIVE_MAILBOX" if would_repeat_effects(state, task) else lead.remedy
    return lead._replace(task_id=child or holder, remedy=remedy)


def _split_waits(
    state: State, info: TaskInfo, lock_of: Callable[[str], Blocker | None]
) -> tuple[TaskInfo, list[Blocker]]:
    """Return a suspended task without its waits for board keys and locks, and those waits."""
    found = {
        name: awaited_key(state, info.task_id, name) or lock_of(name) for name in info.waits_for
    }
    others = tuple([name for name, blocker in found.items() if blocker is None])
    return info._replace(waits_for=others), [one for one in found.values() if one is not None]


def _activity_of(state: State, now_ms: int, caller: Grants | None, task: Task) -> str:
    """Return what the holder of a lock does, without following its own waits any further."""
    info = get_task(state, task.task_id, now_ms, task.queue[0])
    assert not isinstance(info, Rejected)
    if task.finished:
        return "has finished"
    if task.state is TaskState.CLAIMED:
        return f"is running on {info.worker or f'session {info.session_id}'}"
    if info.paused_by or task.is_at_rest:
        return "is paused"
    if task.parked:
        return "belongs to a paused workflow"
    if task.state is TaskState.SUSPENDED:
        said = _suspended(*_split_waits(state, info, partial(awaited_lock, state, task)))[1]
        return said.removeprefix("its handler ")
    if parked_reason(task):
        return "is parked"
    if task.state is TaskState.SCHEDULED:
        return f"continues in {duration_text(info.ready_in_ms)}"
    queue = state.queues[task.queue]
    ahead = _ahead_of(state.task_tables, queue, task)
    blockers = blockers_of(state, queue, task, workers_of(state, queue.name), now_ms, ahead, caller)
    if blockers and blockers[0].reason != BEHIND:
        return f"is blocked: {blockers[0].why}"
    return f"is ready in queue {task.queue[1]!r}"


def _loaded_workers(causes: dict[str, int], workers: int) -> list[tuple[str, str]]:
    count = sum(causes.values())
    if not count:
        return []
    who = f"{count} of {counted(workers, 'worker')} {'is' if count == 1 else 'are'}"
    return [("WORKERS_AT_CAPACITY", f"{who} at capacity, limited by {' or '.join(sorted(causes))}")]


def _blocked_child(
    state: State, task: Task, relatives: Relatives, now_ms: int, caller: Grants | None
) -> tuple[list[tuple[str, str]], str]:
    """Return what to say about the first child that needs a key or limit held by this task, and
    that child."""
    for child in () if task.finished else relatives.children:
        if not child.is_workflow:
            for one in held_by_ancestors(state, state.tasks[serial_of(child.id)], now_ms, caller):
                return [
                    ("CHILD_BLOCKED", f"its child {child.id} cannot start: {one.why}")
                ], child.id
    return [], ""


def _stop_error(task: Task) -> list[tuple[str, str]]:
    said = f"some of its work did not stop ({_first_line(task.stop_error)})"
    return [("STOP_ERROR", said)] if task.stop_error else []


def _blocking(task: Task) -> list[tuple[str, str]]:
    if task.needs is not None and is_ordered(task) and parked_reason(task):
        key = task.needs.concurrency_key
        what = f"mailbox {mailbox_in(key)!r}" if mailbox_in(key) else f"ordered key {key!r}"
        return [("BLOCKS_KEY", f"it blocks {what} while it is parked")]
    if task.needs is not None and is_holder(task) and parked_reason(task):
        key = task.needs.concurrency_key
        return [("BLOCKS_KEY", f"it blocks concurrency key {key!r} while it is parked")]
    if task.needs is None or not blocks_key(task):
        return []
    key = task.needs.concurrency_key
    return [("BLOCKS_KEY", f"it blocks ordered key {key!r} until it is retried or cancelled")]


def _release(state: State, task: Task, workers: list[int]) -> tuple[list[tuple[str, str]], Lead]:
    if not task.release or task.state is TaskState.COMPLETED:
        return [], NO_LEAD
    if task.pin is None or not is_pinned(task):
        return _fallback(state, task, workers), NO_LEAD
    releases, said = state.task_tables.releases, f"it is pinned to release {task.release}"
    is_unserved = workers and not any(releases.of_session(one, PINS_LABEL) for one in workers)
    needs, lead = "", NO_LEAD
    if is_unserved and not task.finished:
        needs = ", so it needs a worker with --pin-releases (the default of agentnode run)"
        lead = Lead(remedy="PIN_RELEASES")
    if task.pin.target:
        return [
            ("RELEASE", f"{said}, and moves to {task.pin.target} if it fits there{needs}")
        ], lead
    if task.pin.refused:
        move = f"its move to {task.pin.refused} was refused"
        said = f"{move}, because that release could not continue it; {said}"
    if task.finished or parked_reason(task):
        needs, lead = _way_to_fix(state, task)
    return [("RELEASE", ""), ("PINNED", said + needs)], lead


def _fallback(state: State, task: Task, workers: list[int]) -> list[tuple[str, str]]:
    releases = state.task_tables.releases
    if (task.queue[0], task.release) in releases.retired:
        return [
            ("RELEASE", f"its release {task.release} is retired, so it needs newer code to fit")
        ]
    if task.is_behind or task.is_bound:
        return [("RELEASE", f"it continues on its earlier release {task.release}")]
    if all(releases.of_session(one) in ("", task.release) for one in workers):
        return [("RELEASE", "")]  # no worker has another release to fall back from
    return [("RELEASE", f"it falls back on release {task.release} if newer code does not fit")]


def _way_to_fix(state: State, task: Task) -> tuple[str, Lead]:
    """Return how newer code reaches a pinned task that has failed or is parked, if it can help."""
    if retry_refusal(state, task) or return_cause(task) in NOT_CAUSED_BY_CODE:
        return "", NO_LEAD
    if state.level >= PARKING_MOVE_LEVEL:  # for a failed task, the client finds the run to retry
        retry = cited("coord task retry", task.task_id, ("--latest", True))
        lead = Lead(remedy="RETRY_LATEST", move=RETRY_LATEST) if task.finished else NO_LEAD
        return f", so a fix in newer code needs {lead.move or retry}", lead
    scope = ("--task", task.task_id) if task.flow is None else ("--workflow", "ID")
    move = cited("coord deployment move", task.release, "NEW", scope)
    return f", so a fix in the code needs {move}", Lead(move=move)


def _uncounted(task: Task) -> list[tuple[str, str]]:
    if task.spending is None or not task.spending.uncounted:
        return []
    charges = [f"{amount} to {name!r}" for name, amount in sorted(task.spending.uncounted.items())]
    said = f"it charged {', '.join(charges)}, but no budget of that name applies to it"
    return [("UNCOUNTED_CHARGE", f"{said} (create one with `coord limit set NAME --budget N`)")]


def _stuck_workers(
    state: State, workers: list[int], caller: Grants | None
) -> list[tuple[str, str]]:
    """Return what to say about workers of the queue whose slots hang."""
    sessions = [state.sessions[session_id] for session_id in workers]
    hanging = [one for one in sessions if one.stuck]
    if not hanging:
        return []
    slots = sum(one.slots for one in hanging)
    stuck = [task_id for one in hanging for task_id in one.stuck]
    shown = stuck if caller is None else [one for one in stuck if _may_name(state, one, caller)]
    some = ", ".join(shown[:_SHOWN_STUCK]) or "other tasks"
    more = ", ..." if shown and len(stuck) > len(shown[:_SHOWN_STUCK]) else ""
    said = f"stuck handlers of {some}{more} occupy {len(stuck)} of {slots} slots on "
    return [("STUCK_SLOTS", f"{said}{hanging[0].name!r}" + (" and others" if hanging[1:] else ""))]


def _may_name(state: State, task_id: str, caller: Grants) -> bool:
    task = state.tasks.get(serial_of(task_id))
    return task is not None and sees(caller, task.queue)


def _finished(level: int, task: Task) -> list[tuple[str, str]]:
    if task.state is TaskState.COMPLETED:
        return [("FINISHED", "it has completed")]
    error = _first_line(error_text(task))
    if task.state is TaskState.CANCELLED:
        why = (
            f"; its last error before that was: {error}"
            if is_earlier_error(task)
            else f" ({error})"
        )
        return [("FINISHED", f"it was cancelled{why if error else ''}")]
    reason, said = _cause_of_death(level, task, error)
    return [("FINISHED", ""), (reason, f"it is dead: {said}")]


def _cause_of_death(level: int, task: Task, error: str) -> tuple[str, str]:
    used, remark = _attempts(level, task)
    tried = f"{used} attempts used, {remark}" if remark else f"{used} attempts used"
    last = error or "no error reported"
    if error_cause(task) == "NOT_STARTED":
        return "NOT_STARTED", f"{error} after it became ready; {tried}"
    if error_cause(task) == "TOTAL_TIMEOUT":
        return "TOTAL_TIMEOUT", f"{error}; {tried}"
    if level >= LOST_LEASES_LEVEL and task.lost_leases >= lost_leases_allowed(task):
        return "LOST_LEASES", (
            f"it lost {counted(task.lost_leases, 'lease')}, the maximum allowed ({tried}); {last}"
        )
    if task.attempt >= attempts_allowed(level, task):
        return "ATTEMPTS_USED", f"{last}; it ran out of attempts ({tried})"
    return "PERMANENT_ERROR", f"{last}; its worker reported a non-retryable error ({tried})"


def _attempts(level: int, task: Task) -> tuple[str, str]:
    """Return the attempts that count against `max_attempts`, as in "2 of 3", and a remark about
    those that ended with a lost lease or an overload."""
    most = task.options.max_attempts
    free = attempts_allowed(level, task) - most
    kinds = (task.lost_leases, "with a lost lease"), (task.overloads, "ended by overload")
    remark = " and ".join(f"{count} {kind}" for count, kind in kinds if count)
    return f"{task.attempt - free} of {most}", f"not counting {remark}" if free else remark


def _running(level: int, task: Task, info: TaskInfo) -> tuple[str, str]:
    who = info.worker or f"session {info.session_id}"
    used, remark = _attempts(level, task)
    attempt = f"{used} ({remark})" if remark else used
    return (
        "RUNNING",
        f"attempt {attempt} is running on {who}, and its lease expires in "
        f"{duration_text(info.lease_remaining_ms)}",
    )


def _awaited(task: Task, info: TaskInfo) -> list[Blocker]:
    """Return the signals that end the wait of a suspended task. If it waits only for an answer,
    return the one that names the question."""
    wait = task.wait if info.waits_for else None
    names = questions_in(wait.names) if wait is not None and wait.key else []
    return [_blocker_of(info.task_id, name) for name in names or info.waits_for]


def _blocker_of(task_id: str, name: str) -> Blocker:
    if child := child_in_signal(name):
        name, what, when = child, "this child", "the child finishes"
    elif mailbox := mailbox_in(name):
        name, what = mailbox, "a message in this mailbox"
        when = f"a message is sent: {command_line('coord mailbox send', mailbox, 'VALUE')}"
    elif approval := approval_in(name):
        name, what = approval[1], "this approval"
        when = f"a person decides: review it with {command_line('coord task approvals', task_id)}"
    elif name.startswith(REPLY):
        name, what, when = f"request {name[len(REPLY) :]}", "a reply", "its receiver replies"
    else:
        what = "this signal"
        when = f"the signal is sent: {command_line('coord task signal', task_id, name)}"
    return Blocker("dependency", name, "WAITING", f"its handler is waiting for {what}", when)


def _parked(state: State, task: Task, info: TaskInfo) -> list[tuple[str, str]]:
    is_held = task.is_at_rest or task.serial in state.task_tables.family.controls.held.rows
    if info.place is None or is_held:
        return []
    paused = repr(info.place.workflow_id)
    return [("WORKFLOW_PAUSED", f"workflow {paused} or one of its parents is paused")]


def _suspended(info: TaskInfo, watched: list[Blocker]) -> tuple[str, str]:
    children = [child for name in info.waits_for if (child := child_in_signal(name))]
    mailboxes = [repr(mailbox) for name in info.waits_for if (mailbox := mailbox_in(name))]
    requests = [name[len(REPLY) :] for name in info.waits_for if name.startswith(REPLY)]
    others = [name for name in info.waits_for if not (child_in_signal(name) or mailbox_in(name))]
    approvals = [repr(approval[1]) for name in others if (approval := approval_in(name))]
    others = [name for name in others if not approval_in(name)]
    names = " or ".join([repr(name) for name in others if not name.startswith(REPLY)])
    awaited = [f"its child {' or '.join(children)}"] if children else []
    awaited += [f"a message in mailbox {' or '.join(mailboxes)}"] if mailboxes else []
    awaited += [f"the reply to request {' or '.join(requests)}"] if requests else []
    awaited += [f"approval {' or '.join(approvals)}"] if approvals else []
    awaited += [f"the signal {names}"] if names else []
    awaited += [one.why.removeprefix(WAITING_FOR) for one in watched]
    if not awaited:
        return "SLEEPING", f"its handler is sleeping for another {duration_text(info.ready_in_ms)}"
    most = f" (times out in {duration_text(info.ready_in_ms)})" if info.ready_in_ms else ""
    return "WAITING", f"its handler is waiting for {' or '.join(awaited)}{most}"


def _waiting(
    state: State, queue: Queue, task: Task, info: TaskInfo, ahead: int, blockers: list[Blocker]
) -> list[tuple[str, str]]:
    found = []
    if task.serial in state.lock_tables.blocks.stopping:  # the time of its retry is unknown
        error = _first_line(error_text(task)) if task.given_back is None else ""
        found.append(("STOPPING", f"it was interrupted ({error})" if error else ""))
    elif task.state is TaskState.SCHEDULED:
        found.append(_scheduled(state, task, info))
    if task.given_back is not None:
        if not parked_reason(task):
            found.append(_given_back(state, task.given_back))
        else:
            found.insert(0, _rejected(task, task.given_back))
    if queue.paused:
        found.append(("QUEUE_PAUSED", _paused(state, queue)))
    if task.state is TaskState.READY:
        held = [(one.reason, one.why) for one in blockers if one.reason not in _SAID_APART]
        found += [one for one in held if one[0] != PARKED or not has_changed(task)]
        if ahead:
            found.append((BEHIND, behind(ahead)))
        elif not held and not queue.paused:
            found.append(("NEXT", "it is next in its queue"))
    return found


def _retry_budget(state: State, task: Task) -> str:
    retries = state.task_tables.retries.get(task.queue)
    if retries is None or retries.rate is None:
        return ""
    return f"; its queue allows at most {retries.rate.count} retries per minute"


def _paused(state: State, queue: Queue) -> str:
    """The words for a paused queue, with the task that has paused it."""
    said = f"queue {queue.name[1]!r} is paused"
    retries = state.task_tables.retries.get(queue.name)
    if retries is None or not retries.paused_by:
        return said
    said += f" because {task_id_of(retries.paused_by)} ran out of attempts"
    task = state.tasks.get(retries.paused_by)
    error = "" if task is None else _first_line(error_text(task))
    return f"{said} (last error: {error})" if error else said


def _first_line(error: str) -> str:
    return _shortened(error.strip().partition("\n")[0])


def _shortened(error: str) -> str:
    """Cut a long error after a sentence or a word in its second half, and mark the cut."""
    if len(error) <= _MAX_ERROR_CHARS:
        return error
    ends = (error.rfind(one, _MAX_ERROR_CHARS // 2, _MAX_ERROR_CHARS) for one in (". ", "; ", " "))
    return f"{error[: next((end for end in ends if end > 0), _MAX_ERROR_CHARS)]} [...]"


def _given_back(state: State, given_back: GivenBack) -> tuple[str, str]:
    worker, reason, at_wall_ms, _ = given_back
    ago_s = max(0, state.wall_ms - at_wall_ms) // 1_000
    return "GIVEN_BACK", f"worker {worker or '(unnamed)'} released it {ago_s} s ago: {reason}"


def _rejected(task: Task, given_back: GivenBack) -> tuple[str, str]:
    worker, cause = given_back.worker, return_cause(task)
    reason = shown_reason(given_back.reason, cause)
    if cause == ReturnCause.LOST_LOCK:  # the reason names the remedies
        return PARKED, f"it is parked because {reason}"
    remedy = general_remedy(is_pinned=is_pinned(task))
    if has_changed(task):
        remedy = remedy_for(task.task_id, cause, is_pinned=is_pinned(task))
    elif is_foreign(task):
        remedy = "it resumes on a worker like the one that began it"
    elif version := version_in(task.needs):
        remedy = f"it resumes once `coord deployment move` moves it off version {version!r}"
    obstacle = split_advice(reason)[0]
    return PARKED, f"it is parked because {obstacle} (worker {worker or '(unnamed)'}); {remedy}"


def _version_without_workers(state: State, task: Task) -> list[tuple[str, str]]:
    version = version_in(task.needs)
    if not version or state.task_tables.scheduling.versions.use_of(task.queue[0], version).workers:
        return []
    said = f"it is pinned to version {version!r}, which has no workers"
    return [("VERSION", f"{said}: start one, or use `coord deployment move`")]


def _scheduled(state: State, task: Task, info: TaskInfo) -> tuple[str, str]:
    if task.options.not_before_unix_ms > state.wall_ms:
        return "NOT_BEFORE", f"it is scheduled to start in {duration_text(info.ready_in_ms)}"
    if error := error_text(task):
        tried = (
            f"it will be retried in {duration_text(info.ready_in_ms)} because attempt "
            f"{task.attempt} failed"
        )
        return "BACKOFF", f"{tried} ({_first_line(error)}){_retry_budget(state, task)}"
    return "DELAYED", f"it is delayed for another {duration_text(info.ready_in_ms)}"


def _ahead_of(tables: TaskTables, queue: Queue, task: Task) -> int:
    """Return how many ready tasks like this one the queue hands out before it."""
    gates = gates_for(tables.scheduling, task)
    return queue.ready.ahead_of(task.type, task.needs, rank_of(queue, task), gates)
