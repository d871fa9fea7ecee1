"""Definitions with all that has to be stored for them."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from coord.pb import workflow_pb2 as pb
from coord.workflow.digest import digest_of
from coord.workflow.problems import Problem


@dataclass(frozen=True, slots=True)
class Bundle:
    """A definition. `needs` are those of the workflows in it, each after those that it needs
    itself. `depth` is how deep these stand in each other. `warnings` are about this definition
    alone; see `coord.workflow.pitfalls`."""

    definition: pb.WorkflowDefinition
    digest: str
    needs: tuple[Bundle, ...] = ()
    depth: int = 0
    warnings: tuple[Problem, ...] = field(default=(), compare=False)

    @classmethod
    def of(cls, definition: pb.WorkflowDefinition, children: Iterable[Bundle] = ()) -> Bundle:
        """Return a definition with its children, and theirs."""
        below = [*children]
        return cls(definition, digest_of(definition), needed_by(below), depth_with(below))

    @property
    def name(self) -> str:
        return self.definition.name

    @property
    def all_warnings(self) -> list[Problem]:
        """The warnings about this definition and about those that it needs."""
        return [problem for one in self.all for problem in one.warnings]

    @property
    def all(self) -> tuple[Bundle, ...]:
        """The definitions in the order in which they are to be stored."""
        return (*self.needs, self)


def needed_by(children: Iterable[Bundle]) -> tuple[Bundle, ...]:
    """Return these bundles and all that they need, each once and after those that it needs
    itself."""
    found: dict[str, Bundle] = {}
    for child in children:
        for one in child.all:
            found.setdefault(one.digest, one)
    return tuple(found.values())


def depth_with(children: Iterable[Bundle]) -> int:
    """Return how deep workflows stand in one with these children."""
    return max([1 + child.depth for child in children], default=0)
