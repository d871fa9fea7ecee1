"""The needs of simulated tasks, and the workers and limits that simulated clients declare.

All draws come from separate streams.
"""

from __future__ import annotations

from random import Random
from typing import Any, Final

from chaos.sim.plan import SimPlan
from coord.core.scheduling.policies import PlacementPolicy
from coord.node.codec.row import Kind
from coord.node.codec.scheduling import SchedulingKind
from coord.node.codec.tasks.commands import TaskKind
from coord.pb import scheduling_pb2 as pb
from coord.pb import task_pb2

QUEUE: Final = "work"
KEYS: Final = {"one": 1, "two": 2}  # concurrency keys and their limits
_LIMITS: Final = ("api", "tokens")
_LABELS: Final = ("user", "team")
_NEEDY: Final = 0.4  # share of the submits
_CHANGES: Final = 0.1  # share of the operations
_GANGS: Final = 0.1  # share of the submits
_PLACEMENTS: Final = 0.2  # share of the changes
_STICKY: Final = 0.2  # share of the submits without a gang
_WORKERS: Final = 0.7  # share of the clients that have affinity keys
_LABELLED: Final = 0.7  # share of the submits
_KEYED: Final = 0.5  # share of the limits
_PAUSES: Final = 0.1  # share of the changes of limits


class Scheduling:
    """The draws of one client."""

    def __init__(self, plan: SimPlan, number: int) -> None:
        self._rng = Random(f"scheduling/{plan.seed}/{number}")
        self._placement = Random(f"placement/{plan.seed}/{number}")
        self._affinity = Random(f"affinity/{plan.seed}/{number}")
        self._keys = Random(f"keys/{plan.seed}/{number}")
        self._name = f"client {number}"

    def needs(self) -> pb.Needs | None:
        """Draw what the tasks of one submit need; nothing, mostly."""
        rng = self._rng
        if rng.random() >= _NEEDY:
            return None
        needs = pb.Needs(fairness_key=rng.choice(("", "a", "b")))
        match rng.randrange(3):
            case 0:
                needs.limits[rng.choice(_LIMITS)] = rng.choice((1, 1, 2))
            case 1:
                needs.resources["gpu"] = rng.choice((1, 2))
            case _:
                needs.concurrency_key = key = rng.choice(list(KEYS))
                needs.concurrency_limit = KEYS[key]
        return needs

    def labels(self) -> dict[str, str]:
        """Draw the labels of the tasks of one submit, by which limits may tell them apart."""
        rng = self._keys
        if rng.random() >= _LABELLED:
            return {}
        return {label: rng.choice("123") for label in _LABELS if rng.random() < 0.8}

    def gang(self) -> int:
        """Draw the size of a gang to submit; 0, mostly."""
        rng = self._placement
        return rng.randint(2, 4) if rng.random() < _GANGS else 0

    def session(self) -> dict[str, Any]:
        """Draw whether the next session is that of a worker, to which affinity keys belong."""
        if self._affinity.random() >= _WORKERS:
            return {"kind": ""}
        return {"kind": "worker", "queues": [QUEUE], "name": self._name}

    def sticky(self, needs: pb.Needs | None) -> pb.Needs | None:
        """Draw an affinity key for tasks with these needs; none, mostly."""
        rng = self._affinity
        if rng.random() >= _STICKY:
            return needs
        needs = needs or pb.Needs()
        needs.affinity_key, needs.affinity_wait_ms = rng.choice("xyz"), rng.choice((50, 500, 5_000))
        return needs

    def changes(self) -> bool:
        """Return whether the next operation is a change of a limit or of the client's offer."""
        return self._rng.random() < _CHANGES

    def change(self) -> tuple[Kind, Any]:
        """Draw a change of a limit, of the client's offer, or of the choice between workers. It may
        also lower a limit or an offer below its use."""
        rng = self._rng
        if self._placement.random() < _PLACEMENTS:
            policy: Any = self._placement.choice(list(PlacementPolicy))
            request = task_pb2.SetQueueRequest(queue=QUEUE, placement=policy)
            return TaskKind.SET_QUEUE, request
        if rng.random() < 0.5:
            resources = {"gpu": rng.randrange(4)}
            return SchedulingKind.SET_WORKER, pb.SetWorkerRequest(resources=resources)
        name = rng.choice(_LIMITS)
        if rng.random() < 0.1:
            return SchedulingKind.DELETE_LIMIT, pb.DeleteLimitRequest(name=name)
        limit = pb.SetLimitRequest(name=name, slots=rng.randint(1, 4))
        return self._with_keys(limit)

    def _with_keys(self, request: pb.SetLimitRequest) -> tuple[Kind, Any]:
        """Draw whether a limit goes by a label. Some changes pause a key instead."""
        rng = self._keys
        if rng.random() < _PAUSES:
            paused_ms = rng.choice((0, 100, 1_000))
            pause = pb.PauseLimitRequest(name=request.name, for_ms=paused_ms, key=rng.choice("123"))
            return SchedulingKind.PAUSE_LIMIT, pause
        if rng.random() < _KEYED:
            request.by = rng.choice(_LABELS)
        if rng.random() < _KEYED:
            request.rate.count, request.rate.period_ms = rng.choice((2, 20)), 1_000
        return SchedulingKind.SET_LIMIT, request
