"""The workflow that is being described, which task functions add their nodes to."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from functools import wraps
from typing import Any, Final, ParamSpec, TypeVar

from agentnode.base.mistakes import NotInWorkflowError
from agentnode.base.prerequisites import Prerequisites
from agentnode.base.spending import BUDGET
from agentnode.handler.parenthood import is_caller_spared
from coord.client import LimitBudget, Rate
from coord.workflow.builder import WorkflowBuilder
from coord.workflow.problems import DefinitionError, Problem

_P = ParamSpec("_P")
_R = TypeVar("_R")


class Draft(WorkflowBuilder):
    """A builder that gives nodes names of their own, and knows what the cluster has to know before
    they run. `budget` is the name of the limit that all tasks share, if there is one. `rates` and
    `budgets` are as in `Prerequisites`, with those of the workflows in it."""

    def __init__(
        self,
        name: str,
        *,
        budget: LimitBudget | None = None,
        rates: Mapping[str, Rate] | None = None,
        **options: Any,
    ) -> None:
        super().__init__(name, **options)
        self.budget = f"{name}{BUDGET}" if budget else ""
        self.budgets = {name: budget} if budget else {}
        self.rates: dict[str, Rate] = dict(rates or {})
        self.mistakes: list[Problem] = []  # errors, except in a spared run

    @property
    def prerequisites(self) -> Prerequisites:
        """What the cluster has to know, apart from the definition that is drawn."""
        definitions = tuple([one.definition for one in self.needs])
        return Prerequisites(definitions, self.rates, self.budgets)

    def _check_certain(self, problems: list[Problem]) -> None:
        """Raise DefinitionError for the certain mistakes, unless a spared run draws."""
        if (self.mistakes or problems) and not is_caller_spared():
            raise DefinitionError([*self.mistakes, *problems])
        for problem in self.mistakes:
            self.warn(problem.message)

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
        raise NotInWorkflowError(
            "nodes can only be created in a workflow: do this in a function decorated with "
            "@agent.workflow(), or pass the function to ctx.spawn in a task. To run another task "
            "from a task, use `await ctx.call(f, ...)`"
        )
    return draft


def workflow_only(instead: str) -> Callable[[Callable[_P, _R]], Callable[_P, _R]]:
    """Make a node's constructor name its counterpart for tasks when it is called elsewhere. The
    check comes first, because the caller may have passed the counterpart's arguments."""

    def decorate(function: Callable[_P, _R]) -> Callable[_P, _R]:
        @wraps(function)
        def checked(*args: _P.args, **kwargs: _P.kwargs) -> _R:
            if not is_drawing():
                raise NotInWorkflowError(
                    f"{function.__name__}() creates a node, and nodes can only be created in a"
                    f" workflow (@agent.workflow()). In a task, use `await {instead}`"
                )
            return function(*args, **kwargs)

        return checked

    return decorate
