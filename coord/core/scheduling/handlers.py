"""Named limits and workers, changed while tasks run and wait.

A change holds from the next task that is handed out. What runs is left alone: if more is in use
than a changed limit allows, or than a worker still offers, nothing is let through until it fits."""

from __future__ import annotations

from coord.core.base.access import Verb
from coord.core.base.context import Context
from coord.core.base.holdings import SessionEnd
from coord.core.base.names import Name
from coord.core.base.refusal import (
    Rejected,
    limit_exceeded,
    session_not_found,
    session_required,
)
from coord.core.base.request import Done, labels_of
from coord.core.scheduling import limits, rates
from coord.core.scheduling.breakers import Breaker
from coord.core.scheduling.budgets import Budget
from coord.core.scheduling.commands import (
    DeleteLimit,
    DrainWorker,
    PauseLimit,
    SetLimit,
    SetWorker,
)
from coord.core.scheduling.events import SchedulingEvent
from coord.core.scheduling.keys import begin_rekeying, pause_key, rebuild_keys
from coord.core.scheduling.kinds import WORKER
from coord.core.scheduling.limits import Limit
from coord.core.scheduling.rates import Rate
from coord.core.scheduling.refusals import limit_has_no_keys, limit_not_found
from coord.core.scheduling.sizes import worker_size
from coord.core.scheduling.tables import SchedulingTables
from coord.core.scheduling.versions import VERSION_LABEL, AppVersion
from coord.core.scheduling.workers import Worker
from coord.core.sessions.liveness import is_open_here, known_session


def set_limit(ctx: Context, tables: SchedulingTables, command: SetLimit) -> Rejected | Done:
    """Define a limit, or change it."""
    name = ctx.name(command.name)
    if name not in tables.limits:
        most = ctx.limits.max_limits
        if len(tables.limits) >= most:
            return limit_exceeded("named_limits", most)
        tables.limits.insert(name, Limit(name))
    limit, wanted = tables.limits.edit(name), limit_in(name, command)
    if limit.by or wanted.by:
        _set_keyed(ctx, tables, limit, wanted)
    else:
        limits.adopt(limit, wanted, ctx.now_ms)
    ctx.announce(SchedulingEvent.LIMIT_FREED, name)
    return Done(ctx.next_revision())


def _set_keyed(ctx: Context, tables: SchedulingTables, limit: Limit, wanted: Limit) -> None:
    """Change a limit that has keys, or will have some. What was used of it does not count for its
    keys, nor the other way round."""
    if limit.by == wanted.by and limits.are_alike(limit, wanted):
        return
    before, limit.by = limit.by, wanted.by
    limit.version = ctx.revision + 1  # which the change is about to take
    limit.rate = limit.budget = limit.breaker = None
    limits.adopt(limit, wanted, ctx.now_ms)
    begin_rekeying(ctx, tables, limit.name, before)


def limit_in(name: Name, command: SetLimit) -> Limit:
    """The limit that a command defines, with nothing used of it."""
    limit = Limit(name, command.slots, by=command.by)
    if command.has_rate:
        count, period_ms = command.rate, command.period_ms
        burst = command.burst or rates.default_burst(count, period_ms)
        limit.rate = Rate(count, period_ms, burst)
    if command.budget is not None:
        limit.budget = Budget(command.budget, command.budget_period_ms)
    if command.has_breaker:
        numbers = (command.min_calls, command.open_ms, command.window_ms)
        limit.breaker = Breaker(command.failures_permille, *numbers)
    return limit


def delete_limit(ctx: Context, tables: SchedulingTables, command: DeleteLimit) -> Rejected | Done:
    """Forget a limit. Tasks that wait for it are free to go."""
    name = ctx.name(command.name)
    if name not in tables.limits:
        return limit_not_found(command.name)
    limit = tables.limits.remove(name)
    if limit.by:
        begin_rekeying(ctx, tables, name, limit.by)
    ctx.announce(SchedulingEvent.LIMIT_FREED, name)
    return Done(ctx.next_revision())


def pause_limit(ctx: Context, tables: SchedulingTables, command: PauseLimit) -> Rejected | Done:
    """Stop what names a limit, or has one key of it, from being handed out, for a while."""
    name = ctx.name(command.name)
    if name not in tables.limits:
        return limit_not_found(command.name)
    limit = tables.limits.edit(name)
    if command.only_key is None:
        limit.paused_until_ms = ctx.now_ms + command.for_ms if command.for_ms else 0
        ctx.announce(SchedulingEvent.LIMIT_FREED, name)
    elif limit.by:
        pause_key(ctx, tables, (name, limit.by, command.only_key), command.for_ms)
    else:
        return limit_has_no_keys(command.name)
    return Done(ctx.next_revision())


def set_worker(
    ctx: Context, tables: SchedulingTables, command: SetWorker, session_id: int
) -> Rejected | Done:
    """Take down what the worker of a session offers now."""
    if not session_id:
        return session_required("declaring_a_worker")
    labels = command.labels
    if command.version:
        queues = tuple(tables.sessions.sessions[session_id].queues)
        declared = AppVersion(command.version, queues, command.types)
        version = tables.versions.declare(ctx, declared, Verb.WORK)
        if isinstance(version, Rejected):
            return version
        labels = {**labels, VERSION_LABEL: command.version}
    worker = _worker_for_edit(tables, session_id)
    tables.workers_size -= worker_size(worker)
    tables.versions.count(ctx.namespace, worker.version, workers=-1)
    tables.versions.count(ctx.namespace, command.version, workers=1)
    worker.version = command.version
    taken = {name: amount - worker.free[name] for name, amount in worker.resources}
    taken |= {name: -free for name, free in worker.free.items() if name not in taken}
    worker.types = tuple(sorted(command.types))
    worker.labels = labels_of(labels)
    worker.resources = tuple(sorted(command.resources.items()))
    worker.free = dict(worker.resources)
    for name, amount in taken.items():
        if amount:
            worker.free[name] = worker.free.get(name, 0) - amount
    worker.suits.clear()
    tables.workers_size += worker_size(worker)
    if command.slots is not None:
        tables.sessions.sessions.edit(session_id).slots = command.slots
    tables.sessions.workers_version += 1
    ctx.announce(SchedulingEvent.WORKER_CHANGED, str(session_id))
    return Done(ctx.next_revision())


def drain_worker(ctx: Context, tables: SchedulingTables, command: DrainWorker) -> Rejected | Done:
    """Hand a worker nothing more, or something again. It keeps what it has."""
    if not is_open_here(ctx, tables.sessions, command.session_id):
        return session_not_found(command.session_id)
    worker = _worker_for_edit(tables, command.session_id)
    worker.draining = command.draining
    tables.sessions.workers_version += 1
    ctx.announce(SchedulingEvent.WORKER_CHANGED, str(command.session_id))
    return Done(ctx.next_revision())


def note_code(tables: SchedulingTables, session_id: int, code: str) -> str:
    """Record the fingerprint of a worker's code, unless it has one. Return the one that holds."""
    worker = _worker_for_edit(tables, session_id)
    if not worker.code:
        worker.code = code
        tables.workers_size += len(code)
        tables.sessions.workers_version += 1
    return worker.code


def _worker_for_edit(tables: SchedulingTables, session_id: int) -> Worker:
    """The offer of a session; until it declares one, it handles all types and has its labels."""
    if session_id not in tables.workers:
        session = tables.sessions.sessions[session_id]
        worker = Worker(session_id, labels=session.labels)
        tables.workers.insert(session_id, worker)
        tables.workers_size += worker_size(worker)
        tables.sessions.hold(session_id, WORKER, session_id)
    return tables.workers.edit(session_id)


def forget_worker(ctx: Context, tables: SchedulingTables, session_id: int, why: SessionEnd) -> None:
    """The session of the worker ends."""
    tables.sessions.let_go(session_id, WORKER, session_id)
    worker, session = tables.workers.remove(session_id), tables.sessions.sessions[session_id]
    tables.workers_size -= worker_size(worker)
    tables.versions.count(session.namespace, worker.version, workers=-1)
    if worker.code:  # other workers may try the payloads that it has rejected
        tables.sessions.workers_version += 1
        for queue in session.queues:
            ctx.announce(SchedulingEvent.REJECTIONS_ENDED, (session.namespace, queue))


def rebuild(ctx: Context, tables: SchedulingTables) -> None:
    """Derive what sessions hold. The domain of tasks notes what running tasks have."""
    for session_id, worker in tables.workers.items():
        known_session(tables.sessions, session_id)
        tables.workers_size += worker_size(worker)
        tables.sessions.hold(session_id, WORKER, session_id)
    rebuild_keys(ctx, tables)
