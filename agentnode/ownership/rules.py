"""Decides whether a declaration is held back, because its name would leave its data behind.

Data never moves: a declaration uses the data that it names. So old and new code agree during a
rolling deploy and after a rollback."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

from agentnode.ownership.declared import Declared
from coord.client.owned.cluster import Cluster
from coord.client.owned.records import Owner


@dataclass(frozen=True)
class Program:
    """The code of one agent. `is_in_process` tells whether another agent of this process has the
    declaration of an owner."""

    declarations: Sequence[Declared]
    tasks: Collection[str]
    queues: Collection[str]
    modules: Collection[str]
    is_versioned: bool
    is_in_process: Callable[[Owner], bool]

    def uses(self, owner: Owner) -> bool:
        """Return whether a declaration names the data of this owner."""
        return (owner.kind, owner.scope, owner.name) in self._data

    @cached_property
    def _data(self) -> set[tuple[str, str, str]]:
        return {(one.kind.word, one.scope, one.name) for one in self.declarations}


@dataclass(frozen=True)
class Decision:
    """One application of the rules. Methods raise CoordError."""

    program: Program
    cluster: Cluster

    async def holds(self) -> dict[Declared, str]:
        """Return the declarations that are held back, each with the reason and the remedy."""
        return {
            one: f"the {one.kind.word} of {one.function!r} is held back: {reason}"
            for one in self.program.declarations
            if (reason := await self._wrong_suggestion(one) or await self._second_schedule(one))
        }

    async def _wrong_suggestion(self, one: Declared) -> str:
        """The error that asks a declaration for a name cannot consult the cluster, so it suggests
        the default name. That is wrong for a function that was renamed or moved."""
        if one.name != one.default_name:
            return ""
        recorded = self.cluster.recorded(one.kind, one.scope)
        own = one.name, one.function, one.queue
        if any((at.name, at.function, at.queue) == own for at in recorded if not at.is_dropped):
            return ""
        stored, option = await self._stored(one), one.kind.option
        if one.name in stored or not (former := self._former_names(one, stored)):
            return ""
        if len(former) > 1:
            return (
                f"its former names have both {former[0]!r} and {former[1]!r}."
                f" Choose one with {option}=..."
            )
        return (
            f"it has used {one.kind.describe(one.scope, former[0])} so far, and with"
            f" {option}={one.name!r} it would {one.kind.harm}. To keep the data, pass"
            f" {option}={former[0]!r}. To start without it, pass any other name"
        )

    def _former_names(self, one: Declared, stored: Mapping[str, Owner]) -> list[str]:
        """Return the names of the data that the function or an alias has used, and that no
        declaration uses now."""
        owners = [
            at for at in self.cluster.recorded(one.kind, one.scope) if at.function in one.names
        ]
        for alias in one.aliases:
            found = stored.get(one.kind.default_name(one.scope, alias, one.queue))
            if found and found.function:
                owners.append(found)
        unused = {at.name for at in owners if at.queue == one.queue and not self.program.uses(at)}
        return sorted(unused & stored.keys())

    async def _second_schedule(self, one: Declared) -> str:
        """A schedule that differs from its predecessor only in its name would run twice."""
        program, recorded = self.program, self.cluster.recorded(one.kind, one.scope)
        if not one.settings or program.is_versioned or any(at.name == one.name for at in recorded):
            return ""
        for former in recorded:
            is_same = (former.settings, former.queue) == (one.settings, one.queue)
            is_left = not (program.uses(former) or program.is_in_process(former))
            if is_same and is_left and former.function in one.names:
                stored = await self._stored(one)
                if former.name in stored and one.name not in stored:
                    return (
                        f"{one.kind.describe(one.scope, former.name)} already starts it at the same"
                        f" times. Pass {one.kind.option}={former.name!r}, or run"
                        f" {one.kind.deletion(one.scope, former.name)}"
                    )
        return ""

    async def _stored(self, one: Declared) -> Mapping[str, Owner]:
        """Return the data of the declaration's kind, which is empty without the right to look."""
        names = [
            name
            for other in self.program.declarations
            if (other.kind, other.scope) == (one.kind, one.scope)
            for function in other.names
            for name in (other.name, one.kind.default_name(one.scope, function, other.queue))
        ]
        return await self.cluster.stored(one.kind, one.scope, names) or {}
