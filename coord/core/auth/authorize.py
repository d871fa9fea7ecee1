"""Authorization: whether a caller may make a request.

A node checks before it proposes a command or answers a read, and the state machine checks again
through `Guard` when it applies the command. A revocation therefore takes effect at its position in
the log. A caller's grants are compiled when it is first seen, and again after users or roles have
changed."""

from __future__ import annotations

from typing import Any, Final

from coord.core.auth.audit import append, append_or_count, text_of_principal
from coord.core.auth.errors import isolated
from coord.core.auth.grants import (
    BUILT_IN_ALLOWED,
    USES_LIMITS,
    Allowance,
    Allowed,
    Grants,
    caller_in,
    common,
    compile_rules,
    union,
)
from coord.core.auth.intervals import EVERYTHING
from coord.core.auth.records import ALL_NAMESPACES, AuditNote, Token, TokenKind, User, serial_in
from coord.core.auth.state import DONE, AuthTables, auth_tables
from coord.core.base.access import (
    ALL_NAMES,
    ANONYMOUS,
    INTERNAL,
    NODE,
    PASSWORD,
    TOKEN,
    USER,
    Access,
    Covered,
    Needs,
    Principal,
    Span,
    Thing,
    Verb,
    by_password,
    verb_at,
)
from coord.core.base.levels import RIGHTS_LEVEL
from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.base.refusal import Reason, Rejected, denied, session_not_found, unauthenticated
from coord.core.batch import Command, Reply, Request
from coord.core.registry import Registry
from coord.core.state import State

_INTERNAL: Final = INTERNAL.kind
_BY_THE_RULES: Final = frozenset({Reason.UNAUTHENTICATED, Reason.PERMISSION_DENIED})
_MAX_COMPILED: Final = 10_000  # bounds the memory; clearing all of them is cheap

_OF_NODES: Final = Allowance(
    [
        (
            ALL_NAMESPACES,
            {
                (Verb.READ.value, Thing.CLUSTER.value): EVERYTHING,
                (Verb.MANAGE.value, Thing.CLUSTER.value): EVERYTHING,
            },
        )
    ]
)


def authorize(
    state: State, principal: Principal, namespace: str, needs: Needs, subject: Any
) -> Rejected | None:
    """Return why a caller may not make a request, or None. `subject` is the request, from which the
    `spans` of the needs take names."""
    if not auth_tables(state).guarded or principal.kind == _INTERNAL:
        return None
    grants = valid_grants(state, principal)
    if grants is None:
        return unauthenticated()
    return _check_needs(state, grants, namespace, needs, subject)


def valid_grants(state: State, principal: Principal, wall_ms: int = 0) -> Grants | None:
    """Return what a caller may do, or None if it is unknown or has ended. `wall_ms` is the time of
    the reader, if that is later than the state's."""
    tables = auth_tables(state)
    grants = tables.grants.get(principal) or _compile_and_cache(tables, principal)
    if grants is None or not grants.ends:
        return grants
    if 0 < grants.expires_wall_ms <= max(wall_ms, state.ctx.wall_ms):
        return None
    if grants.lease is not None and not _is_held(state, *grants.lease):
        return None
    return grants


def _check_needs(
    state: State, grants: Grants, namespace: str, needs: Needs, subject: Any
) -> Rejected | None:
    """Return the refusal of the first need that a caller does not meet, or None."""
    allowed = grants.within(namespace)
    for verb, thing, spans in needs:
        names = allowed.get((verb, thing))
        if names is not None and names.is_all:
            continue
        if spans is None:
            return _denial(state, grants, namespace, (verb, thing), ALL_NAMES)
        for span in spans(state, namespace, subject):
            if names is None or not names.covers(span):
                return _denial(state, grants, namespace, (verb_at(state.level, verb), thing), span)
    return None


def _denial(
    state: State, grants: Grants, namespace: str, act: tuple[Verb, Thing | Covered], span: Span
) -> Rejected:
    """Return the refusal of an act. It names the isolated namespace that is the cause, if any."""
    verb, thing = act
    refused = denied(grants.user, verb, thing if isinstance(thing, Thing) else Thing.KEY, namespace)
    if thing not in (Thing.KEY, Covered.BLOB) or not any(
        bound == DEFAULT_NAMESPACE and (verb, Thing.KEY) in BUILT_IN_ALLOWED.get(role, ())
        for role, bound in grants.bindings
    ):
        return refused
    isolation = auth_tables(state).isolation()
    is_inside = thing is Covered.BLOB and namespace in isolation.namespaces
    owner = namespace if is_inside else isolation.owner_in(span)
    return isolated(refused, owner) if owner else refused


def _is_held(state: State, serial: int, fencing_token: int) -> bool:
    """Return whether this lease of a task still lasts."""
    task = state.tasks.get(serial)
    if task is None or task.lease is None or task.token != fencing_token:
        return False
    return task.lease.expires_at_ms > state.ctx.now_ms


def _compile_and_cache(tables: AuthTables, principal: Principal) -> Grants | None:
    """Return what a principal may do, or None if it is unknown, disabled or revoked."""
    made = _compile(tables, principal)
    if made is not None:
        if len(tables.grants) >= _MAX_COMPILED:
            tables.grants.clear()
        tables.grants[principal] = made
    return made


def _compile(tables: AuthTables, principal: Principal) -> Grants | None:
    kind, name = principal
    if kind == TOKEN:
        token = tables.tokens.get(serial_in(name))
        user = None if token is None else tables.users.get(token.user)
        if token is None or user is None or not _stands_for(token, user):
            return None
        if token.parent and token.parent not in tables.tokens:
            return None
        return Grants(user, _allowance_of(tables, user, token.roles), token)
    if kind in {USER, PASSWORD}:
        user = tables.users.get(name if kind == USER else name.partition(":")[2])
        if user is None or user.disabled:
            return None
        if kind == PASSWORD and principal != by_password(user.name, user.password_revision):
            return None
        return Grants(user, _allowance_of(tables, user, ()))
    return Grants(None, _OF_NODES) if kind == NODE else None


def _stands_for(token: Token, user: User) -> bool:
    """Return whether a token that has not expired is valid for the user that it names."""
    if user.disabled or token.kind is TokenKind.JOIN or token.serial < user.create_revision:
        return False
    return token.kind is not TokenKind.LOGIN or token.serial > user.password_revision


def _allowance_of(tables: AuthTables, user: User, narrow: tuple[str, ...]) -> Allowance:
    """Return what the roles of a user allow, and those in `narrow` as well, if there are any."""
    key = (user.name, narrow)
    known = tables.allowances.get(key)
    if known is not None:
        return known
    by_role = {role: _allowed_by(tables, role) for role, _ in user.bindings}
    limits = EVERYTHING
    if narrow:
        allowed = {USES_LIMITS: EVERYTHING, **union([_allowed_by(tables, role) for role in narrow])}
        limits = allowed[USES_LIMITS]
        by_role = {role: common(part, allowed) for role, part in by_role.items()}
    parts, built_in = [], []
    for role, namespace in user.bindings:
        if namespace == DEFAULT_NAMESPACE and role in BUILT_IN_ALLOWED:
            built_in.append(by_role[role])
        else:
            parts.append((namespace, by_role[role]))
    if len(tables.allowances) >= _MAX_COMPILED:
        tables.allowances.clear()
    made = tables.allowances[key] = Allowance(parts, limits, built_in, tables.isolation())
    return made


def _allowed_by(tables: AuthTables, name: str) -> Allowed:
    """Return what a role allows."""
    known = BUILT_IN_ALLOWED.get(name) or tables.allowed_by_role.get(name)
    if known is None:
        role = tables.roles.get(name)
        known = {} if role is None else compile_rules(role.rules)
        tables.allowed_by_role[name] = known
    return known


class Guard:
    """The rules as they apply to the requests of a batch. `tables.guarded` says whether they hold;
    nothing else here is used as long as they do not."""

    __slots__ = (
        "_access",
        "_ctx",
        "_may_be_audited",
        "_principal",
        "_sessions",
        "_state",
        "tables",
    )

    def __init__(self, state: State, registry: Registry) -> None:
        self.tables: AuthTables = auth_tables(state)
        self._state = state
        self._ctx = state.ctx
        self._sessions = state.sessions
        self._access = {kind: spec.access for kind, spec in registry.commands.items()}
        self._may_be_audited = frozenset(
            [kind for kind, access in self._access.items() if access.may_be_audited]
        )
        self._principal: Principal = ANONYMOUS
        if self.tables.guarded:  # after a snapshot, a timer may need the rules before any request
            state.ctx.rules = self

    def admit(self, request: Request) -> Rejected | None:
        """Note who makes a request. Return the refusal of a caller that is unknown or revoked, or
        that names the session of another user: for others, a session does not exist."""
        ctx, principal = self._ctx, request.principal
        self._principal = principal
        ctx.caller, ctx.rules = None, self
        if principal.kind == _INTERNAL:
            return None
        grants = self.tables.grants.get(principal)
        if grants is None or grants.ends:  # the first request, or one of a caller that ends itself
            grants = valid_grants(self._state, principal)
            if grants is None:
                refused = unauthenticated()
                self.record(request.command, refused)
                return refused
        ctx.caller = grants
        request_id = request.request_id
        if request_id is None:
            return None
        session = self._sessions.get(request_id.session_id)
        if session is None or session.belongs_to(grants):
            return None
        return session_not_found(session.session_id)

    def caller_of(self, principal: Principal) -> Grants | None:
        """Return what a principal may do, or None if it is unknown or revoked."""
        return valid_grants(self._state, principal)

    def check(self, command: Command) -> Rejected | None:
        """Return why the caller may not make a request, or None. A refusal is noted."""
        caller: Any = self._ctx.caller
        access = self._access[type(command)]
        if caller is None or not access.needs:
            return None
        grants: Grants = caller
        state, namespace = self._state, self._ctx.namespace
        refused = _check_needs(state, grants, namespace, access.needs, command)
        if refused is None and access.rule is not None and state.level >= RIGHTS_LEVEL:
            refused = access.rule(state, grants, namespace, command)
        if refused is not None:
            self.record(command, refused)
        return refused

    def record(self, command: Command, reply: Reply) -> None:
        """Note a command that manages something, or that the rules have refused."""
        refused = reply if isinstance(reply, Rejected) else None
        if refused is None and type(command) not in self._may_be_audited:
            return
        access = self._access[type(command)]
        is_denied = refused is not None and refused.reason in _BY_THE_RULES
        if not is_denied and not access.is_audited(command):
            return
        self._append(access, command, refused)

    def record_managing(self, command: Command) -> None:
        """See `Rules.record_managing`."""
        self._append(self._access[type(command)], command, None)

    def _append(self, access: Access, command: Command, refused: Rejected | None) -> None:
        ctx = self._ctx
        note = AuditNote(
            text_of_principal(self._principal),
            "" if ctx.caller is None else ctx.caller.user,
            access.action,
            _subject(access, command),
            DONE if refused is None else refused.reason.value,
        )
        caller = caller_in(ctx)
        if refused is not None or access.needs or caller is None or caller.manages_security():
            append(ctx, self.tables, note)
        else:
            append_or_count(ctx, self.tables, note)


def _subject(access: Access, command: Command) -> str:
    return "" if access.subject is None else access.subject(command)
