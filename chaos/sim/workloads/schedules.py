"""Interval schedules, in the profile `schedules`.

Deployers keep storing the schedules with changing payloads, and the nodes' real firers start the
runs. The nodes' wall clocks differ and drift, so every failover is also a clock step.

Checked: each due time has one run (`chaos.checkers.schedules`), and the schedules have caught up
with the leader's clock after the faults."""

from __future__ import annotations

from collections import defaultdict
from random import Random
from typing import Any, Final

from chaos.checkers.schedules import Look, Run, anomalies_of
from chaos.sim.invariants import Violation
from chaos.sim.nodes.service import Outcome, item_of
from chaos.sim.workloads.watches import WatchedStage
from coord.core.base.refusal import Rejected
from coord.core.schedules.state import schedule_tables
from coord.core.tasks.labels import DUE_LABEL, SCHEDULE_LABEL
from coord.node.codec.schedules import ScheduleKind
from coord.pb import schedule_pb2 as pb
from coord.pb.task_spec_pb2 import TaskSpec

QUEUE: Final = "scheduled"
_TIMINGS: Final = {"fast": (100, 0), "jittered": (300, 200)}  # interval and jitter
_CATCH_UP_MS: Final = 2_000
_STOP_BEFORE_END_S: Final = 1.5
_MAX_LAG_MS: Final = 1_000


class Deployers:
    """The clients of schedules in one run."""

    def __init__(self, stage: WatchedStage) -> None:
        self._stage = stage
        self._rng = Random(f"schedules/{stage.plan.seed}")
        self._target = stage.plan.node_ids[0]
        self._stop_s = stage.plan.storm_s + stage.plan.calm_s - _STOP_BEFORE_END_S
        self._looks: defaultdict[str, list[Look]] = defaultdict(list)
        stage.clock.after(0.1, self._deploy)
        stage.clock.at(self._stop_s, lambda: stage.guard(self._check_progress))

    def _deploy(self) -> None:
        stage, rng = self._stage, self._rng
        tables = schedule_tables(stage.invariants.machine.state)
        if stage.clock.now > self._stop_s:  # the cluster must come to rest
            for _, name in tables.schedules:
                self._ask(ScheduleKind.DELETE_SCHEDULE, pb.DeleteScheduleRequest(name=name))
        else:
            self._look()
        if stage.clock.now < self._stop_s - _STOP_BEFORE_END_S:
            name = rng.choice(list(_TIMINGS))
            spec = pb.ScheduleSpec(
                every_ms=_TIMINGS[name][0],
                jitter_ms=_TIMINGS[name][1],
                catch_up_ms=_CATCH_UP_MS,
                task=TaskSpec(queue=QUEUE, payload=b"deploy %d" % rng.randrange(3)),
            )
            self._ask(ScheduleKind.PUT_SCHEDULE, pb.PutScheduleRequest(name=name, spec=spec))
        stage.clock.after(rng.uniform(0, 0.2), self._deploy)

    def _ask(self, kind: ScheduleKind, request: Any) -> None:
        item = item_of(kind, request.SerializeToString())

        def answered(outcome: Outcome) -> None:
            if outcome.kind != "ok":
                self._target = outcome.reply or self._rng.choice(self._stage.plan.all_ids)
            elif not isinstance(outcome.reply, Rejected):  # the only other client may be idle
                self._stage.promises.written_at = self._stage.clock.now

        self._stage.ask(self._target, lambda service, done: service.write(item, done), answered)

    def _look(self) -> None:
        for one in schedule_tables(self._stage.invariants.machine.state).schedules.values():
            every_ms = one.timing.every_ms
            next_ms = one.after_ms - one.after_ms % every_ms + every_ms
            look = Look(every_ms, _CATCH_UP_MS, next_ms, one.started + one.missed)
            self._looks[one.name[1]].append(look)

    def _check_progress(self) -> None:
        leader = self._stage.leader()
        if leader is None:
            return
        for one in schedule_tables(self._stage.invariants.machine.state).schedules.values():
            if (lag_ms := leader.wall_ms() - one.after_ms) > _MAX_LAG_MS:
                raise Violation(f"{one.name[1]}: it is {lag_ms} ms behind after the healing")

    def check(self) -> None:
        """Check the runs in the final state."""
        runs = defaultdict(list)
        for task in self._stage.invariants.machine.state.tasks.values():
            if task.queue[1] == QUEUE:
                labels = dict(task.labels)
                run = Run(int(labels[DUE_LABEL]), task.submitted_wall_ms)
                runs[labels[SCHEDULE_LABEL]].append(run)
        if not self._looks:
            raise Violation("no schedule was stored")
        for name, looks in self._looks.items():
            for anomaly in anomalies_of(name, looks, runs[name]):
                raise Violation(anomaly)
