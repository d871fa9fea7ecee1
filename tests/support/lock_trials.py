"""The simulator's workload and checks for `ctx.lock`, on one state machine without a cluster.

That is much faster, and adds what a simulated cluster lacks: small expiry budgets, restores from a
backup, and purges. `python -m tests.support.lock_trials 0:1000` runs a range of seeds."""

from __future__ import annotations

import sys
from collections import Counter
from dataclasses import replace
from random import Random

from chaos.sim.invariants import Violation
from chaos.sim.run_locks import LockChecks
from chaos.sim.workloads.run_locks import QUEUE, LockMoves
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import ResumeCluster
from coord.core.cluster.hold import RESTORED
from coord.core.invariants import check_state
from coord.core.locks.blocks import MAX_WAIT_MS
from coord.core.machine import Machine
from coord.core.sessions.commands import CloseSession, OpenSession
from coord.core.tasks.commands.queues import DeleteQueue
from coord.node.codec.commands import decode
from tests.support.core_machine import new_machine
from tests.support.core_rows import read_rows

_WALL_MS = 1_800_000_000_000
_BUDGETS = (2, 3, 4, 8, 500, 500)


class LockTrial:
    """`accepted` counts the commands that were not refused, by their class."""

    def __init__(self, seed: int, moves: type[LockMoves] = LockMoves) -> None:
        self.accepted: Counter[str] = Counter()
        self._rng = Random(f"lock-trial/{seed}")
        self._limits = replace(LIMITS, max_expiries_per_batch=self._rng.choice(_BUDGETS))
        self._machine = new_machine(self._limits)
        self._twin: Machine | None = None  # continues from a snapshot
        self._checks = LockChecks()
        self._clients = [moves(seed, number) for number in range(4)]
        self._sessions = [0] * len(self._clients)
        self._now_ms = self._entries = 0

    def run(self, entries: int = 400) -> None:
        """Raise Violation or InvariantViolation if a check fails."""
        for _ in range(entries):
            draw = self._rng.random()
            if draw < 0.02:
                self._snapshot()
            elif draw < 0.023:
                self._restore()
            elif draw < 0.025:
                self._apply([Request(DeleteQueue(QUEUE, True, 500))])
            elif draw < 0.035:
                self._apply([Request(CloseSession(self._rng.choice(self._sessions)))])
            self._step()
        self._drain()
        self._snapshot()

    def _drain(self) -> None:
        for client in self._clients:
            client.drains = True
        for step in range(1, 2_001):
            state = self._machine.state
            controls = state.task_tables.family.controls
            if step % 300 == 0 and controls.covered.size:  # only its limit ends a circular wait
                self._now_ms += MAX_WAIT_MS
            if not (left := [one.task_id for one in state.tasks.values() if not one.finished]):
                return
            self._step()
        raise Violation(f"the tasks {left} never end")

    def _step(self) -> None:
        rng, state, requests = self._rng, self._machine.state, []
        for number in rng.sample(range(len(self._clients)), rng.choice((1, 1, 2, 4))):
            if (session := self._sessions[number]) not in state.sessions:
                opening = OpenSession(3_000, b"%d" % self._entries)
                self._sessions[number] = self._apply([Request(opening)])[0].session_id
                continue
            kind, message = self._clients[number].choose(state, session)
            command = decode(kind, message.SerializeToString())
            requests.append(Request(command, RequestId(session, 0, 0)))
        self._now_ms += 2_000 if rng.random() < 0.005 else rng.choice((0, 1, 10, 40))
        self._apply(requests)

    def _apply(self, requests: list[Request]) -> list:
        self._entries += 1
        machine, commands = self._machine, [one.command for one in requests]
        restores = machine.state.ctx.restoring
        batch = Batch(self._now_ms, _WALL_MS + self._now_ms, requests)
        applied = machine.apply(batch)
        if self._twin is not None and self._twin.apply(batch) != applied:
            raise Violation(f"after a snapshot, entry {self._entries} has another result")
        for command, reply in zip(commands, applied.replies, strict=True):
            self.accepted[type(command).__name__] += not isinstance(reply, Rejected)
        if wrong := self._checks.check(machine, batch, applied, restores=restores):
            raise Violation(f"after entry {self._entries}, {wrong}")
        if machine.state.ctx.expiries_left < 0:
            raise Violation(f"entry {self._entries} exceeded its expiry budget")
        if self._entries % 10 == 0:
            check_state(machine.state)
        return applied.replies

    def _snapshot(self) -> None:
        if self._twin is not None and read_rows(self._twin) != read_rows(self._machine):
            raise Violation(f"after a snapshot, entry {self._entries} leaves another state")
        self._twin = Machine.from_rows(read_rows(self._machine), self._limits)

    def _restore(self) -> None:
        rows = [*read_rows(self._machine), (RESTORED, ())]
        self._machine, self._twin = Machine.from_rows(rows, self._limits), None
        self._now_ms += 1
        while self._machine.state.ctx.restoring:
            self._apply([])
        self._apply([Request(ResumeCluster())])


if __name__ == "__main__":
    for seed in range(*map(int, sys.argv[1].split(":"))):
        try:
            LockTrial(seed).run()
        except AssertionError as error:
            print(f"seed {seed}: {error!r}", flush=True)
