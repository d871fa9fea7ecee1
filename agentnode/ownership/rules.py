"""Decides which stored data each declaration of a program uses, or why it is held back.

Data never moves. A renamed function uses its predecessor's data under the old name, so old and new
code agree during a rolling deploy and after a rollback. A function in another queue gets that data
only by naming it, because a move cannot be told from a second deployment of the same code."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from agentnode.base.outcome import HeldBackError
from agentnode.ownership.declared import Declared
from coord.client.owned.cluster import Cluster
from coord.client.owned.kinds import SCHEDULE
from coord.client.owned.records import Owner

Outcome = str | HeldBackError
"""The name of a declaration's data, or the reason why it has none yet."""


@dataclass(frozen=True)
class Program:
    """The code of one agent. `is_in_process` tells whether another agent of this process has the
    declaration of an owner. `neighbors` collects those that were also seen running: they remain
    another application's when they stop."""

    declarations: Sequence[Declared]
    tasks: Collection[str]
    queues: Collection[str]
    modules: Collection[str]
    is_versioned: bool
    is_strict: bool
    is_in_process: Callable[[Owner], bool]
    neighbors: set[tuple[str, str]]  # functions and their queues


@dataclass
class Decision:
    """One application of the rules. Methods raise CoordError."""

    program: Program
    cluster: Cluster
    outcomes: dict[Declared, Outcome] = field(default_factory=dict)
    # For a declaration that starts without data: the owner that it may have moved from.
    possible_moves: dict[Declared, Owner] = field(default_factory=dict)
    _users: dict[tuple[str, str, str], Declared] = field(default_factory=dict)

    async def make(self) -> dict[Declared, Outcome]:
        """Assign existing data first, because only what is left over can be orphaned."""
        new = []
        for one in sorted(self.program.declarations, key=self._precedence):
            try:
                if name := one.explicit or await self._existing(one):
                    self._assign(one, name)
                if not name or one.explicit:
                    new.append(one)
            except HeldBackError as error:
                self.outcomes[one] = error
        for one in new:
            try:
                if one.explicit:
                    await self._check_switch(one)
                    await self._check_not_twice(one)
                else:
                    await self._check_other_queues(one)
                    await self._check_no_orphan(one)
                self._assign(one, one.default)
            except HeldBackError as error:
                self.outcomes[one] = error
        return self.outcomes

    def is_used(self, owner: Owner) -> bool:
        """Return whether a declaration of the program uses this data."""
        return (owner.kind, owner.scope, owner.name) in self._users

    def _precedence(self, one: Declared) -> tuple[bool, bool]:
        """If a new function reuses the former name of a renamed one, that one keeps its data."""
        own = None if one.explicit else self._own_entry(one)
        return not one.explicit, own is None or own != self._latest(one, own.name)

    def _assign(self, one: Declared, name: str) -> None:
        user = self._users.setdefault((one.kind.word, one.scope, name), one)
        if user != one and not one.explicit:
            raise HeldBackError(
                f"{_held(one)}: {one.kind.describe(one.scope, name)} belongs to"
                f" {user.function!r} now. Pass another {one.kind.option}=... to start without it"
            )
        self.outcomes[one] = name

    def _own_entry(self, one: Declared) -> Owner | None:
        recorded = reversed(self.cluster.recorded(one.kind, one.scope))
        own = one.function, one.queue, False
        return next((at for at in recorded if (at.function, at.queue, at.is_explicit) == own), None)

    def _latest(self, one: Declared, name: str) -> Owner | None:
        recorded = reversed(self.cluster.recorded(one.kind, one.scope))
        return next((at for at in recorded if at.name == name), None)

    async def _find(self, one: Declared) -> Mapping[str, Owner] | None:
        """Return the data of the declaration's kind, or None without the right to look."""
        names = [
            name
            for other in self.program.declarations
            if (other.kind, other.scope) == (one.kind, one.scope)
            for function in other.names
            for name in (other.default, one.kind.default_name(one.scope, function, other.queue))
        ]
        return await self.cluster.stored(one.kind, one.scope, names)

    async def _stored(self, one: Declared) -> Mapping[str, Owner]:
        stored = await self._find(one)
        if stored is None and one.aliases and one.kind is not SCHEDULE:
            former = one.kind.default_name(one.scope, one.aliases[0], one.queue)
            raise HeldBackError(
                f"{_held(one)}: it has aliases, but may not look for their data. Grant it the right"
                f" to read topics, or pass {one.kind.option}={former!r}"
            )
        return stored or {}

    async def _existing(self, one: Declared) -> str:
        """Return the name of the data that is this declaration's own or its predecessor's."""
        own = self._own_entry(one)
        if own is not None and not own.is_dropped:
            return _take(one, self._latest(one, own.name) or own)
        stored = await self._stored(one)
        if own is not None and own.name in stored:
            return _take(one, stored[own.name])
        if (found := stored.get(one.default)) is not None:
            if one.kind is SCHEDULE and found.queue not in ("", one.queue):
                raise _namesake_error(one, found)
            return _take(one, found)
        former = self._renamed(one, stored)
        return _take(one, former) if former else ""

    def _renamed(self, one: Declared, stored: Mapping[str, Owner]) -> Owner | None:
        """Return the data of an alias, or that which the function has used under an explicit name.
        A recorded alias counts even without data, because its old workers may still store some."""
        former = [
            at.name
            for at in self.cluster.recorded(one.kind, one.scope)
            if at.function in one.names and at.queue == one.queue and not self.is_used(at)
            if at.name in stored or not (at.is_dropped or at.is_explicit)
        ]
        for alias in one.aliases:
            found = stored.get(one.kind.default_name(one.scope, alias, one.queue))
            if found and found.function and found.queue == one.queue and not self.is_used(found):
                former.append(found.name)
        if len(existing := sorted({*former} & stored.keys())) > 1:
            raise HeldBackError(
                f"{_held(one)}: its former names have both {existing[0]!r} and {existing[1]!r}."
                f" Choose one with {one.kind.option}=..."
            )
        if not former:
            return None
        name = (existing or former)[-1]
        return stored.get(name) or self._latest(one, name)

    async def _check_other_queues(self, one: Declared) -> None:
        """A declaration without data may have moved from another queue. Hold it back if its kind
        needs explicit names for that, and otherwise only note the possibility."""
        for other in (await self._stored(one)).values():
            if other.queue == one.queue or self.is_used(other):
                continue
            is_namesake, is_same_code = other.function in one.names, one.has_code_of(other)
            if one.kind.is_shared and is_namesake and (is_same_code or not other.is_explicit):
                raise _namesake_error(one, other)
            if (is_namesake or is_same_code) and not self.program.is_in_process(other):
                self.possible_moves.setdefault(one, other)

    async def _may_precede(self, one: Declared, former: Owner) -> bool:
        program = self.program
        if former.module and not one.resembles(former, program.tasks):
            return False
        if program.is_in_process(former) and await self.cluster.has_workers(former):
            program.neighbors.add((former.function, former.queue))
        return (former.function, former.queue) not in program.neighbors

    async def _check_no_orphan(self, one: Declared) -> None:
        """A declaration without data may be the new name of one that has disappeared."""
        if one.kind is SCHEDULE and self.program.is_versioned:
            return  # a promotion pauses the schedules that it leaves behind
        for former in (await self._stored(one)).values():
            if not self.is_used(former) and await self._has_disappeared(one, former):
                data = one.kind.describe(one.scope, former.name)
                keep = f"{one.kind.option}={former.name!r}"
                if former.function not in self.program.tasks and one.function in self.program.tasks:
                    keep = f"aliases={[former.function]!r}"
                raise HeldBackError(
                    f"{_held(one)}: this code no longer declares {data}. If {one.function!r}"
                    f" replaces {former.function!r}, it would {one.kind.harm}: pass {keep}."
                    f" Otherwise pass {one.kind.option}={one.default!r}, or delete the old data"
                    f" with {one.kind.deletion(one.scope, former.name)}"
                )

    async def _has_disappeared(self, one: Declared, former: Owner) -> bool:
        program = self.program
        is_still_task = former.function in program.tasks
        if not former.function or (one.kind.is_partial and is_still_task):
            return False
        if former.queue not in program.queues:
            return False
        if not former.module and one.kind is SCHEDULE:
            # It may have been stored by hand, for any application.
            return not is_still_task and not await self.cluster.has_workers(former)
        return await self._may_precede(one, former)

    async def _check_switch(self, one: Declared) -> None:
        """The error that asks a strict declaration for a name cannot consult the cluster, so it
        suggests the default name. That is wrong for a function that was renamed or moved."""
        suggested = one.kind.default_name(one.scope, one.function, one.queue)
        if not self.program.is_strict or one.explicit != suggested:
            return
        recorded = self.cluster.recorded(one.kind, one.scope)
        own = suggested, one.function, one.queue
        if any((at.name, at.function, at.queue) == own for at in recorded if not at.is_dropped):
            return
        stored = await self._find(one) or {}
        former = None if suggested in stored else self._renamed(one, stored)
        if former is not None and former.name in stored:
            raise HeldBackError(
                f"{_held(one)}: it has used {one.kind.describe(one.scope, former.name)} so far, and"
                f" with {one.kind.option}={suggested!r} it would {one.kind.harm}. To keep the data,"
                f" pass {one.kind.option}={former.name!r}. To start without it, pass any other name"
            )

    async def _check_not_twice(self, one: Declared) -> None:
        """A schedule that differs from its predecessor only in its name would run twice."""
        if not one.settings or self.program.is_versioned or self._latest(one, one.explicit):
            return
        for former in self._same_settings(one):
            stored = await self._stored(one)
            if former.name in stored and one.explicit not in stored:
                raise HeldBackError(
                    f"{_held(one)}: {one.kind.describe(one.scope, former.name)} already starts it"
                    f" at the same times. Pass {one.kind.option}={former.name!r}, or run"
                    f" {one.kind.deletion(one.scope, former.name)}"
                )

    def _same_settings(self, one: Declared) -> Iterable[Owner]:
        return [
            at
            for at in self.cluster.recorded(one.kind, one.scope)
            if (at.settings, at.queue) == (one.settings, one.queue) and not self.is_used(at)
            if at.function in one.names and not self.program.is_in_process(at)
        ]


def _held(one: Declared) -> str:
    return f"the {one.kind.word} of {one.function!r} is held back"


def _take(one: Declared, latest: Owner) -> str:
    """Return the name of the data, unless another queue uses it without naming it. Only older
    records have such moves. Sharing the data could expose one deployment's to another."""
    if (
        latest.module
        and latest.queue != one.queue
        and not (latest.is_explicit or latest.is_dropped)
    ):
        raise HeldBackError(
            f"{_held(one)}: {latest.function!r} in queue {latest.queue!r} has taken over"
            f" {one.kind.describe(one.scope, latest.name)}. To get it back, pass"
            f" {one.kind.option}={latest.name!r}. If queue {latest.queue!r} remains in use, first"
            f" pass another {one.kind.option}=... there"
        )
    return latest.name


def _namesake_error(one: Declared, other: Owner) -> HeldBackError:
    option = one.kind.option
    fresh = f"{option}={one.default!r}" if one.default != other.name else f"another {option}=..."
    return HeldBackError(
        f"{_held(one)}: {one.kind.describe(one.scope, other.name)} already starts a task on queue"
        f" {other.queue!r}. If the function has moved, pass {option}={other.name!r}. If this is"
        f" another application or deployment, pass {fresh}"
    )
