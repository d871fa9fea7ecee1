"""The leader's part in looking inside values on disk: it reads what waiting jobs need, and logs it.
See `coord.core.workflows.data.reading` and `coord.core.tasks.declared.catching_up`.

The waiting jobs are replicated, so a new leader continues where the last one stopped."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from itertools import islice
from typing import Any, Final

import structlog

from coord.core.base.values import Ref
from coord.core.domains import cost_us
from coord.core.tasks.declared.catching_up import own_values, wanted_values
from coord.core.tasks.records import task_id_of
from coord.core.workflows.operations.supply import SupplyValues
from coord.core.workflows.state.records import WaitKey
from coord.core.workflows.state.tables import flow_tables
from coord.node.codec.errors import ValueDamagedError
from coord.node.codec.values import plain_of
from coord.node.codec.workflows.commands import WorkflowKind
from coord.node.runtime.errors import CallError
from coord.node.runtime.proposer import Proposer
from coord.node.runtime.scheduler import Outcome, Timers
from coord.node.runtime.state_machine import ReplicatedStateMachine
from coord.pb.workflow_pb2 import SupplyValuesRequest
from coord.replication.port import ReplicationError
from coord.storage.values.errors import ValueUnavailableError

log = structlog.get_logger()

_MAX_JOBS: Final = 64  # that are being supplied, and that one look examines
_MAX_BYTES: Final = 4 * 1024 * 1024  # no further job begins beyond this
_AFTER_REFUSAL_S: Final = 0.2
_AFTER_UNREADABLE_S: Final = 5.0
_EARLY_TASK: Final = (0, 0, 0)
"""These and its serial are the key of a task at which a queue waits. No workflow has serial 0."""


class ValueSupply:
    """Call `look` after every applied entry; it is cheap while no job waits."""

    def __init__(
        self, state_machine: ReplicatedStateMachine, proposer: Proposer[Any], timers: Timers
    ) -> None:
        self._state_machine = state_machine
        self._proposer = proposer
        self._timers = timers
        self._leading = False
        self._is_due = False
        self._under_way: dict[WaitKey, int] = {}  # their bytes
        self._postponed: set[WaitKey] = set()
        self._after: WaitKey | None = None  # jobs take turns, so that none starves

    def lead(self) -> None:
        """Start supplying, because this node leads."""
        self._leading = True
        self.look()

    def rest(self) -> None:
        """Stop supplying, because another node leads, or none."""
        self._leading = False

    def look(self) -> None:
        """Supply waiting jobs in the next turn."""
        if self._leading and not self._is_due and self._count_waiting():
            self._is_due = True
            self._timers.call_soon(self._supply_next)

    def _count_waiting(self) -> int:
        tables = flow_tables(self._state_machine.state)
        return tables.waiting.size + tables.tasks.declared.waiting.size

    def _keys_after(self, after: WaitKey) -> Iterator[WaitKey]:
        tables = flow_tables(self._state_machine.state)
        if not after[0]:
            serials = tables.tasks.declared.waiting.keys_between(after[3], inclusive=(False, False))
            yield from [(*_EARLY_TASK, serial) for serial in islice(serials, _MAX_JOBS)]
        yield from tables.waiting.keys_between(after, inclusive=(False, False))

    def _wanted(self, key: WaitKey) -> tuple[Ref, ...]:
        state = self._state_machine.state
        if key[0]:
            return flow_tables(state).waiting[key]
        return tuple(wanted_values(state.task_tables, state.level, key[3]))

    def _supply_next(self) -> None:
        self._is_due = False
        keys = list(islice(self._keys_after(self._after or (*_EARLY_TASK, 0)), _MAX_JOBS))
        for key in keys:
            under_way = self._under_way
            if len(under_way) >= _MAX_JOBS or sum(under_way.values()) >= _MAX_BYTES:
                return
            self._after = key
            if self._leading and key not in under_way and key not in self._postponed:
                self._read(key, self._wanted(key))
        if len(keys) < _MAX_JOBS:
            self._after = None
        if self._count_waiting() > len(self._under_way) + len(self._postponed):
            self.look()

    def _read(self, key: WaitKey, refs: tuple[Ref, ...]) -> None:
        self._under_way[key] = sum([ref.size for ref in refs])
        wanted = [ref.key for ref in refs]
        self._state_machine.values.request(wanted, partial(self._on_read, key, refs))

    def _on_read(
        self, key: WaitKey, refs: tuple[Ref, ...], found: list[bytes] | ValueUnavailableError
    ) -> None:
        try:
            if isinstance(found, ValueUnavailableError):
                raise found
            values = tuple([plain_of(*pair) for pair in zip(refs, found, strict=True)])
        except (ValueUnavailableError, ValueDamagedError) as error:
            self._on_unreadable(key, refs, error)
        else:
            self._propose(key, values)

    def _on_unreadable(self, key: WaitKey, refs: tuple[Ref, ...], error: Exception) -> None:
        state = self._state_machine.state
        if key[0]:
            waits = flow_tables(state).workflows.get(key[0])
            name = "" if waits is None else waits.name[1]
            log.warning("workflow_value_unreadable", workflow_id=name, error=str(error))
        elif len(refs) > len(own := own_values(state.task_tables, state.level, key[3])):
            self._read(key, tuple(own))  # the value may be that of a later task
            return
        elif isinstance(error, ValueUnavailableError) and error.lost:
            self._propose(key, (), is_lost=True)  # or the task would hold up its queue for ever
            return
        else:
            log.warning("task_value_unreadable", task_id=task_id_of(key[3]), error=str(error))
        self._postpone(key, _AFTER_UNREADABLE_S)

    def _propose(self, key: WaitKey, values: tuple[bytes, ...], *, is_lost: bool = False) -> None:
        (workflow, kind, node, at), task = (key, 0) if key[0] else ((0, 0, 0, 0), key[3])
        command = SupplyValues(workflow, kind, node, at, values, task, is_lost)
        raw = SupplyValuesRequest(
            workflow=workflow,
            kind=kind,
            node=node,
            at=at,
            values=values,
            task=task,
            is_lost=is_lost,
        ).SerializeToString()
        try:
            cost = cost_us(self._state_machine.state, command, len(raw))
            outcome = self._proposer.submit(WorkflowKind.SUPPLY_VALUES, raw, command, cost_us=cost)
        except CallError, ReplicationError:
            self._postpone(key, _AFTER_REFUSAL_S)
        else:
            outcome.add_done_callback(partial(self._ended, key))

    def _ended(self, key: WaitKey, outcome: Outcome[Any]) -> None:
        if outcome.cancelled() or outcome.exception() is not None:
            self._postpone(key, _AFTER_REFUSAL_S)
        else:
            del self._under_way[key]
            self.look()

    def _postpone(self, key: WaitKey, delay_s: float) -> None:
        def resume() -> None:
            self._postponed.discard(key)
            self.look()

        del self._under_way[key]
        self._postponed.add(key)
        self._timers.call_at(self._timers.time() + delay_s, resume)
        self.look()
