"""Running tests of workflows with every value on disk: `pytest --reference-bytes 1 PATH`.

A bare `Machine` has neither a store nor a leader, so `hold_by_reference` plays both for it."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

import pytest

from coord.core.base.limits import LIMITS
from coord.core.base.values import Ref, Value
from coord.core.batch import Applied, Batch, Request
from coord.core.machine import Machine
from coord.core.workflows.operations.fork import ForkWorkflow, read_by_fork
from coord.core.workflows.operations.supply import SupplyValues
from coord.core.workflows.state.tables import flow_tables
from coord.node.codec.values import plain_of

_stored: dict[Ref, bytes] = {}


def plain(value: Value) -> bytes:
    """A `Read` for the machines of `hold_by_reference`."""
    return _stored[value] if isinstance(value, Ref) else value


@contextmanager
def hold_by_reference(min_bytes: int) -> Iterator[None]:
    """Lower the threshold. Jobs that wait for values get them right after each batch that a test
    applies itself."""
    apply, usual = Machine.apply, LIMITS.min_referenced_bytes

    def apply_and_supply(machine: Machine, batch: Batch) -> Applied:
        caller = inspect.currentframe().f_back.f_globals["__name__"]  # type: ignore[union-attr]
        if caller.startswith(("coord.", "chaos.")):
            return apply(machine, batch)
        for command, namespace in [(one.command, one.namespace) for one in batch.requests]:
            if isinstance(command, ForkWorkflow):
                command.values = tuple(map(plain, read_by_fork(machine.state, namespace, command)))
        first = last = apply(machine, batch)
        waiting = flow_tables(machine.state).waiting
        while True:
            _stored.update({one.ref: plain_of(one.ref, one.stored) for one in last.values})
            key = next(waiting.keys_between(), None)
            if key is None:
                return replace(first, revision=last.revision)
            supply = SupplyValues(*key, tuple(map(plain, waiting[key])))
            last = apply(machine, Batch(batch.now_ms, batch.wall_ms, [Request(supply)]))
            first.events.extend(last.events)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Machine, "apply", apply_and_supply)
        object.__setattr__(LIMITS, "min_referenced_bytes", min_bytes)
        try:
            yield
        finally:
            object.__setattr__(LIMITS, "min_referenced_bytes", usual)
            _stored.clear()
