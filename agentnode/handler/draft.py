"""The workflow that is being described, which task functions add their nodes to."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final

from agentnode.base.prerequisites import Prerequisites
from agentnode.base.spending import BUDGET
from coord.client import Rate
from coord.workflow.builder import WorkflowBuilder


class Draft(WorkflowBuilder):
    """A builder that gives nodes names of their own, and knows what the cluster has to know before
    they run. `budget` is the name of the limit that all tasks share, if there is one. `rates` and
    `budgets` are as in `Prerequisites`, with those of the workflows in it."""

    def __init__(
        self, name: str, *, budget: int = 0, rates: Mapping[str, Rate] | None = None, **options: Any
    ) -> None:
        super().__init__(name, **options)
        self.budget = f"{name}{BUDGET}" if budget else ""
        self.budgets = {name: budget} if budget else {}
        self.rates: dict[str, Rate] = dict(rates or {})

    @property
    def prerequisites(self) -> Prerequisites:
        """What the cluster has to know, apart from the definition that is drawn."""
        definitions = tuple([one.definition for one in self.needs])
        return Prerequisites(definitions, self.rates, self.budgets)

    def free_name(self, wanted: str) -> str:
        """Return a name that no other node has: `wanted`, or with a number behind it."""
        name, number = wanted, 2
        while name in self.nodes:
            name, number = f"{wanted}_{number}", number + 1
        return name


_current: Final[ContextVar[Draft | None]] = ContextVar("draft", default=None)


@contextmanager
def drawing(draft: Draft) -> Iterator[None]:
    """Add nodes to this draft while the block runs."""
    token = _current.set(draft)
    try:
        yield
    finally:
        _current.reset(token)


def is_drawing() -> bool:
    """Return whether the caller is describing a workflow."""
    return _current.get() is not None


def current() -> Draft:
    """Return the draft to add nodes to. Raises RuntimeError outside of a workflow's function."""
    draft = _current.get()
    if draft is None:
        raise RuntimeError(
            "nodes can only be created in a workflow: do this in a function decorated with "
            "@agent.workflow(), or pass the function to ctx.spawn in a task"
        )
    return draft
