"""Whether a worker suits a task, and which of the task's conditions it does not meet.

Admission asks only the first question. Explanations and refusals go through the conditions one by
one."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from coord.common.records import NamedTuple
from coord.core.scheduling.lanes import ClassKey
from coord.core.scheduling.needs import UNBOUNDED, Demands, Op, Term, unmet_term
from coord.core.scheduling.state import SchedulingTables
from coord.core.scheduling.workers import Worker, suits_class

TYPE: Final = "type"
LABEL: Final = "label"
RESOURCE: Final = "resource"
FREE: Final = "free"  # so much of a resource must be free, not only be there

_SHOWN_VALUES: Final = 5


class Offer(NamedTuple):
    """What a worker offers, whether it has declared that or not."""

    types: tuple[str, ...]
    labels: Mapping[str, str]
    total: Mapping[str, int]
    free: Mapping[str, int]


class Condition(NamedTuple):
    """One of the things that a scheduling class asks of a worker. `kind`: TYPE, LABEL, RESOURCE or
    FREE. `wanted`: as a user writes it."""

    kind: str
    name: str
    wanted: str
    term: Term | None = None
    amount: int = 0


def offer_of(tables: SchedulingTables, session_id: int) -> Offer:
    """The offer of an open session."""
    worker = tables.workers.get(session_id)
    if worker is None:
        return Offer((), dict(tables.sessions.sessions[session_id].labels), {}, {})
    return Offer(worker.types, dict(worker.labels), dict(worker.resources), worker.free)


def is_draining(tables: SchedulingTables, session_id: int) -> bool:
    """Return whether a worker is handed nothing more."""
    worker = tables.workers.get(session_id)
    return worker is not None and worker.draining


def rejects(tables: SchedulingTables, worker: Worker, demands: Demands | None) -> bool:
    """Return whether a worker is known to reject tasks with these demands."""
    found = demands and demands.rejections
    if found and worker.session_id in found.sessions:
        return True
    if not found or worker.code not in found.codes:
        return False
    return worker.session_id <= found.newest and found.newest in tables.workers


def undeclared_room(tables: SchedulingTables, session_id: int, demands: Demands | None) -> int:
    """A session that declared no offer handles all types; it has its labels and no resources."""
    if demands is None:
        return UNBOUNDED
    session = tables.sessions.sessions.get(session_id)
    if demands.resources or session is None:
        return 0
    return UNBOUNDED if unmet_term(demands.terms, dict(session.labels)) is None else 0


def could_take(tables: SchedulingTables, session_id: int, key: ClassKey) -> bool:
    """Return whether a worker without any task would suit a scheduling class."""
    worker = tables.workers.get(session_id)
    if worker is None:
        return undeclared_room(tables, session_id, key[1]) > 0
    if worker.draining or not suits_class(worker, key) or rejects(tables, worker, key[1]):
        return False
    offered = dict(worker.resources)
    wanted = () if key[1] is None else key[1].resources
    return all(offered.get(name, 0) >= amount for name, amount in wanted)


def unmet_conditions(
    key: ClassKey, offers: Sequence[Offer], *, at_most: int = 5, ever: bool = False
) -> list[Condition]:
    """The first things that a scheduling class asks and none of these offers has. `ever`: whatever
    runs now. A resource that no worker has is not said to be taken as well."""
    unmet: list[Condition] = []
    missing = ""
    for one in _conditions(key):
        if one.kind == FREE and (ever or one.name == missing):
            continue
        if not _is_met_by_any(one, offers):
            unmet.append(one)
            missing = one.name if one.kind == RESOURCE else ""
            if len(unmet) == at_most:
                break
    return unmet


def _is_met_by_any(one: Condition, offers: Sequence[Offer]) -> bool:
    return any(_is_met(one, offer) for offer in offers)


def _conditions(key: ClassKey) -> list[Condition]:
    kind, demands = key
    found = [Condition(TYPE, "type", kind)]
    if demands is None:
        return found
    found += [Condition(LABEL, term.label, _term_text(term), term) for term in demands.terms]
    for name, amount in demands.resources:
        found.append(Condition(RESOURCE, name, str(amount), amount=amount))
        found.append(Condition(FREE, name, str(amount), amount=amount))
    return found


def _is_met(one: Condition, offer: Offer) -> bool:
    if one.kind == TYPE:
        return not offer.types or one.wanted in offer.types
    if one.term is not None:
        return unmet_term((one.term,), offer.labels) is None
    have = offer.free if one.kind == FREE else offer.total
    return have.get(one.name, 0) >= one.amount


def _term_text(term: Term) -> str:
    op = Op(term.op)
    if op is Op.EXISTS:
        return term.label
    if op is Op.IN:
        more = ", ..." if len(term.values) > _SHOWN_VALUES else ""
        return f"{term.label} in ({', '.join(term.values[:_SHOWN_VALUES])}{more})"
    sign = {Op.EQUAL: "=", Op.NOT_EQUAL: "!=", Op.AT_LEAST: ">="}[op]
    return f"{term.label}{sign}{term.values[0]}"


def has_it(kind: str, name: str, wanted: str) -> str:
    """Say that a worker meets a condition, as in "the worker ..."."""
    return f"handles {_tasks_of(wanted)}" if kind == TYPE else f"has {_thing(kind, name, wanted)}"


def lacks_it(kind: str, name: str, wanted: str) -> str:
    """Say that a worker does not meet a condition."""
    if kind == TYPE:
        return f"does not handle {_tasks_of(wanted)}"
    return f"does not have {_thing(kind, name, wanted)}"


def _tasks_of(kind: str) -> str:
    return f"type {kind!r}" if kind else "tasks without a type"


def _thing(kind: str, name: str, wanted: str) -> str:
    if kind == LABEL:
        return f"label {wanted}"
    return f"{wanted} {name} free" if kind == FREE else f"{wanted} {name}"


def connected(count: int) -> str:
    """Say how many workers there are."""
    return "1 worker is connected" if count == 1 else f"{count} workers are connected"
