"""The declarations of one agent that own stored data, and the names of that data in a cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, Protocol
from weakref import WeakKeyDictionary, WeakSet

from agentnode.base.logs import get_logger
from agentnode.base.outcome import HeldBackError
from agentnode.base.ports import CoordError, is_worth_repeating
from agentnode.ownership.declared import Declared, is_of_application, module_of
from agentnode.ownership.rules import Decision, Outcome, Program
from coord.client import Client
from coord.client.owned.cluster import Cluster
from coord.client.owned.kinds import KINDS
from coord.client.owned.records import TOPIC, Owner, Record, hold_of, read_record, write_record
from coord.client.owned.unowned import Unowned, unowned_text
from coord.common import clock

_RECHECK_S: Final = 2.0
_PARTIAL: Final = {one.word for one in KINDS if one.is_partial}

_in_process: WeakSet[Owners] = WeakSet()
log = get_logger("agentnode.ownership")


class Task(Protocol):
    """What the rules know of a handler."""

    @property
    def name(self) -> str: ...
    @property
    def queue(self) -> str: ...
    @property
    def function(self) -> Callable[..., Any]: ...


class Preview(NamedTuple):
    """What a deploy would do: the declarations that it holds back, the data that it leaves, the
    warnings about declarations that may have moved without their data, and the queues that
    declarations have moved from."""

    held: list[HeldBackError]
    left: list[Unowned]
    possible_moves: list[str]
    former_queues: set[str]
    unnamed: dict[Declared, str]  # the names that a strict agent would have to pass


@dataclass
class _Known:
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    outcomes: dict[Declared, Outcome] = field(default_factory=dict)
    recheck_s: float = 0.0


class Owners:
    """`tasks` yields the agent's handlers as they are at that moment. If it `is_strict`, every
    declaration must name its data."""

    def __init__(self, tasks: Iterable[Task], *, is_versioned: bool) -> None:
        self._tasks, self._is_versioned = tasks, is_versioned
        self.is_strict = False
        self._declarations: dict[Declared, Declared] = {}
        self._known: WeakKeyDictionary[Client, _Known] = WeakKeyDictionary()
        self._neighbors: set[tuple[str, str]] = set()
        _in_process.add(self)

    def add(self, one: Declared) -> StoredName:
        """Add a declaration, or replace an equal one. Raises TypeError if it lacks a name."""
        if self.is_strict and not one.explicit:
            raise TypeError(_missing_name(one))
        self._declarations = {**self._declarations, one: one}
        return StoredName(self, one)

    def withdraw(self, function: str) -> None:
        """Remove the declarations of a function that a notebook replaces."""
        kept = [one for one in self._declarations.values() if one.function != function]
        self._declarations = {one: one for one in kept}

    async def name_of(self, client: Client, one: Declared, *, is_preview: bool = False) -> str:
        """Return the name of a declaration's data. Raises HeldBackError or CoordError."""
        known = self._known.setdefault(client, _Known())
        if not isinstance(known.outcomes.get(one), str):
            async with known.lock:
                outcome = known.outcomes.get(one)
                if not isinstance(outcome, str) and (
                    not outcome or known.recheck_s <= clock.now_s()
                ):
                    await self._update(client, known, one, is_preview=is_preview)
        outcome = known.outcomes[one]
        if isinstance(outcome, HeldBackError):
            raise HeldBackError(str(outcome))
        return outcome

    async def claim(self, client: Client) -> None:
        """Decide and record the names, as a starting worker does. Raises CoordError."""
        known = self._known.setdefault(client, _Known())
        async with known.lock:
            if not known.outcomes:
                await self._update(client, known, None, is_preview=False)

    async def preview(self, client: Client) -> Preview:
        """Return what a deploy of this code would do, without writing. Raises CoordError."""
        record = await read_record(client) or Record()
        decision = Decision(self._program(None), Cluster(client, record.owners))
        outcomes = await decision.make()
        held, left = [one for one in outcomes.values() if isinstance(one, HeldBackError)], []
        for owner in {one[:3]: one for one in record.owners}.values():
            if self._has_dropped(decision, owner) and not owner.is_dropped:
                kind = next(one for one in KINDS if one.word == owner.kind)
                if owner.name in (await decision.cluster.stored(kind, owner.scope, ()) or ()):
                    left.append(unowned_text(kind, owner))
        moves = [_move_warning(*pair) for pair in decision.possible_moves.items()]
        unnamed = {
            one: name
            for one, name in outcomes.items()
            if isinstance(name, str) and not one.explicit
        }
        return Preview(held, left, moves, _former_queues(decision), unnamed)

    async def _update(
        self, client: Client, known: _Known, asked: Declared | None, *, is_preview: bool
    ) -> None:
        while True:
            record = await read_record(client)
            program = self._program(asked)
            decision = Decision(program, Cluster(client, record.owners if record else ()))
            outcomes = await decision.make()
            if is_preview or record is None:
                break
            owners = self._entries(record.owners, decision)
            if await self._record(client, record, _with_holds(owners, outcomes)):
                break
        for one, outcome in outcomes.items():
            earlier = known.outcomes.get(one)
            if not isinstance(earlier, str):  # a name that is in use never changes
                known.outcomes[one] = outcome
                if not is_preview and str(outcome) != str(earlier):
                    _log(one, outcome, decision.possible_moves.get(one))
        known.recheck_s = clock.now_s() + _RECHECK_S

    async def _record(self, client: Client, record: Record, owners: list[Owner]) -> bool:
        """Return False if another process has changed the record."""
        try:
            if owners != list(record.owners):
                await write_record(client, Record(owners, record.offset))
        except CoordError as error:
            if error.reason == "OFFSET_MISMATCH":
                return False
            if is_worth_repeating(error):
                raise
            # The rules also work without a record, and a full store needs its workers.
            log.warning("could not record who owns stored data", topic=TOPIC, error=str(error))
        return True

    def _entries(self, recorded: Sequence[Owner], decision: Decision) -> list[Owner]:
        """Return the record with this program's declarations as the latest owners of their data."""
        latest = {one[:3]: one for one in recorded}
        own = {
            one.as_owner(name, decision.program.tasks): one
            for one, name in decision.outcomes.items()
            if isinstance(name, str)
        }
        # Several declarations may spell out one name, so it is enough if one of them is the latest.
        current = {one for one in recorded if one in own and latest[one[:3]] in own}
        changed = {_key(one): one for one in own if one not in current}
        kept = [
            one._replace(is_dropped=True)
            if not self._is_versioned and self._has_dropped(decision, one)
            else one
            for one in recorded
            if _key(one) not in changed
        ]
        return [*kept, *changed.values()]

    def _has_dropped(self, decision: Decision, owner: Owner) -> bool:
        program = decision.program
        if decision.is_used(owner) or not any(one.word == owner.kind for one in KINDS):
            return False
        if owner.kind in _PARTIAL and owner.function in program.tasks:
            return False
        if owner[:2] + owner[3:5] in _held_functions(decision.outcomes):
            return False
        is_own = is_of_application(owner, program.tasks, program.queues, program.modules)
        return is_own and not program.is_in_process(owner)

    def _program(self, asked: Declared | None) -> Program:
        """A handler that a notebook has replaced can still ask for the name of its data."""
        tasks, declarations = list(self._tasks), self._declarations
        if asked is not None and asked not in declarations:
            declarations = {**declarations, asked: asked}
        others = {
            (one.kind.word, one.scope, one.function, one.queue)
            for agent in list(_in_process)
            if agent is not self
            for one in agent._declarations
        }
        return Program(
            list(declarations.values()),
            {one.name for one in tasks},
            {one.queue for one in tasks} | {one.queue for one in declarations},
            {module_of(one.function) for one in tasks},
            self._is_versioned,
            self.is_strict,
            lambda owner: owner[:2] + owner[3:5] in others,
            self._neighbors,
        )


@dataclass(frozen=True)
class StoredName:
    """Call it for the name of a declaration's data. Raises HeldBackError or CoordError."""

    owners: Owners
    declared: Declared

    async def __call__(self, client: Client, *, is_preview: bool = False) -> str:
        return await self.owners.name_of(client, self.declared, is_preview=is_preview)


def _key(owner: Owner) -> tuple[str, ...]:
    return owner[:5]


def _with_holds(owners: list[Owner], outcomes: Mapping[Declared, Outcome]) -> list[Owner]:
    """Replace the entries from which `coord doctor` learns of these declarations' holds."""
    holds = {
        hold_of(one.kind.word, one.scope, one.function, one.queue, str(outcome)): outcome
        for one, outcome in outcomes.items()
    }
    current = [one for one, outcome in holds.items() if isinstance(outcome, HeldBackError)]
    own = {one._replace(name="") for one in holds}
    kept = [one for one in owners if one._replace(name="") not in own or one in current]
    return [*kept, *(one for one in current if one not in kept)]


def _former_queues(decision: Decision) -> set[str]:
    queues = {
        former.queue
        for one, outcome in decision.outcomes.items()
        for former in decision.cluster.recorded(one.kind, one.scope)
        if former.function in one.names and former.name == outcome
    }
    return queues.difference(decision.program.queues)


def _held_functions(outcomes: Mapping[Declared, Outcome]) -> set[tuple[str, ...]]:
    return {
        (one.kind.word, one.scope, one.function, one.queue)
        for one, outcome in outcomes.items()
        if isinstance(outcome, HeldBackError)
    }


def _missing_name(one: Declared) -> str:
    kind = one.kind
    text = (
        f"the {kind.word} of {one.function!r} must name its stored data, because its agent is"
        f" strict: pass {kind.option}={one.default!r} to {kind.declared_by}. That is its name"
        " without strict=True, so an existing application keeps its data"
    )
    if one.aliases:
        former = kind.default_name(one.scope, one.aliases[0], one.queue)
        text += f". If the data began under {one.aliases[0]!r}, pass {kind.option}={former!r}"
    return f"{text}. If this code runs for several queues, give each a different name"


def _move_warning(one: Declared, other: Owner) -> str:
    return (
        f"the {one.kind.word} of {one.function!r} in queue {one.queue!r} does not use"
        f" {one.kind.describe(one.scope, other.name)}, which belongs to queue {other.queue!r}. That"
        f" is right for a second deployment. If the function has moved, pass"
        f" {one.kind.option}={other.name!r}, or it will {one.kind.harm}"
    )


def _log(one: Declared, outcome: Outcome, moved_from: Owner | None) -> None:
    if isinstance(outcome, HeldBackError):
        log.error("a declaration is held back", why=str(outcome))
    elif moved_from is not None:
        log.warning("a declaration starts without data", why=_move_warning(one, moved_from))
    elif outcome != one.default:
        data = one.kind.describe(one.scope, outcome)
        log.info("a renamed or moved function keeps its data", function=one.function, data=data)
