"""Workers: what a session offers to tasks, and what its tasks take of it."""

from __future__ import annotations

from dataclasses import field
from typing import Final

from coord.common.records import dataclass
from coord.core.base.request import Labels, labels_in_row
from coord.core.base.table import GivenRow, Row
from coord.core.scheduling.lanes import ClassKey
from coord.core.scheduling.needs import UNBOUNDED, Demands, unmet_term

_MAX_REMEMBERED: Final = 4_096
_SPEED_LABEL: Final = "speed"
_MAX_DIGITS: Final = 9

Resources = tuple[tuple[str, int], ...]
"""Names and amounts, sorted by name."""


@dataclass(slots=True)
class Worker:
    """The offer of a worker, which it may change at any time. `types`: the types of tasks that it
    handles, sorted; none: all. `draining`: an operator lets it take nothing more."""

    session_id: int
    types: tuple[str, ...] = ()
    labels: Labels = ()
    resources: Resources = ()
    draining: bool = False
    version: str = ""  # of its application
    code: str = ""  # its fingerprint, once it has rejected a payload
    # ---- derived
    free: dict[str, int] = field(default_factory=dict)  # below 0 while less is offered than taken
    suits: dict[ClassKey, bool] = field(default_factory=dict)  # answers of `suits_class`


def encode_worker(_: int, worker: Worker) -> Row:
    """The row of a worker."""
    row = (worker.session_id, worker.types, worker.labels, worker.resources, worker.draining)
    return (*row, worker.version, worker.code) if worker.version or worker.code else row


def decode_worker(row: GivenRow) -> tuple[int, Worker]:
    """The worker in a row, and its key."""
    session_id, types, labels, resources, draining, *rest = row
    offered = tuple([(name, amount) for name, amount in resources])
    worker = Worker(session_id, tuple(types), labels_in_row(labels), offered, draining, *rest)
    worker.free = dict(offered)
    return session_id, worker


def suits_class(worker: Worker, key: ClassKey) -> bool:
    """Return whether the type and the labels of a worker are right for a scheduling class."""
    known = worker.suits.get(key)
    if known is None:
        if len(worker.suits) >= _MAX_REMEMBERED:
            worker.suits.clear()
        known = worker.suits[key] = _suits(worker, key)
    return known


def _suits(worker: Worker, key: ClassKey) -> bool:
    kind, demands = key
    if worker.types and kind not in worker.types:
        return False
    return demands is None or unmet_term(demands.terms, dict(worker.labels)) is None


def speed_of(worker: Worker | None, labels: Labels) -> int:
    """Return the label "speed" of a worker: see `number_label`."""
    return number_label(worker, labels, _SPEED_LABEL)


def number_label(worker: Worker | None, labels: Labels, name: str) -> int:
    """Return a label of a worker that is a whole number; 1 without it. `labels`: those of its
    session, which hold until it declares others."""
    text = dict(labels if worker is None else worker.labels).get(name, "")
    return int(text) if text.isascii() and text.isdigit() and len(text) <= _MAX_DIGITS else 1


def resource_room(worker: Worker, demands: Demands) -> int:
    """Return how many tasks with these demands the free resources of a worker allow."""
    most = UNBOUNDED
    for name, amount in demands.resources:
        most = min(most, max(0, worker.free.get(name, 0)) // amount)
    return most
