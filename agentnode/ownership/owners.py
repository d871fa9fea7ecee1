"""The declarations of one agent that own stored data, and their entries in the record of owners."""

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
from agentnode.ownership.rules import Decision, Program
from coord.client import Client
from coord.client.owned.cluster import Cluster
from coord.client.owned.kinds import KINDS, SCHEDULE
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
    """What a deploy would do: why it holds declarations back, the data that it leaves, and the
    queues that declarations have moved from."""

    held: list[str]
    left: list[Unowned]
    former_queues: set[str]


@dataclass
class _Known:
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    admitted: set[Declared] = field(default_factory=set)  # these are never held back again
    holds: dict[Declared, str] = field(default_factory=dict)
    recheck_s: float = 0.0


class Owners:
    """`tasks` yields the agent's handlers as they are at that moment."""

    def __init__(self, tasks: Iterable[Task], *, is_versioned: bool) -> None:
        self._tasks, self._is_versioned = tasks, is_versioned
        self._declarations: dict[Declared, Declared] = {}
        self._known: WeakKeyDictionary[Client, _Known] = WeakKeyDictionary()
        _in_process.add(self)

    def add(self, one: Declared) -> StoredName:
        """Add a declaration, or replace an equal one."""
        self._declarations = {**self._declarations, one: one}
        return StoredName(self, one)

    def withdraw(self, function: str) -> None:
        """Remove the declarations of a function that a notebook replaces."""
        kept = [one for one in self._declarations.values() if one.function != function]
        self._declarations = {one: one for one in kept}

    async def name_of(self, client: Client, one: Declared, *, is_preview: bool = False) -> str:
        """Return the name of a declaration's data. Raises HeldBackError or CoordError."""
        known = self._known.setdefault(client, _Known())
        if one not in known.admitted:
            async with known.lock:
                is_due = one not in known.holds or known.recheck_s <= clock.now_s()
                if is_due and one not in known.admitted:
                    await self._update(client, known, one, is_preview=is_preview)
        if one not in known.admitted:
            raise HeldBackError(known.holds[one])
        return one.name

    async def claim(self, client: Client) -> None:
        """Record the declarations and their holds, as a starting worker does. Raises CoordError."""
        known = self._known.setdefault(client, _Known())
        async with known.lock:
            if not (known.admitted or known.holds):
                await self._update(client, known, None, is_preview=False)

    async def awaited_schedules(self, client: Client) -> set[str]:
        """Return the schedules that continue in place of declarations that are held back. Raises
        CoordError."""
        if not any(one.kind is SCHEDULE for one in self._declarations):
            return set()
        await self.claim(client)
        known = self._known[client]
        held = [one for one in known.holds if one.kind is SCHEDULE and one not in known.admitted]
        functions = {name for one in held for name in one.names}
        record = await read_record(client) if held else None
        owners = [one for one in (record or Record()).owners if one.kind == SCHEDULE.word]
        return functions | {one.name for one in owners if one.function in functions}

    async def preview(self, client: Client) -> Preview:
        """Return what a deploy of this code would do, without writing. Raises CoordError."""
        record = await read_record(client) or Record()
        program, cluster = self._program(None), Cluster(client, record.owners)
        holds, left = await Decision(program, cluster).holds(), []
        for owner in {one[:3]: one for one in record.owners}.values():
            if _has_dropped(program, holds, owner) and not owner.is_dropped:
                kind = next(one for one in KINDS if one.word == owner.kind)
                if owner.name in (await cluster.stored(kind, owner.scope, ()) or ()):
                    left.append(unowned_text(kind, owner))
        return Preview(list(holds.values()), left, _former_queues(program, cluster))

    async def _update(
        self, client: Client, known: _Known, asked: Declared | None, *, is_preview: bool
    ) -> None:
        while True:
            record = await read_record(client)
            program = self._program(asked)
            cluster = Cluster(client, record.owners if record else ())
            holds = await Decision(program, cluster).holds()
            if is_preview or record is None:
                break
            owners = _with_holds(_entries(record.owners, program, holds), program, holds)
            if await self._record(client, record, owners):
                break
        known.admitted.update(one for one in program.declarations if one not in holds)
        for one, reason in holds.items():
            if not is_preview and one not in known.admitted and reason != known.holds.get(one):
                log.error("a declaration is held back", why=reason)
        known.holds |= holds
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

    def _program(self, asked: Declared | None) -> Program:
        """A handler that a notebook has replaced can still ask for the name of its data."""
        tasks, declarations = list(self._tasks), self._declarations
        if asked is not None and asked not in declarations:
            declarations = {**declarations, asked: asked}
        others = {
            _identity(one)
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
            lambda owner: _declarer(owner) in others,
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


def _entries(
    recorded: Sequence[Owner], program: Program, holds: Mapping[Declared, str]
) -> list[Owner]:
    """Return the record with this program's declarations as the latest owners of their data."""
    latest = {one[:3]: one for one in recorded}
    own = dict.fromkeys(
        one.as_owner(program.tasks) for one in program.declarations if one not in holds
    )
    # Several declarations may pass one name, so it is enough if one of them is the latest.
    current = {one for one in recorded if one in own and latest[one[:3]] in own}
    changed = {_key(one): one for one in own if one not in current}
    kept = [
        one._replace(is_dropped=True)
        if not program.is_versioned and _has_dropped(program, holds, one)
        else one
        for one in recorded
        if _key(one) not in changed
    ]
    return [*kept, *changed.values()]


def _has_dropped(program: Program, holds: Mapping[Declared, str], owner: Owner) -> bool:
    if program.uses(owner) or not any(one.word == owner.kind for one in KINDS):
        return False
    if owner.kind in _PARTIAL and owner.function in program.tasks:
        return False
    if _declarer(owner) in map(_identity, holds):
        return False
    is_own = is_of_application(owner, program.tasks, program.queues, program.modules)
    return is_own and not program.is_in_process(owner)


def _with_holds(
    owners: list[Owner], program: Program, holds: Mapping[Declared, str]
) -> list[Owner]:
    """Replace the entries from which `coord doctor` learns of this program's holds."""
    current = [hold_of(*_identity(one), reason) for one, reason in holds.items()]
    own = {hold_of(*_identity(one), "") for one in program.declarations}
    kept = [one for one in owners if one._replace(name="") not in own or one in current]
    return [*kept, *(one for one in dict.fromkeys(current) if one not in kept)]


def _former_queues(program: Program, cluster: Cluster) -> set[str]:
    queues = {
        former.queue
        for one in program.declarations
        for former in cluster.recorded(one.kind, one.scope)
        if former.function in one.names and former.name == one.name
    }
    return queues.difference(program.queues)


def _identity(one: Declared) -> tuple[str, str, str, str]:
    return one.kind.word, one.scope, one.function, one.queue


def _declarer(owner: Owner) -> tuple[str, str, str, str]:
    """Return the `_identity` of the declaration that a recorded owner stands for."""
    return owner.kind, owner.scope, owner.function, owner.queue
