"""Waits and signals of simulated tasks.

Workers wait in tasks that they hold, and anybody sends signals to any task. All draws come from a
separate stream.

Checked: a signal that the cluster has accepted stays with its task until a wait takes it. Each ends
one wait, and no wait ends with anything else."""

from __future__ import annotations

from collections import Counter
from random import Random
from typing import Final

from chaos.sim.invariants import Violation
from chaos.sim.plan import SimPlan
from chaos.sim.workloads.sizes import Sizes
from coord.core.base.limits import LIMITS
from coord.core.base.values import crc_of
from coord.core.journal.queries import journal_of
from coord.core.journal.state import EntryState
from coord.core.state import State
from coord.core.tasks.records import serial_of
from coord.pb import wait_pb2 as pb

_TURNS: Final = 0.12  # share of the operations of a client
_WAITS: Final = 0.5  # share of these in which a worker waits, if it has a task
_NAMES: Final = ("go", "stop")
_KEYS: Final = ("w1", "w2", "w3")
_TIMES_MS: Final = (0, 200, 2_000)
_RECENT: Final = 20  # tasks that get signals


class Signals:
    """What all clients have sent, by the task and the id of the signal, and what was accepted."""

    def __init__(self) -> None:
        self.sent: dict[tuple[str, str], bytes] = {}
        self.accepted: dict[tuple[str, str], None] = {}

    def check_state(self, state: State) -> None:
        """Check the signals and waits of all tasks in the final state."""
        for task_id, signal_id in self.accepted:
            serial = serial_of(task_id)
            journal = journal_of(state).journals.get(serial)
            known = {} if journal is None or journal.signals is None else journal.signals.by_id
            if serial in state.tasks and signal_id not in known:
                raise Violation(f"the accepted signal {signal_id} of {task_id} was lost")
        for task_id in {task_id for task_id, _ in self.sent}:
            self._check_waits(state, task_id)

    def _check_waits(self, state: State, task_id: str) -> None:
        serial, tables = serial_of(task_id), journal_of(state)
        taken, ended = Counter[int](), Counter[int]()
        for entry in tables.entries.of(serial) if serial in state.tasks else ():
            if entry.state == EntryState.TAKEN:
                taken[crc_of(self.sent[task_id, entry.key])] += 1
            elif entry.state == EntryState.WAITED:
                ended[crc_of(entry.outcome)] += 1
        if taken != ended:
            raise Violation(f"the signals that {task_id} has taken did not end one wait each")


class Waiting:
    """The draws of one client."""

    def __init__(self, plan: SimPlan, number: int, signals: Signals) -> None:
        self._rng = Random(f"waits/{plan.seed}/{number}")
        self._sizes = Sizes(plan, number)
        self._signals = signals

    def acts(self) -> bool:
        """Return whether the next operation of the client is a wait or a signal."""
        return self._rng.random() < _TURNS

    def waits(self) -> bool:
        """Return whether it is a wait, if the client has a task."""
        return self._rng.random() < _WAITS

    def next_wait(self, task_id: str, token: int) -> pb.SuspendRequest:
        """Return a wait in a task."""
        rng = self._rng
        signals = rng.sample(_NAMES, rng.randint(0, len(_NAMES)))
        timeout_ms = rng.choice(_TIMES_MS if signals else _TIMES_MS[1:])
        key = rng.choice(_KEYS)
        return pb.SuspendRequest(
            task_id=task_id, fencing_token=token, key=key, signals=signals, timeout_ms=timeout_ms
        )

    def next_signal(self, tasks: list[str], value: int) -> pb.SignalRequest:
        """Return a signal to one of the newest tasks; sometimes one that was sent before."""
        rng, task_id = self._rng, self._rng.choice(tasks[-_RECENT:])
        name, signal_id = rng.choice(_NAMES), f"{rng.choice((value, value // 10 * 10))}"
        data = self._sizes.padded(value, LIMITS.max_payload_bytes)
        known = self._signals.sent.setdefault((task_id, signal_id), data)
        return pb.SignalRequest(task_id=task_id, name=name, value=known, signal_id=signal_id)

    def accepted(self, request: pb.SignalRequest) -> None:
        """Note that the cluster has a signal."""
        self._signals.accepted[request.task_id, request.signal_id] = None
