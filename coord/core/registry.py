"""The registry, which joins the domains into one state machine.

It reports mistakes at startup, such as a number that two domains use."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sized
from typing import Any

from coord.core.base.context import Context
from coord.core.base.digests import digest_of
from coord.core.base.limits import Limits
from coord.core.base.replies import COMMON
from coord.core.base.sentences import Wording
from coord.core.domain import (
    Chore,
    CommandSpec,
    Domain,
    Due,
)
from coord.core.sessions.state import Release
from coord.core.state import State


class DomainError(Exception):
    """An error in how the domains are registered: a bug in the program, reported at startup."""


class Bound:
    """The handlers of all domains, each together with the tables that it works on."""

    __slots__ = ("chores", "commands", "due", "follows", "retentions")

    def __init__(self) -> None:
        self.commands: dict[type, tuple[CommandSpec, Any]] = {}
        self.due: dict[int, tuple[Due, Any]] = {}
        self.chores: list[tuple[Chore, Any]] = []
        self.retentions: list[tuple[Callable[[Context, Any], None], Any]] = []
        self.follows: list[tuple[Sized, Callable[[Context, Any], None], Any]] = []


class Registry:
    """The domains of a state machine. Raises DomainError if two of them claim the same thing."""

    __slots__ = ("commands", "domains", "wording")

    def __init__(self, domains: tuple[Domain, ...]) -> None:
        _check_distinct(domains)
        self.domains = domains
        self.commands = {spec.command: spec for domain in domains for spec in domain.commands}
        self.wording = Wording()
        for domain in domains:
            self.wording.add(domain.sentences, domain.earlier)

    def digest_of(self, command: Any, legacy: bool = False) -> int:
        """Return the digest of a command; with `legacy`, by the rule of the older levels."""
        return digest_of(command, self.commands[type(command)].legacy_digest if legacy else None)

    def grows_by(self, command: Any) -> bool:
        """Return whether a command may leave more payload behind than there was before."""
        spec = self.commands.get(type(command))
        return spec is not None and spec.grows is not None and spec.grows(command)

    def trim(self, command: Any, level: int) -> None:
        """Take out of a command what a build does not know that is at this level at most."""
        for trim in self.commands[type(command)].trims:
            if level < trim.level:
                trim.take_out(command)

    def newer_field(self, command: Any, level: int) -> tuple[str, int] | None:
        """A field that is set and came with a later level than this, and that level; None if there
        is none. Then the command is as it was; otherwise it has lost the field."""
        for trim in self.commands[type(command)].trims:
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
            for spec in domain.commands:
                bound.commands[spec.command] = (spec, tables)
            for kind, due in domain.due.items():
                bound.due[kind] = (due, tables)
            for kind, holding in domain.holdings.items():
                releases.append((int(kind), Release(holding.let_go, tables, holding.by_key)))
            if domain.bind is not None:
                domain.bind(state, tables)
            if domain.chore is not None:
                bound.chores.append((domain.chore, tables))
            if domain.follow is not None:
                bound.follows.append((domain.follow.queue(tables), domain.follow.run, tables))
            if domain.retention is not None:
                bound.retentions.append((domain.retention.forget, tables))
        bound.chores.sort(key=_place_of)
        state.session_tables.release_by(releases)
        return bound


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
        *[("command", spec.command.__name__) for spec in domain.commands],
        *[("timer", str(kind)) for kind in domain.due],
        *[("holding", str(kind)) for kind in domain.holdings],
        *[("reply", str(number)) for number in domain.replies],
    ]
