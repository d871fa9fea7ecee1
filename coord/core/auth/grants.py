"""What a caller may do: the built-in roles, and rules compiled into the form that is looked up.

A rule names a verb and a kind of thing. A role that may manage queues may not read them, unless it
has a rule for that too. The one exception is that `submit` on a workflow includes `start`. A
caller's grants combine the roles of its user with those that narrow its token."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from coord.core.auth.intervals import EVERYTHING, Intervals
from coord.core.auth.isolation import NO_ISOLATION, Isolation
from coord.core.auth.records import ALL_NAMESPACES, Rule, Token, User
from coord.core.base.access import ALL_NAMES, FIRST_VERBS, Covered, Need, Span, Thing, Verb, only
from coord.core.base.context import Context
from coord.core.base.names import DEFAULT_NAMESPACE, Name

Act = tuple[str, str]
"""(verb, thing)"""

Allowed = Mapping[Act, Intervals]
"""The names on which an act is allowed; a missing act is allowed on none."""

ADMIN: Final = "admin"

MANAGES_SECURITY: Final = (Need(Verb.MANAGE, Thing.SECURITY),)
"""What most commands of this domain need."""

USES_LIMITS: Final[Act] = (Verb.USE.value, Thing.LIMIT.value)
"""The one act that is allowed on all names as long as no role of a user mentions it."""

THING_OF: Final = {Verb.START.value: Thing.WORKFLOW.value, Verb.USE.value: Thing.LIMIT.value}
"""The verbs that apply to one kind of thing only."""

_STARTS: Final[Act] = (Verb.START.value, Thing.WORKFLOW.value)
_OPEN_THINGS: Final = tuple([one for one in Thing if one not in (Thing.SECURITY, Thing.BACKUP)])


def _all(*acts: tuple[Verb, Thing]) -> tuple[Rule, ...]:
    return tuple([Rule(verb.value, thing.value, ALL_NAMES) for verb, thing in acts])


_READ: Final = _all(*[(Verb.READ, thing) for thing in _OPEN_THINGS])
_USE: Final = _all((Verb.USE, Thing.LIMIT))

BUILT_IN: Final[Mapping[str, tuple[Rule, ...]]] = {
    "reader": _READ,
    "worker": (
        *_READ,
        *_all((Verb.WRITE, Thing.BOARD)),
        *_all((Verb.WORK, Thing.QUEUE), (Verb.WRITE, Thing.KEY), (Verb.WRITE, Thing.LOCK)),
        *_all((Verb.SUBMIT, Thing.TOPIC), (Verb.WORK, Thing.TOPIC)),
    ),
    "submitter": (
        *_READ,
        *_all((Verb.SUBMIT, Thing.QUEUE), (Verb.SUBMIT, Thing.WORKFLOW)),
        *_all((Verb.SUBMIT, Thing.TOPIC), (Verb.WRITE, Thing.SCHEDULE)),
    ),
    "operator": _all(*[(verb, thing) for verb in FIRST_VERBS for thing in _OPEN_THINGS]) + _USE,
    ADMIN: _all(*[(verb, thing) for verb in FIRST_VERBS for thing in Thing]) + _USE,
}
"""The rules of the roles that nobody can change."""


def compile_rules(rules: Iterable[Rule]) -> Allowed:
    """Return what rules allow together."""
    spans: dict[Act, list[Span]] = {}
    for verb, thing, span in rules:
        spans.setdefault((verb, thing), []).append(span)
        if verb == Verb.SUBMIT.value and thing == Thing.WORKFLOW.value:
            spans.setdefault(_STARTS, []).append(span)
    return {act: Intervals(of_act) for act, of_act in spans.items()}


BUILT_IN_ALLOWED: Final = {name: compile_rules(rules) for name, rules in BUILT_IN.items()}


def union(parts: Iterable[Allowed]) -> Allowed:
    """Return what is allowed by any of these."""
    found: dict[Act, list[Intervals]] = {}
    for part in parts:
        for act, names in part.items():
            found.setdefault(act, []).append(names)
    return {act: _together(names) for act, names in found.items()}


def common(one: Allowed, other: Allowed) -> Allowed:
    """Return what is allowed by both. A restriction of limits stays even if no limit is left."""
    shared = {act: names.common(other[act]) for act, names in one.items() if act in other}
    return {act: names for act, names in shared.items() if names.spans or act == USES_LIMITS}


def _together(names: list[Intervals]) -> Intervals:
    if len(names) == 1 or all(one is names[0] for one in names):
        return names[0]
    if any(one.is_all for one in names):
        return EVERYTHING
    return Intervals([span for one in names for span in one.spans])


_PASSIVE: Final = (Verb.READ.value, Verb.USE.value)
_SEPARATOR: Final = b"/"
_SECURITY_ACT: Final[Act] = (Verb.MANAGE.value, Thing.SECURITY.value)
_READS_CLUSTER: Final[Act] = (Verb.READ.value, Thing.CLUSTER.value)
_IN_NO_NAMESPACE: Final = frozenset(
    {Thing.KEY.value, Thing.CLUSTER.value, Thing.SECURITY.value, Thing.BACKUP.value}
)


class Allowance:
    """What roles allow together, by namespace. Callers with equal roles share it."""

    __slots__ = (
        "_by_namespace",
        "_elsewhere",
        "_everywhere",
        "_in_isolated",
        "_isolated",
        "_parts",
        "writable",
    )

    def __init__(
        self,
        parts: Sequence[tuple[str, Allowed]],
        limits: Intervals = EVERYTHING,
        built_in: Sequence[Allowed] = (),
        isolation: Isolation = NO_ISOLATION,
    ) -> None:
        """`parts`: what is allowed in a namespace, or in `ALL_NAMESPACES`. `limits`: those that may
        be used where no part mentions any. `built_in`: further parts, from built-in roles in the
        default namespace, which do not reach what `isolation` protects."""
        everywhere = [
            allowed if namespace == ALL_NAMESPACES else _beyond(namespace, allowed)
            for namespace, allowed in parts
        ]
        own_blobs = _on_blobs(union(everywhere))
        # Unlike keys, blobs belong to a namespace, so their names do not matter.
        blobs = _on_blobs(union(everywhere + [_beyond(DEFAULT_NAMESPACE, one) for one in built_in]))
        built_in = [_on_keys_among(isolation.other_keys, allowed) for allowed in built_in]
        everywhere += [_beyond(DEFAULT_NAMESPACE, allowed) for allowed in built_in]
        parts = [*parts, *[(DEFAULT_NAMESPACE, allowed) for allowed in built_in]]
        self._everywhere = union(everywhere)
        self._isolated = isolation.namespaces
        self._in_isolated: Allowed = {USES_LIMITS: limits, **self._everywhere, **own_blobs}
        self._elsewhere: Allowed = {**self._in_isolated, **blobs}
        self._parts: dict[str, list[Allowed]] = {}
        for namespace, allowed in parts:
            if namespace != ALL_NAMESPACES:
                self._parts.setdefault(namespace, []).append(_within(allowed))
        self._by_namespace: dict[str, Allowed] = {}
        self.writable = frozenset(
            [namespace for namespace, acts in parts for verb, _ in acts if verb not in _PASSIVE]
        )

    def within(self, namespace: str) -> Allowed:
        """Return what is allowed in a namespace."""
        shared = self._in_isolated if namespace in self._isolated else self._elsewhere
        if namespace not in self._parts:
            return shared
        known = self._by_namespace.get(namespace)
        if known is None:
            known = {**shared, **union([self._everywhere, *self._parts[namespace]])}
            self._by_namespace[namespace] = known
        return known


class Grants:
    """What one caller may do. It stays valid until the user or the roles change; the caller itself
    may end before that (`ends`): see `expires_wall_ms` and `lease`."""

    __slots__ = (
        "_writable",
        "bindings",
        "confined_to",
        "ends",
        "expires_wall_ms",
        "lease",
        "since",
        "token",
        "user",
        "within",
    )

    def __init__(self, user: User | None, allowance: Allowance, token: Token | None = None) -> None:
        """`token`: what the caller has shown, if that is a token."""
        self.user = "" if user is None else user.name
        self.since = 0 if user is None else user.create_revision
        self.bindings = () if user is None else user.bindings
        self.token = token
        self.confined_to = token.serial if token is not None and token.is_confined else 0
        self.expires_wall_ms = 0 if token is None else token.expires_wall_ms
        # The serial and the fencing token of the task with which the caller ends.
        self.lease: tuple[int, int] | None = None
        if token is not None and token.task:
            self.lease = (token.task, token.fencing_token)
        self.ends = self.expires_wall_ms > 0 or self.lease is not None
        self.within = allowance.within
        self._writable = allowance.writable

    def may(self, verb: Verb, thing: Thing, name: Name) -> bool:
        """Return whether the caller may do this with a thing of a namespace."""
        names = self.within(name[0]).get((verb, thing))
        return names is not None and (names.is_all or names.covers(only(name[1])))

    def covers(self, verb: Verb, thing: Thing, namespace: str, span: Span) -> bool:
        """See `Caller.covers`."""
        names = self.within(namespace).get((verb, thing))
        return names is not None and (names.is_all or names.covers(span))

    def writes_in(self, namespace: str) -> bool:
        """See `Caller.writes_in`."""
        return namespace in self._writable or ALL_NAMESPACES in self._writable

    def owns(self, user: str, revision: int, made_with: int) -> bool:
        """Return whether something belongs to the caller: it has the name of the caller's user, and
        is not older. A confined token must have made it itself."""
        return user == self.user and revision > self.since and self.confined_to in (0, made_with)

    def ends_with(self, task: int) -> bool:
        """See `Caller.ends_with`."""
        return self.lease is not None and self.lease[0] == task

    def has_role(self, role: str, namespace: str) -> bool:
        """Return whether the caller acts in this role in a namespace. A token that is narrowed to
        some roles stands for these only."""
        if self.token is not None and self.token.roles and role not in self.token.roles:
            return False
        return any(one in self.bindings for one in ((role, namespace), (role, ALL_NAMESPACES)))

    def manages_security(self) -> bool:
        """Return whether the caller may manage users, roles and tokens."""
        names = self.within(DEFAULT_NAMESPACE).get(_SECURITY_ACT)
        return names is not None and names.is_all  # a part of it is nothing: it has no names


def _within(allowed: Allowed) -> Allowed:
    """Return the part of a role that stays within the namespace in which a user has it."""
    return {act: names for act, names in allowed.items() if act[1] not in _IN_NO_NAMESPACE}


def _on_keys_among(keys: Intervals, allowed: Allowed) -> Allowed:
    """Return a role without its rights on other keys."""
    return {
        act: names.common(keys) if act[1] == Thing.KEY.value else names
        for act, names in allowed.items()
    }


def _on_blobs(allowed: Allowed) -> Allowed:
    """Return the rights on named blobs that follow from those on keys."""
    return {
        (verb, Covered.BLOB.value): names
        for (verb, thing), names in allowed.items()
        if thing == Thing.KEY.value
    }


def _beyond(namespace: str, allowed: Allowed) -> Allowed:
    """Return the part of a role that does not depend on the namespace of a request. Keys have no
    namespaces, so a role covers those that begin with the name of its own."""
    found: dict[Act, Intervals] = {}
    for act, names in allowed.items():
        if act[1] == Thing.KEY.value:
            prefix = namespace.encode() + _SEPARATOR
            found[act] = names if namespace == DEFAULT_NAMESPACE else names.below(prefix)
    if _READS_CLUSTER in allowed:
        found[_READS_CLUSTER] = allowed[_READS_CLUSTER]
    return found


def caller_in(ctx: Context) -> Grants | None:
    """Return what the caller may do; None if the rules do not hold for it."""
    caller: Any = ctx.caller
    return caller if isinstance(caller, Grants) else None
