"""Who makes a request and what it touches, as access control sees them.

Each command and each method of the API lists its needs. `coord.core.auth.authorize` compares them
with what the caller may do."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from enum import StrEnum
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.levels import RIGHTS_LEVEL


class Verb(StrEnum):
    """What is done. `submit` on a workflow includes `start`; no other verb includes another."""

    READ = "read"
    SUBMIT = "submit"  # tasks and their signals; messages
    WORK = "work"  # claim tasks, and do all that the holder of a lease does; consume messages
    WRITE = "write"  # keys, locks
    MANAGE = "manage"  # settings, and what belongs to others
    START = "start"  # start and signal workflows, without storing definitions
    USE = "use"  # put a limit on a task, take it or charge it


FIRST_VERBS: Final = (Verb.READ, Verb.SUBMIT, Verb.WORK, Verb.WRITE, Verb.MANAGE)
"""The verbs below that level. They apply to every kind of thing."""


def verb_at(level: int, verb: Verb) -> Verb:
    """Return the verb that a refusal names at a feature level."""
    return Verb.SUBMIT if verb is Verb.START and level < RIGHTS_LEVEL else verb


class Thing(StrEnum):
    """The kinds of things that rules name."""

    QUEUE = "queue"  # with its tasks
    KEY = "key"
    LOCK = "lock"
    LIMIT = "limit"
    BOARD = "board"  # named ones
    WORKER = "worker"
    WORKFLOW = "workflow"  # by the names of their definitions
    TOPIC = "topic"  # with its subscriptions
    SCHEDULE = "schedule"
    SESSION = "session"
    CLUSTER = "cluster"
    SECURITY = "security"  # users, roles, tokens, members, the audit log
    BACKUP = "backup"  # a copy of everything, in all namespaces


class Covered(StrEnum):
    """The kinds of things that rules do not name, because those for another kind cover them."""

    BLOB = "blob"  # a named one: by the rules for the key of that name


class Span(NamedTuple):
    """An interval of names, from `first` up to but without `end`; None has no end. Names other than
    keys are their UTF-8 bytes."""

    first: bytes
    end: bytes | None


ALL_NAMES: Final = Span(b"", None)

SOME_NAME: Final = Span(b"", b"")
"""What a request touches that names nothing known: the caller must be allowed to do this at all, on
whatever names."""


def only(name: str | bytes) -> Span:
    """Return the interval that has only this name."""
    first = name.encode() if isinstance(name, str) else name
    return Span(first, first + b"\0")


def beginning_with(prefix: str | bytes) -> Span:
    """Return the interval of all names with this prefix."""
    first = prefix.encode() if isinstance(prefix, str) else prefix
    stem = first.rstrip(b"\xff")
    return Span(first, stem[:-1] + bytes([stem[-1] + 1]) if stem else None)


Spans = Callable[[Any, str, Any], Iterable[Span]]
"""A function that returns the names that a request touches, given the state, the namespace and the
request: a command of the core, or the message of a read. It is called only if the caller may not
touch all names, and its work is within the bounds of the request. A request that touches no names
of this kind is allowed."""


class Need(NamedTuple):
    """One thing that a request needs to be allowed. Without `spans`, that is all names."""

    verb: Verb
    thing: Thing | Covered
    spans: Spans | None = None


Needs = tuple[Need, ...]
"""All that a request needs. Without any, every known caller may make it."""


Subject = Callable[[Any], str]
"""A function that returns the name of what a request is about, for the audit log. It never returns
a secret or a payload."""


CommandRule = Callable[[Any, Any, str, Any], Any]
"""A function that returns the refusal of a command or None, given the state, the `Caller`, the
namespace and the command. It decides what a list of names cannot express."""


class Access(NamedTuple):
    """How the rules see one command. `action` is its name in the audit log, which never changes:
    that of the method that sends it. `subject` says what it is about. `audited` says whether it is
    in the audit log even if nothing refuses it; None: if it manages something. `rule` is asked
    after the needs: before a command is proposed, and from `RIGHTS_LEVEL` on when it is applied."""

    action: str
    needs: Needs = ()
    subject: Subject | None = None
    audited: Callable[[Any], bool] | None = None
    rule: CommandRule | None = None

    @property
    def may_be_audited(self) -> bool:
        """Whether the audit log may have a record of a command of this kind that is not refused."""
        return self.audited is not None or self._manages

    @property
    def _manages(self) -> bool:
        return any(need.verb is Verb.MANAGE for need in self.needs)

    def is_audited(self, command: Any) -> bool:
        """Return whether the audit log has a record of this command if it is not refused."""
        if self.audited is not None:
            return self.audited(command)
        return self._manages


class Principal(NamedTuple):
    """The identity on whose behalf a request is made. `name` is unique within its `kind`."""

    kind: str
    name: str


TOKEN: Final = "token"  # name: the id of the token
USER: Final = "user"  # who has shown a certificate or a JWT
NODE: Final = "node"  # name: the id of the node
PASSWORD: Final = "password"  # see `by_password`

ANONYMOUS: Final = Principal("anonymous", "")
"""A caller that has not identified itself."""

INTERNAL: Final = Principal("internal", "")
"""The cluster itself, for requests that a node makes on its own behalf."""


def by_password(user: str, password_revision: int) -> Principal:
    """Return a user that has shown the password which was set at a revision. It counts until the
    next one is set, so a log entry behind that change is refused."""
    return Principal(PASSWORD, f"{password_revision}:{user}")
