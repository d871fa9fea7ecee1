"""The declarations of commands and domains.

A `CommandSpec` says everything about one command, next to its handler. A `Domain` is one part of
the state machine: its tables, its commands and its background work. `coord.core.domains` lists
the domains."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sized
from dataclasses import field
from typing import Any

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access
from coord.core.base.bounds import Check
from coord.core.base.context import Context
from coord.core.base.digests import Mix
from coord.core.base.levels import VALUES_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.replies import ReplyKind
from coord.core.base.sentences import Case, Earlier, Sentence
from coord.core.base.table import Table
from coord.core.base.timers import Timers
from coord.core.base.values import Compressed
from coord.core.batch import Reply
from coord.core.sessions.state import LetGo
from coord.core.state import State

MakeTables = Callable[[Limits, Mapping[str, Any]], Any]
"""A function that creates the tables of a domain: an object whose `tables()` lists the tables with
rows. It receives the tables of the domains registered before it, by domain name."""

Handler = Callable[[Context, Any, Any], Reply]
"""A function that applies a command. It checks the command first, and then changes the tables of
its domain in steps that cannot fail."""

Settle = Callable[[Context, Any, Any], None]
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
the part that all commands have in common (`coord.core.domains.cost_us`)."""

Grows = Callable[[Any], bool]
"""A function that returns whether a command may leave more payload behind than there was before.
Such commands are the first to be refused when the state is too large. Commands that finish work or
free room are still accepted."""

Continues = Callable[[State, str, Any], bool]
"""A function that returns whether a command in a namespace belongs to work that is already under
way. A full cluster accepts such commands for as long as its reserve lasts."""


Exists = Callable[[State, str, Any], bool]
"""A function that returns whether a command in a namespace only finds a record of fixed size, or
changes its settings. No quota refuses such a command, although one that creates the record
`grows`."""


class Trim(NamedTuple):
    """How a command is cut down to what builds know that are below a level: `take_out` removes the
    fields that came with it. Whoever is at a lower level does not see them, in whatever request.
    A request that sets them is refused there, unless they are `optional`."""

    level: int
    take_out: Callable[[Any], None]
    optional: bool = False


def compression_trim(items: str, field: str) -> Trim:
    """Return the trim for a field that may be compressed, in each item of the list `items` or in
    the command itself. A build without compression takes the frame for the value."""

    def take_out(command: Any) -> None:
        for holder in getattr(command, items) if items else (command,):
            value = getattr(holder, field)
            if isinstance(value, Compressed):
                setattr(holder, field, value.stored[1:])

    return Trim(VALUES_LEVEL, take_out, optional=True)  # the leader refuses it by the header


class Holding(NamedTuple):
    """The way an ending session releases one kind of key: see
    `coord.core.sessions.state.Release`."""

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
    """The removal of records after their retention period, with a budget of its own. `forget`
    removes what is due according to `timers`, which belong to the tables of the domain."""

    timers: Callable[[Any], Timers]
    forget: Callable[[Context, Any], None]


class ValueTable(NamedTuple):
    """A table whose records hold values, with keys that are integers, text or tuples of these.

    `convert` replaces each value of the record with the given key by `References.converted`. It is
    called once for every record after the feature level that brought references is reached."""

    table: Callable[[Any], Table[Any, Any]]
    convert: Callable[[Context, Any, Any], None]


class Steps(NamedTuple):
    """The rules for a transition between two states, for `coord.core.invariants`. `mark` extracts
    what is needed from one state; `check` compares the marks of an earlier and a later state."""

    mark: Callable[[State], Any]
    check: Callable[[Any, Any], None]


class CommandSpec(NamedTuple):
    """The declaration of a command. Its digest follows from the fields of `command`, a data class:
    see `coord.core.base.digests`."""

    command: type
    handler: Handler
    access: Access
    validate: Check
    settle: Settle | None = None
    cost: Cost | None = None
    grows: Grows | None = None
    continues: Continues | None = None
    exists: Exists | None = None
    # Only for commands and fields that older feature levels know, or must not see.
    legacy_digest: Mix | None = None
    trims: tuple[Trim, ...] = ()


def _derive_nothing(ctx: Context, tables: Any) -> None:
    pass


@dataclass(frozen=True, slots=True)
class Domain:
    """One domain of the state machine.

    `check` raises InvariantViolation. `due` is keyed by the kinds of the domain's timers,
    `holdings` by the kinds of keys that sessions hold, and `replies` by their numbers in snapshots.
    `sentences` are for refusals that only this domain gives. `level_raised` runs at the end of a
    batch that has raised the feature level, and receives the level before it. `bind` runs once
    the rows are loaded, before the first batch."""

    name: str
    tables: MakeTables
    check: Callable[[State], None]
    size: Size
    commands: tuple[CommandSpec, ...] = ()
    rebuild: Rebuild = _derive_nothing
    due: Mapping[int, Due] = field(default_factory=dict)
    holdings: Mapping[int, Holding] = field(default_factory=dict)
    sentences: Mapping[Case, Sentence] = field(default_factory=dict)
    earlier: Mapping[Case, Earlier] = field(default_factory=dict)
    replies: Mapping[int, ReplyKind] = field(default_factory=dict)
    chore: Chore | None = None
    follow: Follow | None = None
    retention: Retention | None = None
    steps: Steps | None = None
    value_tables: tuple[ValueTable, ...] = ()
    level_raised: Callable[[Context, Any, int], None] | None = None
    bind: Callable[[State, Any], None] | None = None


def always(command: Any) -> bool:
    """Return True: every command of this kind grows the state. A `Grows`."""
    return True


def under_way(state: State, namespace: str, command: Any) -> bool:
    """Return True: no command of this kind starts new work. A `Continues`."""
    return True
