"""The compiled rules of access say what a slow, plain reading of users, roles and tokens says
after any changes of them, in the order of the log."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from coord.core.auth.authorize import authorize
from coord.core.auth.grants import BUILT_IN
from coord.core.auth.records import Binding, Rule
from coord.core.auth.tokens import CreateToken, RevokeToken, TokenCreated
from coord.core.auth.users import Bootstrap, DeleteRole, DeleteUser, PutRole, PutUser
from coord.core.base.access import INTERNAL, Covered, Need, Principal, Span, Thing, Verb
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.refusal import Reason, Rejected
from coord.core.batch import Batch, Command, Reply, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.machine import Machine
from tests.support.effort import examples

NAMES = [b"", b"a", b"a/", b"a/a", b"a/b", b"a0", b"b", b"b/a", b"c"]
ENDS = [*NAMES[1:], None]
NAMESPACES = ["", "a", "b"]
ROLES = ["r1", "r2", "r3"]
USERS = ["ann", "bob"]
VERBS = [Verb.READ, Verb.READ, Verb.READ, Verb.WRITE]
THINGS = [Thing.KEY, Thing.KEY, Thing.LOCK, Thing.LOCK, Thing.CLUSTER, Thing.SECURITY, Covered.BLOB]
GLOBAL = {Thing.CLUSTER, Thing.SECURITY}

PAIRS = [(first, end) for first in NAMES for end in ENDS if end is None or first < end]
pairs = st.sampled_from(PAIRS)
spans = pairs | st.sampled_from(NAMES).map(lambda name: (name, name + b"\0"))
rules = st.builds(
    lambda verb, thing, span: Rule(verb.value, thing.value, Span(*span)),
    st.sampled_from(VERBS),
    st.sampled_from(THINGS),
    pairs,
)
roles = st.sampled_from([*ROLES, *ROLES, "reader", "worker"])
bindings = st.lists(
    st.builds(Binding, roles, st.sampled_from([*NAMESPACES, "*"])), min_size=1, max_size=3
).map(tuple)
contents = st.lists(rules, min_size=2, max_size=6).map(tuple)
enabled = st.sampled_from([False] * 9 + [True])
steps: st.SearchStrategy[Any] = st.one_of(
    st.builds(PutRole, st.sampled_from(ROLES), contents),
    st.builds(DeleteRole, st.sampled_from(ROLES)),
    st.builds(PutUser, st.sampled_from(USERS), bindings, enabled),
    st.builds(PutUser, st.sampled_from(USERS), bindings, enabled),
    st.builds(DeleteUser, st.sampled_from(USERS)),
    st.tuples(
        st.sampled_from(USERS),
        st.lists(roles, max_size=2).map(tuple),
        st.sampled_from([0, 0, 0, 5]),
    ),
    st.integers(0, 5),  # revokes one of the tokens
    st.just("time"),
)
questions = st.tuples(
    st.sampled_from(VERBS), st.sampled_from(THINGS), st.sampled_from(NAMESPACES), spans
)


@dataclass
class Plain:
    """Users, roles and tokens as the replies say, read anew for every question."""

    wall_ms: int = 0
    roles: dict[str, tuple[Rule, ...]] = field(default_factory=lambda: dict(BUILT_IN))
    users: dict[str, PutUser] = field(default_factory=dict)
    tokens: dict[str, tuple[str, tuple[str, ...], int]] = field(default_factory=dict)
    isolated: set[str] = field(default_factory=set)

    def note(self, command: Command, reply: Reply) -> None:
        if isinstance(reply, Rejected):
            return
        if isinstance(command, PutRole):
            self.roles[command.name] = command.rules
        elif isinstance(command, DeleteRole):
            del self.roles[command.name]
        elif isinstance(command, PutUser):
            self.users[command.name] = command
            self.isolated |= {one.namespace for one in command.bindings} - {"", "*"}
        elif isinstance(command, DeleteUser):
            del self.users[command.name]
            self.tokens = {k: one for k, one in self.tokens.items() if one[0] != command.name}
        elif isinstance(command, RevokeToken):
            del self.tokens[command.token_id]
        elif isinstance(reply, TokenCreated):
            made = (command.user, command.roles, reply.expires_wall_ms)
            self.tokens[reply.token_id] = made

    def answer(
        self, principal: Principal, verb: Verb, thing: Thing | Covered, namespace: str, span: Span
    ) -> Reason | None:
        name, narrow = principal.name, ()
        if principal.kind == "token":
            name, narrow, expires = self.tokens.get(principal.name, ("", (), 0))
            if 0 < expires <= self.wall_ms:
                return Reason.UNAUTHENTICATED
        user = self.users.get(name)
        if user is None or user.disabled:
            return Reason.UNAUTHENTICATED
        points = {span.first, *(one for one in self._edges() if _is_in(one, span))}
        allowed = all(self._may(user, narrow, verb, thing, namespace, one) for one in points)
        return None if allowed else Reason.PERMISSION_DENIED

    def _edges(self) -> set[bytes]:
        """Every name at which what is allowed may change."""
        bare = {one for one in [*NAMES, *ENDS] if one is not None}
        return {
            edge + one
            for one in bare
            for edge in (b"", *[n.encode() + b"/" for n in NAMESPACES[1:]])
        } | {n.encode() + b"0" for n in NAMESPACES[1:]}

    def _may(
        self,
        user: PutUser,
        narrow: tuple[str, ...],
        verb: Verb,
        thing: Thing | Covered,
        at: str,
        name: bytes,
    ) -> bool:
        is_isolated = name.startswith(tuple(f"{one}/".encode() for one in self.isolated))
        if thing is Covered.BLOB:
            thing, is_isolated = Thing.KEY, is_isolated or at in self.isolated
        for role, namespace in user.bindings:
            if thing is Thing.KEY and is_isolated and role in BUILT_IN and not namespace:
                continue
            inner = self._name_in(namespace, verb, thing, at, name)
            if inner is None or not self._allows([role], verb, thing, inner):
                continue
            if not narrow or self._allows(list(narrow), verb, thing, inner):
                return True
        return False

    def _name_in(
        self, namespace: str, verb: Verb, thing: Thing, at: str, name: bytes
    ) -> bytes | None:
        """The name as a role in this namespace sees it, or None if it does not."""
        if namespace == "*":
            return name
        if thing is Thing.CLUSTER and verb is Verb.READ:
            return name
        if thing in GLOBAL:
            return None
        if thing is Thing.KEY:
            prefix = f"{namespace}/".encode() if namespace else b""
            return name.removeprefix(prefix) if name.startswith(prefix) else None
        return name if namespace == at else None

    def _allows(self, names: list[str], verb: Verb, thing: Thing, name: bytes) -> bool:
        return any(
            (rule.verb, rule.thing) == (verb, thing) and _is_in(name, rule.span)
            for role in names
            for rule in self.roles.get(role, ())
        )


def _is_in(name: bytes, span: Span) -> bool:
    return span.first <= name and (span.end is None or name < span.end)


@pytest.mark.slow
@settings(max_examples=examples(30), deadline=None)
@given(
    st.tuples(contents, contents, contents),
    st.tuples(bindings, bindings),
    st.lists(st.tuples(steps, st.lists(questions, min_size=5, max_size=9)), min_size=2, max_size=9),
)
def test_compiled_rules_are_the_plain_ones(
    defined: tuple[tuple[Rule, ...], ...],
    bound: tuple[tuple[Binding, ...], ...],
    script: list[tuple[Any, list[Any]]],
) -> None:
    machine, plain = Machine(), Plain()
    start: list[Command] = [RaiseLevel(HIGHEST_LEVEL), Bootstrap(bytes(32))]
    start += [PutRole(name, rules) for name, rules in zip(ROLES, defined, strict=True)]
    start += [PutUser(name, bindings) for name, bindings in zip(USERS, bound, strict=True)]
    requests = [Request(command, None, INTERNAL) for command in start]
    for command, reply in zip(start, machine.apply(Batch(1, 0, requests)).replies, strict=True):
        plain.note(command, reply)
    tokens: list[str] = []
    for number, (step, asked) in enumerate(script):
        command = step
        if step == "time":
            plain.wall_ms += 4
            machine.apply(Batch(1, plain.wall_ms, []))
            command = None
        elif isinstance(step, tuple):
            command = CreateToken(number.to_bytes(32, "big", signed=False)[::-1], *_token(step))
        elif isinstance(step, int):
            command = RevokeToken(tokens[step % len(tokens)]) if tokens else None
        if command is not None:
            (reply,) = machine.apply(
                Batch(1, plain.wall_ms, [Request(command, None, INTERNAL)])
            ).replies
            plain.note(command, reply)
            if isinstance(reply, TokenCreated):
                tokens.append(reply.token_id)
        for verb, thing, namespace, pair in asked:
            _compare(machine, plain, tokens, verb, thing, namespace, Span(*pair))


def _token(step: tuple[str, tuple[str, ...], int]) -> tuple[str, int, str, tuple[str, ...]]:
    user, narrow, ttl_ms = step
    return user, ttl_ms, "", narrow


def _compare(
    machine: Machine,
    plain: Plain,
    tokens: list[str],
    verb: Verb,
    thing: Thing | Covered,
    namespace: str,
    span: Span,
) -> None:
    needs = (Need(verb, thing, lambda state, at, subject: (subject,)),)
    callers = [Principal("user", name) for name in USERS]
    callers += [Principal("token", token_id) for token_id in tokens]
    for principal in callers:
        refused = authorize(machine.state, principal, namespace, needs, span)
        expected = plain.answer(principal, verb, thing, namespace, span)
        assert (refused.reason if refused else None) is expected, (principal, verb, thing, span)
