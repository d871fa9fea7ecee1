"""The rules for access at the edge: what a caller may do is asked before anything is done.

The applied state of this node has the rules. The same function compares commands with them once
more when they are applied, so a change of the rules takes effect in the order of the log."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from coord.core.auth.authorize import authorize, valid_grants
from coord.core.auth.grants import Grants
from coord.core.auth.state import auth_tables
from coord.core.base.access import ALL_NAMES, INTERNAL, Needs, Span, Subject, Verb
from coord.core.base.refusal import unauthenticated
from coord.core.state import State
from coord.node.rpc.audit import MAX_SUBJECT, EdgeAudit
from coord.node.rpc.call import Call
from coord.node.rpc.status import refusal
from coord.node.runtime.errors import CallError, catching_up
from coord.node.runtime.state_machine import ReplicatedStateMachine

_NAME_IT: Final = (
    "; a request without a filter asks for everything, so limit it to what the user may see"
)


class Rules:
    """The rules on one node."""

    def __init__(
        self,
        host: ReplicatedStateMachine,
        audit: EdgeAudit,
        age_ms: Callable[[], int | None] = lambda: 0,
    ) -> None:
        """`age_ms`: see `Replicator.age_ms`."""
        self._age_ms = age_ms
        self._host = host
        self._audit = audit

    @property
    def hold(self) -> bool:
        """True if there are rules for callers."""
        return auth_tables(self._host.machine.state).guarded

    @property
    def revision(self) -> int:
        """The revision of the state that the rules are read from."""
        return self._host.machine.state.revision

    def check(
        self, call: Call, needs: Needs, request: Any, subject_of: Subject | None = None
    ) -> int:
        """Raise CallError if the caller of a call may not do what it needs. Return the revision at
        which it may. `request` is what the `spans` of the needs take; `subject_of` names what it is
        about, for the audit log. Without it, that is a name that the caller may not read."""
        state = self._host.machine.state
        if not auth_tables(state).guarded:
            return state.revision
        refused = authorize(state, call.principal, call.namespace, needs, request)
        if refused is None:
            return state.revision
        if self._age_ms() is None:  # since its start, the node may not have applied a role yet
            raise catching_up()
        error = refusal(refused)
        hidden = _hidden_names(state, call, needs, request)
        if ALL_NAMES in hidden:
            error.message += _NAME_IT
        self._audit.refused(
            call, error, _one_name(hidden) if subject_of is None else subject_of(request)
        )
        try:
            raise error
        finally:
            del error  # otherwise it forms a cycle with this frame, which holds the state

    def caller(self, call: Call) -> Grants | None:
        """Return what the caller of a call may do and owns, or None if no rules hold for it."""
        if not self.hold or call.principal == INTERNAL:
            return None
        grants = valid_grants(self._host.state, call.principal)
        if grants is None:
            raise refusal(unauthenticated())
        return grants

    def refused(self, call: Call, error: CallError, subject: str) -> None:
        """Record that a method has refused a call itself."""
        self._audit.refused(call, error, subject)

    def changed(self, call: Call) -> None:
        """Record that a call has changed something beside the state machine."""
        self._audit.changed(call)


def _hidden_names(state: State, call: Call, needs: Needs, request: Any) -> list[Span]:
    """Return the names that a request reads although its caller may not. There are none for a
    caller that is not known."""
    grants = valid_grants(state, call.principal)
    if grants is None:
        return []
    allowed, hidden = grants.within(call.namespace), list[Span]()
    for verb, thing, spans in needs:
        if verb is Verb.READ and spans is not None:
            names = allowed.get((verb, thing))
            read = spans(state, call.namespace, request)
            hidden += [span for span in read if names is None or not names.covers(span)]
    return hidden


def _one_name(spans: list[Span]) -> str:
    """Return the lowest name. It is cut first, because nothing has bounded it yet."""
    name = min((span.first for span in spans if span.first), default=b"")
    return name[:MAX_SUBJECT].decode("utf-8", "backslashreplace")
