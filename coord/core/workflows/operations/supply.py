"""The command with which the leader supplies values that a job has to look inside: see
`coord.core.workflows.data.reading` and `coord.core.tasks.declared.catching_up`."""

from __future__ import annotations

from typing import Final

from coord.common.records import dataclass
from coord.core.base.access import Access, Need, Thing, Verb
from coord.core.base.bounds import too_large
from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.base.request import Done
from coord.core.base.values import MAX_READ_BYTES
from coord.core.domain import CommandSpec
from coord.core.state import State
from coord.core.tasks.declared.catching_up import SUPPLY_STEPS, continue_with_values
from coord.core.workflows.data.reading import end_wait
from coord.core.workflows.operations.common import STEP_US
from coord.core.workflows.state.tables import FlowTables

_STEPS: Final = 32  # that the job gets, however busy the entry is
_BYTES_A_US: Final = 40  # of JSON


@dataclass(slots=True)
class SupplyValues:
    """Run a waiting job, which the first four fields name, with these values at hand. With `task`,
    continue the queue that waits at this early task instead."""

    workflow: int
    kind: int
    node: int
    at: int
    values: tuple[bytes, ...]
    task: int = 0
    is_lost: bool = False  # no node has the arguments of that task


def check_supplied(values: tuple[bytes, ...]) -> Rejected | None:
    """Return why a request cannot carry these values, or None."""
    size = sum([len(one) for one in values])
    return too_large("values", size, MAX_READ_BYTES, "bytes") if size > MAX_READ_BYTES else None


def put_at_hand(ctx: Context, values: tuple[bytes, ...]) -> None:
    """Make values readable for the rest of the entry. They are found by their hashes, so wrong
    bytes can never stand in for a value."""
    for value in values:
        ctx.refs.drop(ctx.namespace, ctx.refs.hold(ctx.namespace, value))


def _validate(command: SupplyValues, level: int) -> Rejected | None:
    return check_supplied(command.values)


def _cost(state: State, namespace: str, command: SupplyValues) -> int:
    steps = SUPPLY_STEPS if command.task else _STEPS
    return steps * STEP_US + sum([len(one) for one in command.values]) // _BYTES_A_US


def _supply(ctx: Context, tables: FlowTables, command: SupplyValues) -> Done:
    """If the job needs other values by now, it waits again."""
    key = (command.workflow, command.kind, command.node, command.at)
    if key in tables.waiting:
        put_at_hand(ctx, command.values)
        end_wait(ctx, tables, key)
        ctx.steps_left = max(ctx.steps_left, _STEPS)
    elif command.task in tables.tasks.declared.waiting:
        for value in command.values:  # a compressed payload is a reference however small it is
            ctx.refs.drop(ctx.namespace, ctx.refs.move_to_disk(ctx.namespace, value))
        continue_with_values(ctx, tables.tasks, command.task, is_lost=command.is_lost)
    return Done(ctx.revision)


SUPPLY: Final = CommandSpec(
    SupplyValues,
    _supply,
    access=Access("supply", (Need(Verb.MANAGE, Thing.CLUSTER),)),
    validate=_validate,
    cost=_cost,
)

COMMANDS: Final[tuple[CommandSpec, ...]] = (SUPPLY,)
