"""The registration of a domain: everything that one part of the state machine contributes.

To add a primitive, add a folder with a `Domain` to the core, and one line to `coord.core.domains`.
Mistakes are found when the program starts: a command without bounds or without a digest, a number
that another domain already uses, a table without a place of its own."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sized
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from coord.core.base.access import Access
from coord.core.base.bounds import Check
from coord.core.base.context import Context
from coord.core.base.limits import Limits
from coord.core.base.mixing import Mix, started
from coord.core.base.replies import COMMON, ReplyKind
from coord.core.base.sentences import Case, Earlier, Sentence, Wording
from coord.core.base.timers import Timers
from coord.core.batch import Reply
from coord.core.sessions.tables import LetGo, Release
from coord.core.state import State

MakeTables = Callable[[Limits, Mapping[str, Any]], Any]
"""A function that creates the tables of a domain: an object whose `tables()` lists the tables with
rows. It receives the tables of the domains registered before it, by domain name."""

Handler = Callable[[Context, Any, Any], Reply]
"""A function that applies a command. It checks the command first, and then changes the tables of
its domain in steps that cannot fail."""

SessionHandler = Callable[[Context, Any, Any, int], Reply]
"""A `Handler` that also receives the id of the calling session; 0 if the request names none."""

Settle = Callable[[Context, Any, Any, int], None]
"""A function that brings up to date what a command names, so that the handler does not treat
anything overdue as valid."""

Due = Callable[[Context, Any, Any], None]
"""A function that does what a timer was set for. It receives the ident of the timer."""

Rebuild = Callable[[Context, Any], None]
"""A function that rebuilds the derived data from the rows of a snapshot."""

Size = Callable[[Any], int]
"""A function that returns the bytes that the tables take (`coord.core.base.sizes`). It reads a
running total and costs nothing, because it is called before a request is accepted."""

Cost = Callable[[State, str, Any], int]
"""A function that returns the microseconds that it takes to apply a command in a namespace, beyond
the part that all commands have in common (`coord.core.cost`)."""

Grows = Callable[[Any], bool]
"""A function that returns whether a command may leave more payload behind than there was before.
Such commands are the first to be refused when the state is too large. Commands that finish work or
free room are still accepted."""


class Trim(NamedTuple):
    """How a command is cut down to what builds know that are below a level: `take_out` removes the
    fields that came with it. Whoever is at a lower level does not see them, in whatever request.
    A request that sets them is refused there, unless they are `optional`."""

    level: int
    take_out: Callable[[Any], None]
    optional: bool = False


class Holding(NamedTuple):
    """The way an ending session releases one kind of key: see
    `coord.core.sessions.tables.Release`."""

    let_go: LetGo
    by_key: bool


class Chore(NamedTuple):
    """Work that is too much for one log entry and is spread over several. Each entry does a bounded
    part, and the ticker proposes entries while any work is pending. `go_on` does up to the given
    number of steps and returns how many it did. The progress is replicated, and readers never see a
    partial result. Chores run in the order of their `place`."""

    place: int
    pending: Callable[[Any], bool]
    go_on: Callable[[Context, Any, int], int]


class Follow(NamedTuple):
    """What a domain does right after each request, and after what has expired, because another
    domain has told it something. `queue` returns a list that is empty if there is nothing to do."""

    queue: Callable[[Any], Sized]
    run: Callable[[Context, Any], None]


class Retention(NamedTuple):
    """The removal of records after their retention period, with a budget of its own (from level 1
    on). `forget` removes what is due according to `timers`, which belong to the tables of the
    domain."""

    timers: Callable[[Any], Timers]
    forget: Callable[[Context, Any], None]


class Steps(NamedTuple):
    """The rules for a transition between two states, for `coord.core.checks`. `mark` extracts what
    is needed from one state; `check` compares the marks of an earlier and a later state."""

    mark: Callable[[State], Any]
    check: Callable[[Any, Any], None]


class DomainError(Exception):
    """An error in how the domains are registered: a bug in the program, reported at startup."""


@dataclass(frozen=True, slots=True)
class Domain:
    """One domain of the state machine. Raises DomainError if a command lacks something.

    `check` raises InvariantViolation. `due` is keyed by the kinds of the domain's timers,
    `holdings` by the kinds of keys that sessions hold, and `replies` by their numbers in snapshots.
    `sentences` are for refusals that only this domain gives. `refused_last` names commands that
    take room but carry no payload, and without which nobody could free any room."""

    name: str
    tables: MakeTables
    handlers: Mapping[type, Handler]
    access: Mapping[type, Access]
    bounds: Mapping[type, Check]
    digests: Mapping[type, Mix]
    rebuild: Rebuild
    check: Callable[[State], None]
    size: Size
    session_handlers: Mapping[type, SessionHandler] = field(default_factory=dict)
    settle: Mapping[type, Settle] = field(default_factory=dict)
    due: Mapping[int, Due] = field(default_factory=dict)
    holdings: Mapping[int, Holding] = field(default_factory=dict)
    sentences: Mapping[Case, Sentence] = field(default_factory=dict)
    earlier: Mapping[Case, Earlier] = field(default_factory=dict)
    replies: Mapping[int, ReplyKind] = field(default_factory=dict)
    costs: Mapping[type, Cost] = field(default_factory=dict)
    grows: Mapping[type, Grows] = field(default_factory=dict)
    refused_last: frozenset[type] = frozenset()
    trims: Mapping[type, tuple[Trim, ...]] = field(default_factory=dict)
    chore: Chore | None = None
    follow: Follow | None = None
    retention: Retention | None = None
    steps: Steps | None = None

    def __post_init__(self) -> None:
        commands = self.commands
        self._none_missing("access", commands - self.access.keys())
        self._none_missing("bounds", commands - self.bounds.keys())
        self._none_missing("digests", commands - self.digests.keys())
        others = {
            *self.access,
            *self.bounds,
            *self.settle,
            *self.costs,
            *self.trims,
            *self.grows,
            *self.refused_last,
        }
        self._none_missing("handlers", others - commands)

    @property
    def commands(self) -> set[type]:
        """Every command that the domain handles."""
        return {*self.handlers, *self.session_handlers}

    def _none_missing(self, what: str, missing: Iterable[type]) -> None:
        names = ", ".join(sorted(kind.__name__ for kind in missing))
        if names:
            raise DomainError(f"domain {self.name}: no {what} of {names}")


class Bound:
    """The handlers of all domains, each together with the tables that it works on."""

    __slots__ = ("chores", "due", "follows", "handlers", "retentions", "session_handlers", "settle")

    def __init__(self) -> None:
        self.handlers: dict[type, tuple[Handler, Any]] = {}
        self.session_handlers: dict[type, tuple[SessionHandler, Any]] = {}
        self.settle: dict[type, tuple[Settle, Any]] = {}
        self.due: dict[int, tuple[Due, Any]] = {}
        self.chores: list[tuple[Chore, Any]] = []
        self.retentions: list[tuple[Callable[[Context, Any], None], Any]] = []
        self.follows: list[tuple[Sized, Callable[[Context, Any], None], Any]] = []


class Registry:
    """The domains of a state machine. Raises DomainError if two of them claim the same thing."""

    __slots__ = (
        "_mixers",
        "access",
        "bounds",
        "costs",
        "domains",
        "grows",
        "refused_last",
        "trims",
        "wording",
    )

    def __init__(self, domains: tuple[Domain, ...]) -> None:
        _check_distinct(domains)
        self.domains = domains
        self.access: dict[type, Access] = {}
        self.bounds: dict[type, Check] = {}
        self.costs: dict[type, Cost] = {}
        self.trims: dict[type, tuple[Trim, ...]] = {}
        self.grows: dict[type, Grows] = {}
        self.refused_last: set[type] = set()
        self.wording = Wording()
        digests: dict[type, Mix] = {}
        for domain in domains:
            self.access.update(domain.access)
            self.bounds.update(domain.bounds)
            self.costs.update(domain.costs)
            self.trims.update(domain.trims)
            self.grows.update(domain.grows)
            self.refused_last.update(domain.refused_last)
            digests.update(domain.digests)
            self.wording.add(domain.sentences, domain.earlier)
        self._mixers = started(digests)

    def digest_of(self, command: Any) -> int:
        """Return a short number that differs between requests with different content; never 0.

        The digest is kept beside the reply to a request, and beside an idempotency key. It reveals
        that a sequence or a key was reused with different content. It covers the meaning of a valid
        command, field by field, and not its bytes, because libraries encode equal messages
        differently. It leaves out what a caller may change when it repeats a request: how long a
        lock request waits, and all fields of a claim.

        CRC-32 is enough to find mistakes, which is the only purpose here: a client that forges an
        equal digest deceives only its own session. Each request is hashed once, at more than a
        gigabyte a second."""
        start, mix = self._mixers[type(command)]
        return mix(start, command) or 1

    def grows_by(self, command: Any) -> bool:
        """Return whether a command may leave more payload behind than there was before."""
        grows = self.grows.get(type(command))
        return grows is not None and grows(command)

    def trim(self, command: Any, level: int) -> None:
        """Take out of a command what a build does not know that is at this level at most."""
        for trim in self.trims.get(type(command), ()):
            if level < trim.level:
                trim.take_out(command)

    def newer_field(self, command: Any, level: int) -> tuple[str, int] | None:
        """A field that is set and came with a later level than this, and that level; None if there
        is none. Then the command is as it was; otherwise it has lost the field."""
        for trim in self.trims.get(type(command), ()):
            if level < trim.level and not trim.optional:
                before = _fields_in(command)
                trim.take_out(command)
                for (name, was), (_, now) in zip(before, _fields_in(command), strict=True):
                    if was != now:
                        return name, trim.level
        return None

    def new_state(self, limits: Limits) -> State:
        """Return a state with empty tables."""
        parts: dict[str, Any] = {}
        for domain in self.domains:
            parts[domain.name] = domain.tables(limits, parts)
        state = State(Context(limits), parts)
        tables = state.tables()
        names, places = {one.name for one in tables}, {one.place for one in tables}
        if len(names) < len(tables) or len(places) < len(tables):
            raise DomainError("each table needs a name and a place of its own")
        for domain in self.domains:
            state.session_tables.reply_kinds.add(domain.replies)
            if domain.retention is not None:
                state.ctx.retentions.append(domain.retention.timers(state.parts[domain.name]))
        return state

    def bind(self, state: State) -> Bound:
        """Bind the handlers of all domains to the tables of this state."""
        bound = Bound()
        releases: list[tuple[int, Release]] = []
        for domain in self.domains:
            tables = state.parts[domain.name]
            for command, handler in domain.handlers.items():
                bound.handlers[command] = (handler, tables)
            for command, session_handler in domain.session_handlers.items():
                bound.session_handlers[command] = (session_handler, tables)
            for command, settle in domain.settle.items():
                bound.settle[command] = (settle, tables)
            for kind, due in domain.due.items():
                bound.due[kind] = (due, tables)
            for kind, holding in domain.holdings.items():
                releases.append((int(kind), Release(holding.let_go, tables, holding.by_key)))
            if domain.chore is not None:
                bound.chores.append((domain.chore, tables))
            if domain.follow is not None:
                bound.follows.append((domain.follow.queue(tables), domain.follow.run, tables))
            if domain.retention is not None:
                bound.retentions.append((domain.retention.forget, tables))
        bound.chores.sort(key=_place_of)
        state.session_tables.release_by(releases)
        return bound


def always(command: Any) -> bool:
    """Return True: every command of this kind grows the state. A `Grows`."""
    return True


def _fields_in(command: Any) -> list[tuple[str, Any]]:
    """The names and values of the fields of a command, and of the items in its lists."""
    found: list[tuple[str, Any]] = []
    for name in command.__dataclass_fields__:
        value = getattr(command, name)
        if isinstance(value, list):
            for item in value:
                found += [(each, getattr(item, each)) for each in item.__dataclass_fields__]
        else:
            found.append((name, value))
    return found


def _place_of(chore: tuple[Chore, Any]) -> int:
    return chore[0].place


def _check_distinct(domains: Iterable[Domain]) -> None:
    owners = dict.fromkeys([("reply", str(number)) for number in COMMON], "all")
    for domain in domains:
        for one in _claims(domain):
            if one in owners:
                what = " ".join(one)
                raise DomainError(f"{what} is in the domains {owners[one]} and {domain.name}")
            owners[one] = domain.name


def _claims(domain: Domain) -> list[tuple[str, str]]:
    """Return everything that no other domain may also have, each with a word for what it is."""
    return [
        *[("command", command.__name__) for command in domain.commands],
        *[("timer", str(kind)) for kind in domain.due],
        *[("holding", str(kind)) for kind in domain.holdings],
        *[("reply", str(number)) for number in domain.replies],
    ]
