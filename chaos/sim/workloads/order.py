"""Ordered concurrency keys of simulated tasks and workflows, in the profile `order`.

All draws come from a separate stream, and other profiles draw nothing.

Checked from the revisions in the final state, without the core's lines: nothing has started before
everything older with the same key had ended."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from random import Random
from typing import Any, Final, NamedTuple

from chaos.sim.invariants import Violation
from chaos.sim.plan import SimPlan
from coord.core.scheduling.needs import ORDERED
from coord.core.state import State
from coord.core.tasks.mail import served_mailbox
from coord.core.workflows.state.records import EventKind
from coord.core.workflows.state.tables import flow_tables
from coord.pb import scheduling_pb2
from coord.pb import workflow_pb2 as pb

_SHARE: Final = 0.7  # of the submits
_KEYS: Final = ("c1", "c2", "c3")
_NEVER: Final = 1 << 62
_KEYED_DEFINITION: Final = "people"  # no other definition names its digest


class Ordering:
    """The draws of one client."""

    def __init__(self, plan: SimPlan, number: int) -> None:
        self._rng = Random(f"order/{plan.seed}/{number}")
        self._knows = plan.has("order")

    def needs(self, needs: scheduling_pb2.Needs | None) -> scheduling_pb2.Needs | None:
        """Draw an ordered key for tasks with these needs."""
        if not self._knows or self._rng.random() >= _SHARE:
            return needs
        return scheduling_pb2.Needs(
            concurrency_key=self._rng.choice(_KEYS),
            concurrency_limit=1,
            concurrency_strategy=scheduling_pb2.CONCURRENCY_STRATEGY_ORDERED,
            fairness_key=self._rng.choice(("", "a", "b")),
        )

    def add_key(self, request: Any) -> None:
        """Have one of the definitions take an ordered key from its input, and draw that input."""
        if not self._knows:
            return
        if isinstance(request, pb.StartWorkflowRequest):
            request.input = b'{"customer": "%b"}' % self._rng.choice(_KEYS).encode()
        elif (
            isinstance(request, pb.PutDefinitionRequest)
            and request.definition.name == _KEYED_DEFINITION
        ):
            keys = request.definition.keys
            keys.computed.add(name="concurrency_key", input="customer")
            keys.concurrency_strategy = scheduling_pb2.CONCURRENCY_STRATEGY_ORDERED


class _Run(NamedTuple):
    """The revisions at which a task or workflow has last started, and has ended."""

    key: tuple[str, str]
    name: str
    started: int
    ended: int


def check_order(state: State) -> None:
    """Check the order of all tasks and workflows with ordered keys."""
    started = [run for run in _runs(state) if run.started < _NEVER or run.ended == _NEVER]
    for older, newer in pairwise(sorted(started, key=lambda run: run.key)):
        if older.key == newer.key and newer.started < older.ended:
            raise Violation(f"{newer.name} has overtaken {older.name} at key {older.key[1]}")


def _runs(state: State) -> Iterator[_Run]:
    """Yield the tasks, and then the workflows, each in submission order."""
    for _, task in sorted(state.tasks.items()):
        if served_mailbox(task):  # these are retried, so an older one may rightly run later
            continue
        if task.needs is not None and task.needs.concurrency_strategy in ORDERED:
            ended = task.mod_revision if task.finished else _NEVER
            key = ("task", task.needs.concurrency_key)
            yield _Run(key, f"task {task.task_id}", task.token or _NEVER, ended)
    tables = flow_tables(state)
    for _, workflow in sorted(tables.workflows.items()):
        first = {tables.events[revision].kind: revision for revision in reversed(workflow.log)}
        # A resumed workflow has joined its line again, behind newer ones.
        if workflow.turn is not None and first.get(EventKind.ENDED) in {None, workflow.log[-1]}:
            started, ended = (first.get(one, _NEVER) for one in (EventKind.OPENED, EventKind.ENDED))
            key = ("workflow", workflow.turn.key)
            yield _Run(key, f"workflow {workflow.name[1]}", started, ended)
