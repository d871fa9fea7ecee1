"""The replicated state machine: it takes batches and returns replies and events.

It is pure and deterministic: the same batches give the same state, replies and events on every
node. `apply` advances time, processes what is due, and then handles the requests in order. A
handler first checks everything and then changes the state in steps that cannot fail, so a refused
command changes nothing. An exception that leaves `apply` is a bug, and the node must stop."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from coord.core.auth.authorize import Guard
from coord.core.base.bounds import validate_request_id
from coord.core.base.context import Context
from coord.core.base.levels import BOUNDS_LEVEL, EXACT_RESTORE_LEVEL, HIGHEST_LEVEL, REASONS_LEVEL
from coord.core.base.limits import LIMITS, Limits
from coord.core.base.refusal import session_not_found
from coord.core.batch import Applied, Batch, Command, Reply, Request
from coord.core.cluster.hold import store_held_time
from coord.core.digest import Digester, digest
from coord.core.domain import CommandSpec, Domain
from coord.core.domains import DOMAINS, REGISTRY
from coord.core.legacy import before_level_2
from coord.core.preconditions import FINGERPRINTS, check_expected
from coord.core.registry import Bound, Registry
from coord.core.restore import continue_restore
from coord.core.sessions.dedupe import find_reply, keep_reply
from coord.core.sessions.liveness import touch
from coord.core.snapshot import GivenNamedRow, StateView, restore
from coord.core.state import State


class Machine:
    """The state machine of one node. It is not thread-safe: one event loop owns it."""

    def __init__(
        self,
        state: State | None = None,
        limits: Limits = LIMITS,
        domains: tuple[Domain, ...] = DOMAINS,
    ) -> None:
        registry = _registry_of(domains)
        self._registry = registry
        self.state = state or registry.new_state(limits)
        self._ctx = self.state.ctx
        self._bound = registry.bind(self.state)
        self._guard = Guard(self.state, registry)

    @property
    def revision(self) -> int:
        return self.state.revision

    @property
    def now_ms(self) -> int:
        """Cluster time as of the last batch."""
        return self.state.now_ms

    def apply(self, batch: Batch) -> Applied:
        """Apply one log entry. Return one reply for each request, and the events, both in order."""
        ctx, bound = self.state.ctx, self._bound
        level = ctx.level
        ctx.start_batch(batch.now_ms, batch.wall_ms)
        if ctx.on_hold:
            _pass_time_on_hold(self.state, bound)
        else:
            _expire_due(ctx, bound)
        if _has_chores(bound):
            _run_chores(ctx, bound)
        identity, handle = self._guard.tables, self._handle
        replies = [
            # A bootstrap guards what comes behind it.
            self._handle_guarded(request) if identity.guarded else handle(request)
            for request in batch.requests
        ]
        if ctx.level != level:
            for domain in self._registry.domains:
                if domain.level_raised is not None:
                    domain.level_raised(ctx, self.state.parts[domain.name], level)
        return Applied(replies, ctx.events, ctx.revision, ctx.refs.take_new())

    @property
    def has_chores(self) -> bool:
        """True if any unfinished work is left for the next entries."""
        return _has_chores(self._bound)

    def next_deadline_ms(self, until_ms: int) -> int | None:
        """Return the stamp with which an empty batch would change something, if that is not
        after `until_ms`. Otherwise return a time after `until_ms` at which to ask again, or None if
        nothing will ever be due."""
        ctx = self.state.ctx
        if ctx.restoring or _has_chores(self._bound):
            return ctx.session_ms
        return ctx.next_timer_ms(until_ms)

    def freeze(self) -> StateView:
        """Return a view of the current state, to be read in slices while batches are applied."""
        return StateView(self.state)

    def digest(self) -> str:
        """Return a digest that is equal on two nodes exactly if their states are equal. Blocks
        until the whole state is digested."""
        return digest(self.state)

    def digest_slices(self) -> Digester:
        """Return an iterator that computes the digest of the current state slice by slice."""
        return Digester(self.state)

    @staticmethod
    def from_rows(
        rows: Iterable[GivenNamedRow],
        limits: Limits = LIMITS,
        domains: tuple[Domain, ...] = DOMAINS,
    ) -> Machine:
        """Return a state machine restored from the rows that `freeze` gave. Raises
        SnapshotFormatError if they are not such rows."""
        return Machine(restore(rows, limits, _registry_of(domains)), limits, domains)

    def _handle_guarded(self, request: Request) -> Reply:
        return self._guard.admit(request) or self._handle(request)

    def _handle(self, request: Request) -> Reply:
        command, request_id, ctx = request.command, request.request_id, self._ctx
        registry, level = self._registry, ctx.level
        spec, tables = self._bound.commands[type(command)]
        if level < HIGHEST_LEVEL:
            registry.trim(command, level)
        refused = spec.validate(command, level) or validate_request_id(request_id)
        if refused is not None:
            return refused
        namespace = ctx.namespace = request.namespace
        session_id = ctx.session_id = 0 if request_id is None else request_id.session_id
        if not ctx.expiries_left and spec.settle is not None:
            spec.settle(ctx, tables, command)
            _follow(ctx, self._bound)
        if request_id is None or not session_id:
            return self._dispatch(spec, tables, command)
        sessions = self.state.session_tables
        session = sessions.sessions.get(session_id)
        now_ms = ctx.now_ms + ctx.held_ms  # `session_ms`, without a call
        if session is None or session.expires_at_ms <= now_ms or session.namespace != namespace:
            return self._told(session_not_found(session_id))
        sessions.sessions.edit(session_id)
        touch(ctx, session)
        sequence = request_id.sequence
        if not sequence:
            return self._dispatch(spec, tables, command)
        digest_of = registry.digest_of
        reply = find_reply(ctx, sessions, session, request_id, command, digest_of)
        if reply is None:
            reply = self._dispatch(spec, tables, command)
            # The command may have closed its own session.
            if sessions.sessions.get(session_id) is session:
                keep_reply(ctx, sessions, session, sequence, reply, command, digest_of)
        return reply

    def _dispatch(self, spec: CommandSpec, tables: Any, command: Command) -> Reply:
        """Apply a command, if the rules allow it or none hold."""
        ctx = self._ctx
        guard = self._guard if ctx.rules is not None else None
        refused = None if guard is None else guard.check(command)
        if refused is None and spec.command in FINGERPRINTS and command.expected:
            refused = check_expected(self.state, command)
        if refused is not None:
            return refused
        reply = spec.handler(ctx, tables, command)
        _follow(ctx, self._bound)
        if guard is not None:
            guard.record(command, reply)
        return (
            reply if ctx.level >= REASONS_LEVEL else before_level_2(reply, self._registry.wording)
        )

    def _told(self, reply: Reply) -> Reply:
        """Return the reply in the form that the current feature level prescribes."""
        wording, level = self._registry.wording, self.state.ctx.level
        return reply if level >= REASONS_LEVEL else before_level_2(reply, wording)


def _registry_of(domains: tuple[Domain, ...]) -> Registry:
    return REGISTRY if domains is DOMAINS else Registry(domains)


def _expire_due(ctx: Context, bound: Bound) -> None:
    """Process what is due at the current time, cluster time first, in the order (deadline, kind,
    id): sessions, locks, waits, leases, timeouts, delays and retention.

    `Limits.max_expiries_per_batch` bounds the work, so that a hundred thousand leases that end at
    the same moment do not block a node. The ticker proposes further batches while something is
    overdue. Meanwhile nothing overdue is treated as valid: `CommandSpec.settle` brings whatever a
    request names up to date before that request is handled."""
    due_of = bound.due
    if ctx.session_timers is not ctx.timers:
        _expire_sessions_and_locks(ctx, bound)
    while ctx.expiries_left and (due := ctx.timers.pop_due(ctx.now_ms)) is not None:
        ctx.expiries_left -= 1
        carry_out, tables = due_of[due[0]]
        carry_out(ctx, tables, due[1])
        if ctx.scans_left <= 0:
            ctx.expiries_left = 0
    while ctx.expiries_left and (due := ctx.wall_timers.pop_due(ctx.wall_ms)) is not None:
        ctx.expiries_left -= 1
        carry_out, tables = due_of[due[0]]
        carry_out(ctx, tables, due[1])
    if ctx.level >= BOUNDS_LEVEL:
        for forget, tables in bound.retentions:
            forget(ctx, tables)
    _follow(ctx, bound)


def _expire_sessions_and_locks(ctx: Context, bound: Bound) -> None:
    while ctx.expiries_left and (due := ctx.session_timers.pop_due(ctx.session_ms)) is not None:
        ctx.expiries_left -= 1
        carry_out, tables = bound.due[due[0]]
        carry_out(ctx, tables, due[1])


def _pass_time_on_hold(state: State, bound: Bound) -> None:
    """Only sessions and locks expire while a restored cluster is on hold."""
    ctx = state.ctx
    store_held_time(ctx, state.settings)
    if ctx.restoring:
        continue_restore(state)
    else:
        _expire_sessions_and_locks(ctx, bound)
    _follow(ctx, bound)


def _follow(ctx: Context, bound: Bound) -> None:
    """Let each domain process the notifications that other domains have queued for it."""
    for queue, run, tables in bound.follows:
        if queue:
            run(ctx, tables)


def _run_chores(ctx: Context, bound: Bound) -> None:
    """Do this batch's part of the work that is too much for one entry. It uses at most half of the
    batch's expiry budget, because the requests that follow may also have to end something."""
    left = ctx.expiries_left // 2
    for chore, tables in bound.chores:
        if chore.pending(tables):
            done = chore.go_on(ctx, tables, left)
            left -= done
            ctx.expiries_left -= done
    if ctx.level >= EXACT_RESTORE_LEVEL:  # no request may follow, and snapshots omit notifications
        _follow(ctx, bound)


def _has_chores(bound: Bound) -> bool:
    """Return whether any unfinished work is left for the next entries."""
    for chore, tables in bound.chores:  # noqa: SIM110 - asked for every entry
        if chore.pending(tables):
            return True
    return False
