"""How the state machine asks the rules, and what it notes for the audit log."""

from __future__ import annotations

from typing import Any

from coord.core.auth.audit import append, append_or_count, text_of_principal
from coord.core.auth.authorize import check_needs, valid_grants
from coord.core.auth.grants import Grants
from coord.core.auth.records import AuditNote
from coord.core.auth.tables import DONE, AuthTables, auth_tables
from coord.core.auth.tokens import caller_in
from coord.core.base.access import RIGHTS_LEVEL, Access
from coord.core.base.principal import ANONYMOUS, INTERNAL, Principal
from coord.core.base.refusal import Reason, Rejected, session_not_found, unauthenticated
from coord.core.batch import Command, Reply, Request
from coord.core.registry import Registry
from coord.core.state import State

_BY_THE_RULES = frozenset({Reason.UNAUTHENTICATED, Reason.PERMISSION_DENIED})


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

    def admit(self, request: Request) -> Rejected | None:
        """Note who makes a request. Return the refusal of a caller that is unknown or revoked, or
        that names the session of another user: for others, a session does not exist."""
        ctx, principal = self._ctx, request.principal
        self._principal = principal
        ctx.caller, ctx.rules = None, self
        if principal.kind == INTERNAL.kind:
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
        refused = check_needs(state, grants, namespace, access.needs, command)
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
