"""The commands of `ctx.approve`: request, withdraw and decide.

The handler records a request, and waits for the signal that carries the decision. Only
`DecideApproval` can send that signal. The first decision is final. Since the request says who may
decide, the handler of that command checks access."""

from __future__ import annotations

import json
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Thing, Verb
from coord.core.base.bounds import (
    MAX_TOKEN,
    check_bytes,
    check_duration,
    check_range,
    check_utf8_size,
    invalid,
    too_many,
    validate_name,
)
from coord.core.base.context import Context
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.request import Done
from coord.core.base.values import Value
from coord.core.blobs.attaching import OUTCOME, check_upload, take_upload, use_up
from coord.core.domain import CommandSpec, always, under_way
from coord.core.journal.approvals import Request, has_lost_request, request_at, requests_of
from coord.core.journal.calls import (
    JournalCall,
    Recorded,
    open_call,
    record_call,
    settle_call,
    validate_call,
)
from coord.core.journal.queries import journal_of
from coord.core.journal.state import APPROVAL, Entry, EntryState, JournalTables, add_entry
from coord.core.state import State
from coord.core.tasks.accounting import grow_journal
from coord.core.tasks.asking import Terms, index_request
from coord.core.tasks.attempts.leases import ItemOutcome, held_under, settle_task
from coord.core.tasks.commands.shared import HOLDS
from coord.core.tasks.errors import task_finished, task_not_found
from coord.core.tasks.events import Change
from coord.core.tasks.lifecycle.hedges import is_hedged
from coord.core.tasks.lifecycle.waking import Wakeup, wake
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.sparing import is_spared
from coord.core.tasks.states import SUSPENDED
from coord.core.waits import errors
from coord.core.waits.queries import obstacle, why_closed
from coord.core.waits.state import WaitTables

MAX_ROLES: Final = 16
_MAX_NAME_BYTES: Final = 128  # leaves space for the rest of the signal's name
_MAX_SUMMARY_BYTES: Final = 1_024
_COMMAND_US: Final = 50
_REQUEST_US: Final = 8  # to examine one request of a task
_HEDGED: Final = (
    "a hedged task cannot use ctx.approve, because its second copy would ask again: remove"
    " hedge_after_ms, or move the call to the parent"
)


@dataclass(slots=True)
class RequestApproval:
    """Record a request: see coord.v1.RequestApprovalRequest."""

    name: str
    content: Value
    summary: str
    roles: tuple[str, ...]
    timeout_ms: int
    call: JournalCall


def _validate_request(command: RequestApproval, level: int) -> Rejected | None:
    if len(command.roles) > MAX_ROLES:
        return too_many("roles", MAX_ROLES, "items", len(command.roles))
    for role in command.roles:
        if refused := validate_name("roles", role):
            return refused
    return (
        check_utf8_size("name", command.name, _MAX_NAME_BYTES)
        or validate_name("name", command.name)
        or check_bytes("content", command.content, LIMITS.max_payload_bytes)
        or check_utf8_size("summary", command.summary, _MAX_SUMMARY_BYTES)
        or check_duration("timeout_ms", command.timeout_ms)
        or validate_call(command.call)
    )


def _request(ctx: Context, tables: WaitTables, command: RequestApproval) -> Rejected | Recorded:
    journals, blobs, content = tables.journals, tables.journals.tasks.blobs, command.content
    ends_at_ms = ctx.now_ms + command.timeout_ms if command.timeout_ms else 0
    detail = Terms(command.roles, command.summary, ends_at_ms).detail()
    task = open_call(ctx, journals, command.call, content, detail)
    if isinstance(task, Recorded):
        use_up(ctx, blobs, content)
    if not isinstance(task, Task):
        return task
    if is_hedged(journals.tasks, task):
        return invalid("hedged", _HEDGED)
    if missing := check_upload(ctx, blobs, content):
        return missing
    take_upload(ctx, blobs, content, task.serial, OUTCOME)
    signal = _unused_signal(ctx, journals, task, command.name)
    recorded = record_call(ctx, journals, task, command.call, content, detail, signal=signal)
    journals.tasks.events.note(Change.REQUESTED, task, recorded.number)
    return recorded


def _unused_signal(ctx: Context, tables: JournalTables, task: Task, name: str) -> str:
    """Return the signal for a new request. Lower feature levels accepted signals of any name, and
    none of those may pass for a decision."""
    journal = tables.journals.get(task.serial)
    signals = None if journal is None else journal.signals
    while True:
        signal = f"{APPROVAL}{ctx.next_revision()}:{name}"
        if signals is None or not (signal in signals.unread or signal in signals.by_id):
            return signal


@dataclass(slots=True)
class WithdrawApproval:
    """Withdraw the request that `call` has recorded, if any. With `reopen`, undo that."""

    reopen: bool
    call: JournalCall


def _validate_withdraw(command: WithdrawApproval, level: int) -> Rejected | None:
    return validate_call(command.call)


def _withdraw(ctx: Context, tables: WaitTables, command: WithdrawApproval) -> Rejected | Done:
    journals, call = tables.journals, command.call
    held = held_under(ctx, journals.tasks, call.task_id, call.fencing_token)
    if isinstance(held, ItemOutcome):
        assert held.rejected is not None
        return held.rejected
    task = held[0]
    journal = journals.journals.get(task.serial)
    request = journal and request_at(journals, task.serial, journal.steps.get(call.key, 0))
    if request:
        entry = journals.entries.edit((task.serial, request.number))
        detail = request.terms._replace(withdrawn=not command.reopen).detail()
        grow_journal(journals.tasks, task, len(detail) - len(entry.detail))
        entry.detail = detail
        if request.decision is None:
            index_request(ctx, journals.tasks, task, request.number, entry.signal, detail)
        task.mod_revision = ctx.next_revision()
    return Done(task.mod_revision)


@dataclass(slots=True)
class DecideApproval:
    """Answer a request: see coord.v1.DecideApprovalRequest."""

    task_id: str
    name: str
    approve: bool
    request_id: int = 0
    by: str = ""
    reason: str = ""


class ApprovalDecided(NamedTuple):
    """The request that a decision has answered."""

    request_id: int


def _validate_decide(command: DecideApproval, level: int) -> Rejected | None:
    return (
        validate_name("task_id", command.task_id)
        or validate_name("name", command.name)
        or check_range("request_id", command.request_id, 0, MAX_TOKEN)
        or validate_name("by", command.by, empty_allowed=True)
        or check_utf8_size("reason", command.reason, LIMITS.max_error_bytes)
    )


def _decide(
    ctx: Context, tables: WaitTables, command: DecideApproval
) -> Rejected | ApprovalDecided:
    journals, caller = tables.journals, ctx.caller
    task = journals.tasks.task_here(ctx, command.task_id)
    if task is None:
        return task_not_found(command.task_id)
    named = requests_of(journals, task.serial, command.name)
    is_hidden = caller is not None and not caller.may(Verb.READ, Thing.QUEUE, task.queue)
    if is_hidden and all(obstacle(caller, task, one) for one in named):
        return task_not_found(command.task_id)
    request = _select(ctx, journals, task, named, command)
    if isinstance(request, Rejected):
        return request
    user = command.by if caller is None else caller.user
    if why := obstacle(caller, task, request):
        return errors.may_not_decide(task, request, user, why)
    if (earlier := request.decision) is not None:
        if (earlier.approved, earlier.by) != (command.approve, user):
            return errors.already_decided(task, request.name, earlier)
    elif why := why_closed(ctx, task, request):
        return errors.not_pending(task, request.name, why)
    else:
        _deliver(ctx, journals, task.serial, request.entry.signal, user, command)
        journals.tasks.events.note(Change.DECIDED, task, request.number)
    return ApprovalDecided(request.request_id)


def _select(
    ctx: Context, tables: JournalTables, task: Task, named: list[Request], command: DecideApproval
) -> Request | Rejected:
    """Return the request with the command's ID. Without an ID, only the first request of a name can
    be decided, because the decision may be a late or repeated answer to an earlier one. If none is
    pending, return the newest."""
    if command.request_id:
        found = [one for one in named if one.request_id == command.request_id]
        return found[0] if found else errors.not_pending(task, command.name, "replaced")
    pending = [one for one in named if not why_closed(ctx, task, one)]
    if (
        pending
        and not is_spared(ctx, tables.tasks, task.serial)
        and (len(named) > 1 or has_lost_request(tables, task.serial, command.name))
    ):
        return errors.needs_request_id(task, command.name, pending)
    if len(pending) > 1:
        return errors.ambiguous(task, command.name, len(pending))
    if named:
        return (pending or named)[-1]
    return task_finished(task) if task.finished else errors.not_pending(task, command.name, "early")


def _deliver(
    ctx: Context, tables: JournalTables, serial: int, signal: str, by: str, command: DecideApproval
) -> None:
    """Add the decision to the journal. No limit applies, since each request has at most one."""
    tasks = tables.tasks
    task = tasks.tasks.edit(serial)
    if task.wait is not None and (not task.wait.key or signal in task.wait.names):
        if task.state is SUSPENDED and not task.parked:
            wake(ctx, tasks, task, Wakeup.SIGNAL)
        task.wait = None  # with its deadline: the decision counts however late a worker reads it
    task.mod_revision = ctx.next_revision()
    decision = {"approved": command.approve, "by": by}
    value = json.dumps({**decision, "reason": command.reason}).encode()
    state, detail = int(EntryState.SIGNAL), json.dumps(decision)
    add_entry(ctx, tables, task, Entry(signal, state, value, 0, 0, "", ctx.wall_ms, signal, detail))


def _settle_holder(
    ctx: Context, tables: WaitTables, command: RequestApproval | WithdrawApproval
) -> None:
    settle_call(ctx, tables.journals, command.call)


def _settle_decided(ctx: Context, tables: WaitTables, command: DecideApproval) -> None:
    settle_task(ctx, tables.journals.tasks, serial_of(command.task_id))


def _holder_cost(state: State, namespace: str, command: object) -> int:
    return _COMMAND_US


def _decide_cost(state: State, namespace: str, command: DecideApproval) -> int:
    journal = journal_of(state).journals.get(serial_of(command.task_id))
    if journal is None:
        return _COMMAND_US
    searched = 0 if command.request_id else len(journal.steps)  # for discarded requests
    return _COMMAND_US + _REQUEST_US * len(journal.approvals or ()) + searched


def _subject(command: DecideApproval) -> str:
    return f"{command.task_id} {'approve' if command.approve else 'reject'} {command.name}"


COMMANDS: Final[tuple[CommandSpec, ...]] = (
    CommandSpec(
        RequestApproval,
        _request,
        access=Access("coord.v1.Waits/RequestApproval", HOLDS),
        validate=_validate_request,
        settle=_settle_holder,
        cost=_holder_cost,
        grows=always,
        continues=under_way,
    ),
    CommandSpec(
        WithdrawApproval,
        _withdraw,
        access=Access("coord.v1.Waits/WithdrawApproval", HOLDS),
        validate=_validate_withdraw,
        settle=_settle_holder,
        cost=_holder_cost,
    ),
    CommandSpec(
        DecideApproval,
        _decide,
        access=Access("coord.v1.Waits/DecideApproval", (), _subject, audited=always),
        validate=_validate_decide,
        settle=_settle_decided,
        cost=_decide_cost,
    ),
)
