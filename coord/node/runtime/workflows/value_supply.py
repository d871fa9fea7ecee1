"""The leader's part in looking inside values on disk: it reads what waiting jobs need, and logs it.
See `coord.core.workflows.data.reading`.

The waiting jobs are replicated, so a new leader continues where the last one stopped."""

from __future__ import annotations

from functools import partial
from itertools import islice
from typing import Any, Final

import structlog

from coord.core.base.values import Ref
from coord.core.domains import cost_us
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
        if self._leading and not self._is_due and flow_tables(self._state_machine.state).waiting:
            self._is_due = True
            self._timers.call_soon(self._supply_next)

    def _supply_next(self) -> None:
        self._is_due = False
        waiting, after = flow_tables(self._state_machine.state).waiting, self._after
        keys = list(islice(waiting.keys_between(after, inclusive=(False, False)), _MAX_JOBS))
        for key in keys:
            under_way = self._under_way
            if len(under_way) >= _MAX_JOBS or sum(under_way.values()) >= _MAX_BYTES:
                return
            self._after = key
            if self._leading and key not in under_way and key not in self._postponed:
                refs = waiting[key]
                under_way[key] = sum([ref.size for ref in refs])
                wanted = [ref.key for ref in refs]
                self._state_machine.values.request(wanted, partial(self._propose, key, refs))
        if len(keys) < _MAX_JOBS:
            self._after = None
        if len(waiting) > len(self._under_way) + len(self._postponed):
            self.look()

    def _propose(
        self, key: WaitKey, refs: tuple[Ref, ...], found: list[bytes] | ValueUnavailableError
    ) -> None:
        try:
            if isinstance(found, ValueUnavailableError):
                raise found
            values = tuple([plain_of(*pair) for pair in zip(refs, found, strict=True)])
            workflow, kind, node, at = key
            request = SupplyValuesRequest(
                workflow=workflow, kind=kind, node=node, at=at, values=values
            )
            command, raw = SupplyValues(*key, values), request.SerializeToString()
            cost = cost_us(self._state_machine.state, command, len(raw))
            outcome = self._proposer.submit(WorkflowKind.SUPPLY_VALUES, raw, command, cost_us=cost)
        except (ValueUnavailableError, ValueDamagedError) as error:
            waits = flow_tables(self._state_machine.state).workflows.get(key[0])
            name = "" if waits is None else waits.name[1]
            log.warning("workflow_value_unreadable", workflow_id=name, error=str(error))
            self._postpone(key, _AFTER_UNREADABLE_S)
        except (CallError, ReplicationError):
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
