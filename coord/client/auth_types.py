"""Types for users, roles, tokens and the audit log."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field
from typing import Final

from coord.common.audit_chain import chain_hash
from coord.common.records import dataclass

VERBS: Final = ("read", "submit", "work", "write", "manage", "start", "use")
THINGS: Final = (
    "queue",
    "key",
    "lock",
    "limit",
    "board",
    "worker",
    "schedule",
    "session",
    "workflow",
    "topic",
    "cluster",
    "security",
    "backup",
)


@dataclass(frozen=True, slots=True)
class Binding:
    """A role assigned to a user in a namespace. `""` is the default namespace, and `"*"` means all
    namespaces."""

    role: str
    namespace: str = ""

    @classmethod
    def parse(cls, text: str) -> Binding:
        """Parse a binding such as `worker`, `worker@team-a` or `reader@*`."""
        role, at, namespace = text.partition("@")
        if not role or (at and not namespace):
            raise ValueError(f"a role must be ROLE or ROLE@NAMESPACE, not {text!r}")
        return cls(role, namespace)

    def __str__(self) -> str:
        return f"{self.role}@{self.namespace}" if self.namespace else self.role


@dataclass(frozen=True, slots=True)
class CallerIdentity:
    """The authenticated identity of a client. `method` is token, certificate, jwt, node or
    anonymous. `token_roles`, if any, further restrict what the token allows. `expires_unix_ms` is 0
    if the credentials never expire."""

    user: str
    method: str
    bindings: tuple[Binding, ...] = ()
    token_id: str = ""
    expires_unix_ms: int = 0
    token_roles: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class User:
    """A user and the user's roles."""

    name: str
    bindings: tuple[Binding, ...] = ()
    disabled: bool = False
    has_password: bool = False
    create_revision: int = 0
    mod_revision: int = 0


@dataclass(frozen=True, slots=True)
class Rule:
    """Permission to apply a verb (read, submit, work, write, manage, start or use) to resources of
    one kind. It covers the names from `first` up to but excluding `end`. An empty `end` means no
    upper bound."""

    verb: str
    thing: str
    first: bytes = b""
    end: bytes = b""

    @classmethod
    def parse(cls, text: str) -> tuple[Rule, ...]:
        """Parse a string into rules, one for each combination of verb and resource.

        `read queue,lock` covers all queues and locks, `read,submit queue:mail` one queue, `work
        queue:mail-*` all queues with that prefix, and `write key:/a..key:/c` a range that excludes
        its end.
        """
        verbs, _, rest = " ".join(text.split()).partition(" ")
        things, colon, names = rest.partition(":")
        if not things or (colon and not names) or (names and "," in things):
            raise ValueError(
                "a rule must be VERB THING or VERB THING:NAMES, such as 'submit queue:mail-*', "
                f"not {text!r}"
            )
        for kind, known, given in (("verb", VERBS, verbs), ("resource type", THINGS, things)):
            for one in given.split(","):
                if one not in known:
                    raise ValueError(
                        f"unknown {kind} {one!r} in a rule; use one of {', '.join(known)}"
                    )
        first, end = _interval(things, names)
        return tuple(
            cls(verb, thing, first, end) for verb in verbs.split(",") for thing in things.split(",")
        )

    def __str__(self) -> str:
        names = _names(self.first, self.end)
        return f"{self.verb} {self.thing}" + (f":{names}" if names else "")


@dataclass(frozen=True, slots=True)
class Role:
    """A named set of rules. Roles that are `built_in` cannot be changed."""

    name: str
    rules: tuple[Rule, ...] = ()
    built_in: bool = False
    mod_revision: int = 0


@dataclass(frozen=True, slots=True)
class NewToken:
    """A newly created token. Save its `text`: the cluster does not store it and cannot show it
    again. `expires_unix_ms` is 0 if the token never expires."""

    text: str = field(repr=False)
    id: str = ""
    expires_unix_ms: int = 0


@dataclass(frozen=True, slots=True)
class TokenInfo:
    """The metadata of a token. `kind` is api, login, join or task. `roles` restrict the token;
    without any, it has all of its user's permissions. `expires_unix_ms` is 0 if the token never
    expires."""

    id: str
    kind: str
    user: str
    note: str = ""
    roles: tuple[str, ...] = ()
    created_unix_ms: int = 0
    expires_unix_ms: int = 0
    node_id: str = ""
    task_id: str = ""


@dataclass(frozen=True, slots=True)
class AuditRecord:
    """An audit record of an administrative or denied call. `times` is the number of identical calls
    that the record represents. `outcome` is "done" or the reason for the denial. `hash` covers the
    record and the previous record's hash."""

    number: int
    unix_ms: int
    principal: str
    user: str
    action: str
    subject: str
    outcome: str
    times: int
    hash: bytes

    def follows(self, previous_hash: bytes) -> bool:
        """Return whether this record's hash is valid, given the previous record's hash."""
        return self.hash == chain_hash(
            previous_hash,
            self.number,
            self.unix_ms,
            self.principal,
            self.user,
            self.action,
            self.subject,
            self.outcome,
            self.times,
        )


@dataclass(frozen=True, slots=True)
class AuditPage:
    """A page of audit records, oldest first. `previous_hash` is the hash of the record before the
    page. `more` is true if further records follow."""

    records: tuple[AuditRecord, ...]
    previous_hash: bytes = b""
    more: bool = False
    last_number: int = 0
    """The number of the newest record in the log."""


def rule_texts(rules: Iterable[Rule]) -> list[str]:
    """Return rules as texts for `Rule.parse`. Those that differ in one part only share a text."""
    verbs: dict[tuple[str, str], list[str]] = {}
    for rule in rules:
        verbs.setdefault((rule.thing, _names(rule.first, rule.end)), []).append(rule.verb)
    things: dict[tuple[str, str], list[str]] = {}
    for (thing, names), of_thing in verbs.items():
        alone = thing if names else ""  # only things without names share a text
        things.setdefault((",".join(of_thing), names and f"{alone}:{names}"), []).append(thing)
    return [f"{done} {names or ','.join(to)}" for (done, names), to in things.items()]


def _interval(thing: str, names: str) -> tuple[bytes, bytes]:
    if names in {"", "*"}:
        return b"", b""
    first, dots, end = names.partition("..")
    if dots:
        end = end.removeprefix(f"{thing}:")
        if end and end <= first:
            raise ValueError(f"the range {names!r} is empty: its start must sort before its end")
        return first.encode(), end.encode()
    if names.endswith("*"):
        return names[:-1].encode(), _behind(names[:-1].encode())
    return names.encode(), names.encode() + b"\0"


def _behind(prefix: bytes) -> bytes:
    """Return the first name behind all that begin with a prefix; empty if there is none."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes([stem[-1] + 1]) if stem else b""


def _names(first: bytes, end: bytes) -> str:
    text = first.decode(errors="backslashreplace")
    if end == first + b"\0":
        return text
    if end == _behind(first):
        return f"{text}*" if first else ""
    return f"{text}..{end.decode(errors='backslashreplace')}"
