"""Decides which stored data each declaration of a program uses, or why it is held back.

Data never moves. A renamed or moved function takes over its predecessor's data under the old name,
so old and new code agree during a rolling deploy and after a rollback."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from agentnode.base.outcome import HeldBackError
from agentnode.ownership.declared import Declared
from coord.client.owned.cluster import Cluster
from coord.client.owned.kinds import SCHEDULE
from coord.client.owned.records import Owner, overlap_of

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
    is_in_process: Callable[[Owner], bool]
    neighbors: set[tuple[str, str]]  # functions and their queues


@dataclass
class Decision:
    """One application of the rules. Methods raise CoordError."""

    program: Program
    cluster: Cluster
    outcomes: dict[Declared, Outcome] = field(default_factory=dict)
    overlaps: set[Owner] = field(default_factory=set)  # the moves that wait for former workers
    _users: dict[tuple[str, str, str], Declared] = field(default_factory=dict)

    async def make(self) -> dict[Declared, Outcome]:
        """Assign existing data first, because only what is left over can be orphaned."""
        new = []
        for one in sorted(self.program.declarations, key=self._precedence):
            try:
                if name := one.explicit or await self._existing(one):
                    self._assign(one, name)
                if not name or (one.explicit and one.settings):
                    new.append(one)
            except HeldBackError as error:
                self.outcomes[one] = error
        for one in new:
            try:
                await (self._check_not_twice(one) if one.explicit else self._check_no_orphan(one))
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

    async def _stored(self, one: Declared) -> Mapping[str, Owner]:
        names = [
            other.explicit or one.kind.default_name(one.scope, name, other.queue)
            for other in self.program.declarations
            if (other.kind, other.scope) == (one.kind, one.scope)
            for name in other.names
        ]
        stored = await self.cluster.stored(one.kind, one.scope, names)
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
            return await self._take(one, self._latest(one, own.name) or own)
        stored = await self._stored(one)
        if own is not None and own.name in stored:
            return await self._take(one, stored[own.name])
        if (found := stored.get(one.default)) is not None:
            if found.queue in ("", one.queue) or one.kind is not SCHEDULE:
                return await self._take(one, found)
            return await self._moved(one, [found]) or self._refuse_namesake(one, found)
        return await self._renamed(one, stored) or await self._moved(
            one, self._namesakes(one, stored)
        )

    async def _renamed(self, one: Declared, stored: Mapping[str, Owner]) -> str:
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
            return ""
        name = (existing or former)[-1]
        return await self._take(one, stored.get(name) or self._latest(one, name))

    def _namesakes(self, one: Declared, stored: Mapping[str, Owner]) -> list[Owner]:
        return [
            at
            for at in stored.values()
            if at.function in one.names and at.queue != one.queue and not self.is_used(at)
        ]

    async def _moved(self, one: Declared, namesakes: Sequence[Owner]) -> str:
        """Return the data of the same function in another queue, unless that is another
        application's."""
        possible = [at for at in namesakes if await self._may_precede(one, at)]
        if not one.kind.is_shared and len({at.queue for at in possible}) > 1:
            return ""  # the program is evidently deployed once for each queue
        recorded = [at for at in possible if at.module and at.function in one.names]
        if len(possible) == len(recorded) == 1:
            await self._check_has_left(one, recorded[0])
            return recorded[0].name
        if doubts := possible or [
            at for at in namesakes if one.kind.is_shared and not at.is_explicit
        ]:
            return self._refuse_namesake(one, doubts[0])
        return ""

    async def _may_precede(self, one: Declared, former: Owner) -> bool:
        program = self.program
        if former.module and not one.resembles(former, program.tasks, program.queues):
            return False
        if program.is_in_process(former) and await self.cluster.has_workers(former):
            program.neighbors.add((former.function, former.queue))
        return (former.function, former.queue) not in program.neighbors

    def _refuse_namesake(self, one: Declared, other: Owner) -> str:
        raise HeldBackError(
            f"{_held(one)}: {one.kind.describe(one.scope, other.name)} already starts a task on"
            f" queue {other.queue!r}. {_choice(one, other)}"
        )

    async def _take(self, one: Declared, latest: Owner | None) -> str:
        """A function that was moved away may return, as in a rollback."""
        assert latest is not None
        if latest.module and latest.queue != one.queue and not latest.is_explicit:
            await self._check_has_left(one, latest)
        return latest.name

    async def _check_has_left(self, one: Declared, former: Owner) -> None:
        """While it has workers, the former queue may be a second deployment of the same code."""
        data = one.kind.describe(one.scope, former.name)
        overlap = overlap_of(former, one.function, one.queue)
        if self.cluster.has_recorded(overlap):
            raise HeldBackError(
                f"{_held(one)}: it has run alongside {former.function!r} in queue {former.queue!r}"
                f" for too long to be a move, so it does not take over {data}."
                f" {_choice(one, former)}"
            )
        if await self.cluster.has_workers(former) and not await self._is_draining(one, former):
            self.overlaps.add(overlap)
            raise HeldBackError(
                f"{_held(one)} until the workers of {former.function!r} in queue {former.queue!r}"
                f" have stopped, and then takes over {data}. {_choice(one, former)}",
                is_temporary=True,
            )
        if one.kind.is_ordered and (task_id := await self.cluster.unfinished_task(former)):
            raise HeldBackError(
                f"{_held(one)}: its tasks could overtake {task_id}, which is unfinished in queue"
                f" {former.queue!r}. Add that queue to --queues until such tasks have finished,"
                f" or cancel them. To take over {data} regardless, pass"
                f" {one.kind.option}={former.name!r}",
                is_temporary=True,
            )

    async def _is_draining(self, one: Declared, former: Owner) -> bool:
        """Return whether the former queue only has workers that finish its tasks, as with
        `--queues NEW,OLD`."""
        if former.queue in self.program.queues:
            return False  # there, only old code declares the function
        return await self.cluster.all_workers_serve(former.queue, one.queue)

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
        if not former.module:
            if former.queue not in program.queues:
                return False
            if one.kind is SCHEDULE:  # it may have been stored by hand, for any application
                return not is_still_task and not await self.cluster.has_workers(former)
        elif is_still_task and former.queue not in program.queues:
            return False  # it has moved, or belongs to another deployment of this code
        return await self._may_precede(one, former)

    async def _check_not_twice(self, one: Declared) -> None:
        """A schedule that differs from its predecessor only in its name would run twice."""
        if self.program.is_versioned or self._latest(one, one.explicit) is not None:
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


def _choice(one: Declared, other: Owner) -> str:
    option = one.kind.option
    fresh = f"{option}={one.default!r}" if one.default != other.name else f"another {option}=..."
    return (
        f"If the function has moved, pass {option}={other.name!r}. If this is another application,"
        f" pass {fresh}"
    )
