"""Parents and children of tasks."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Parent:
    """The held task on whose behalf children are submitted. They are kept until it completes or is
    purged. If they are `called`, it gets the signal `$task:ID` or `$workflow:ID` whenever one ends,
    and they are cancelled with it. `hedged` children cannot begin effects."""

    task_id: str
    fencing_token: int
    called: bool = False
    hedged: bool = False


@dataclass(frozen=True, slots=True)
class Child:
    """A task or workflow that a handler has submitted. `state` is in lower case."""

    id: str
    is_workflow: bool
    state: str
    finished: bool


@dataclass(frozen=True, slots=True)
class Relatives:
    """The parent and the children of a task. `children` lists up to 20 of them, the unfinished ones
    first. Only those that the caller may read are named."""

    parent_task_id: str = ""
    child_count: int = 0
    children: tuple[Child, ...] = ()


NO_RELATIVES = Relatives()
