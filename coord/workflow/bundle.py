"""Definitions bundled with their dependencies."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field

from coord.common.records import dataclass
from coord.pb import workflow_pb2 as pb
from coord.workflow.digest import digest_of
from coord.workflow.problems import Problem


@dataclass(frozen=True, slots=True)
class Bundle:
    """A definition and its dependencies. `needs` lists the definitions of its child workflows in
    dependency order, and `depth` is how deeply they are nested. `warnings` covers only this
    definition; see `coord.workflow.pitfalls`."""

    definition: pb.WorkflowDefinition
    digest: str
    needs: tuple[Bundle, ...] = ()
    depth: int = 0
    warnings: tuple[Problem, ...] = field(default=(), compare=False)

    @classmethod
    def of(cls, definition: pb.WorkflowDefinition, children: Iterable[Bundle] = ()) -> Bundle:
        """Bundle a definition with its children and their dependencies."""
        below = [*children]
        return cls(definition, digest_of(definition), needed_by(below), depth_with(below))

    @property
    def name(self) -> str:
        return self.definition.name

    @property
    def all_warnings(self) -> list[Problem]:
        """The warnings for this definition and its dependencies."""
        return [problem for one in self.all for problem in one.warnings]

    @property
    def all(self) -> tuple[Bundle, ...]:
        """All definitions, in the order in which they must be stored."""
        return (*self.needs, self)


def needed_by(children: Iterable[Bundle]) -> tuple[Bundle, ...]:
    """Return the bundles and their dependencies in dependency order, without duplicates."""
    found: dict[str, Bundle] = {}
    for child in children:
        for one in child.all:
            found.setdefault(one.digest, one)
    return tuple(found.values())


def depth_with(children: Iterable[Bundle]) -> int:
    """Return the nesting depth of a workflow with these children."""
    return max([1 + child.depth for child in children], default=0)
