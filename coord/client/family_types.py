"""Types for parent and child tasks."""

from __future__ import annotations

from coord.common.records import dataclass


@dataclass(frozen=True, slots=True)
class Parent:
    """The claimed task on whose behalf children are submitted. The children are retained until the
    parent completes or is purged. If they are `called`, the parent receives the signal `$task:ID`
    or `$workflow:ID` when one finishes, and cancelling the parent cancels them. `hedged` children
    cannot begin side effects. A `cleanup` starts only after the parent has ended. The locks of
    the parent's `lock_blocks`, and those that wait for the parent, wait for `awaited` children.
    With `token_step`, a submit of one task also records that task's idempotency key as the outcome
    of this step of the parent."""

    task_id: str
    fencing_token: int
    called: bool = False
    hedged: bool = False
    cleanup: bool = False
    awaited: bool = False
    lock_blocks: tuple[int, ...] = ()
    token_step: str = ""


@dataclass(frozen=True, slots=True)
class Child:
    """A task or workflow submitted by a handler. `state` is lowercase."""

    id: str
    is_workflow: bool
    state: str
    finished: bool
    cleanup: bool = False


@dataclass(frozen=True, slots=True)
class Relatives:
    """The parent and children of a task. `children` has up to 20 entries, unfinished ones first.
    Only relatives that the caller may read are listed."""

    parent_task_id: str = ""
    child_count: int = 0
    children: tuple[Child, ...] = ()


NO_RELATIVES = Relatives()
