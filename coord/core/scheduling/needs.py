"""The needs of a task: what must have room before it is handed out.

Tasks with equal needs share one object. `Demands` are what a worker and the named limits must meet;
the other needs are those of a key."""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.bounds import (
    check_range,
    invalid,
    too_large,
    validate_name,
)
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.table import GivenRow, Row

UNBOUNDED: Final = 1 << 62  # the number of tasks that may start when nothing limits them
MAX_AMOUNT: Final = (1 << 53) - 1
MAX_COUNT: Final = 1_000_000_000
HOLDS: Final = -1  # the `hold_limit` of a task that holds its exclusive key


class Op(IntEnum):
    """The comparison of a term. The numbers are those of coord.v1.LabelOp, and they are stored."""

    EQUAL = 1
    NOT_EQUAL = 2
    IN = 3
    AT_LEAST = 4
    EXISTS = 5


class Term(NamedTuple):
    """A condition on one label of a worker. `op`: an `Op`. EXISTS has no values, IN has any number,
    the others have one."""

    label: str
    op: int
    values: tuple[str, ...]


class Rejections(NamedTuple):
    """The workers for whose handlers the payload of a task does not fit: those that have shown one
    of the fingerprints `codes`, up to the session `newest`. A fingerprint can miss a change, so
    later workers try for themselves, and all try again once that session has ended.

    `sessions` are the workers that cannot replay the task's journal. That may depend on their
    configuration, which no fingerprint covers, so each worker speaks only for itself."""

    newest: int
    codes: tuple[str, ...]
    sessions: tuple[int, ...] = ()


class Demands(NamedTuple):
    """Conditions on the labels of a worker, resources that it must have free, and named limits with
    what the task costs of each. Resources and limits are sorted by name; amounts are at least 1.
    `gang`: the first task of the gang to which it belongs, by its serial, so that every gang is a
    scheduling class of its own; `gang_size`: how many tasks that has. `pin`: the point of the only
    worker that may have the task (`coord.core.scheduling.affinity`); 0: any worker."""

    terms: tuple[Term, ...] = ()
    resources: tuple[tuple[str, int], ...] = ()
    limits: tuple[tuple[str, int], ...] = ()
    gang: int = 0
    gang_size: int = 0
    pin: int = 0
    rejections: Rejections | None = None


class Strategy(IntEnum):
    """The fate of a new task, or of others, when its concurrency key is in use already. The numbers
    are those of coord.v1.ConcurrencyStrategy, and they are stored."""

    QUEUE = 0
    CANCEL_NEWEST = 1
    CANCEL_OLDEST = 2
    REPLACE = 3
    ORDERED = 4
    ORDERED_BLOCKING = 5


ORDERED: Final = frozenset({int(Strategy.ORDERED), int(Strategy.ORDERED_BLOCKING)})


class Needs(NamedTuple):
    """`concurrency_limit`: so many tasks of the queue with this `concurrency_key` run at a time.
    `fairness_key`: the tenant on whose account the task is handed out. `concurrency_strategy`: a
    `Strategy`; the lifecycle of tasks carries it out. `affinity_key`: the task waits for the
    worker of this key, for `affinity_wait_ms` at most. `affinity_over`: it has waited, and goes to
    any worker from now on. `waits_turn`, `line_owner`: see `coord.core.tasks.queues.turns`.
    `exclusive`, `hold_limit`: see `coord.core.tasks.queues.exclusion`."""

    demands: Demands | None = None
    concurrency_key: str = ""
    concurrency_limit: int = 0
    fairness_key: str = ""
    concurrency_strategy: int = 0
    affinity_key: str = ""
    affinity_wait_ms: int = 0
    affinity_over: bool = False
    waits_turn: bool = False
    line_owner: int = 0
    exclusive: bool = False
    hold_limit: int = 0

    @staticmethod
    def unhashed() -> tuple[str, ...]:
        """Return the fields that digests leave out: a submit may be repeated after an upgrade."""
        return ("exclusive",)


def hold_name(key: str) -> str:
    """Return the name under which a backlog counts the holders of an exclusive key. No concurrency
    key contains a zero byte."""
    return "\0" + key


def pinned_to(pin: int, demands: Demands | None) -> Demands | None:
    """The same demands with another pin."""
    if demands is None:
        return Demands(pin=pin) if pin else None
    if demands.pin == pin:
        return demands
    terms, resources, limits, gang, gang_size, _, rejections = demands
    found = Demands(terms, resources, limits, gang, gang_size, pin, rejections)
    return found if any(found) else None


def with_demands(needs: Needs | None, demands: Demands) -> Needs | None:
    """Return the same needs with other demands; None if nothing is left."""
    found = (needs or Needs())._replace(demands=demands if any(demands) else None)
    return found if any(found) else None


def with_rejections(needs: Needs | None, rejections: Rejections | None) -> Needs | None:
    """Return the same needs with other rejections."""
    demands = (needs and needs.demands) or Demands()
    return with_demands(needs, demands._replace(rejections=rejections))


def with_costs(needs: Needs, costs: tuple[tuple[str, int], ...]) -> Needs:
    """Return the same needs with other costs of their limits."""
    if needs.demands is None or needs.demands.limits == costs:
        return needs
    return needs._replace(demands=needs.demands._replace(limits=costs))


_EQUAL: Final = int(Op.EQUAL)
_NOT_EQUAL: Final = int(Op.NOT_EQUAL)
_IN: Final = int(Op.IN)
_AT_LEAST: Final = int(Op.AT_LEAST)


def unmet_term(terms: tuple[Term, ...], labels: Mapping[str, str]) -> Term | None:
    """The first term that these labels do not meet, or None."""
    for term in terms:
        if not _is_met(term, labels.get(term.label)):
            return term
    return None


def _is_met(term: Term, value: str | None) -> bool:
    op = term.op
    if value is None:
        return op == _NOT_EQUAL
    if op in {_EQUAL, _IN}:
        return value in term.values
    if op == _NOT_EQUAL:
        return value not in term.values
    return op != _AT_LEAST or _at_least(value, term.values[0])


def _at_least(value: str, least: str) -> bool:
    """Compare numbers and dotted versions part by part: 1.10 is more than 1.9. Other text is never
    enough."""
    have, want = _parts(value), _parts(least)
    if have is None or want is None:
        return False
    length = max(len(have), len(want))
    return have + [0] * (length - len(have)) >= want + [0] * (length - len(want))


def _parts(text: str) -> list[int] | None:
    parts = text.removeprefix("v").split(".")
    if not all(part.isascii() and part.isdigit() for part in parts):
        return None
    return [int(part) for part in parts]


def encode_needs(needs: Needs) -> Row:
    """The needs as nested plain tuples."""
    demands = needs.demands
    row: Row | None = None
    if demands is not None:
        row = (tuple([tuple(term) for term in demands.terms]), demands.resources, demands.limits)
        if demands.rejections is not None:
            rejections = demands.rejections[: 3 if demands.rejections.sessions else 2]
            row = (*row, demands.gang, demands.gang_size, demands.pin, tuple(rejections))
        elif demands.pin:
            row = (*row, demands.gang, demands.gang_size, demands.pin)
        elif demands.gang:
            row = (*row, demands.gang, demands.gang_size)
    others = (row, needs.concurrency_key, needs.concurrency_limit, needs.fairness_key)
    if needs.exclusive:
        return (row, *needs[1:])
    if needs.waits_turn or needs.line_owner:
        return (row, *needs[1:10])
    if needs.affinity_key:
        affinity = (needs.affinity_key, needs.affinity_wait_ms, needs.affinity_over)
        return (*others, needs.concurrency_strategy, *affinity)
    return (*others, needs.concurrency_strategy) if needs.concurrency_strategy else others


def decode_needs(row: GivenRow) -> Needs:
    """The needs again; takes lists for tuples."""
    demands = row[0]
    if demands is not None:
        terms = tuple([Term(label, op, tuple(values)) for label, op, values in demands[0]])
        rest: list[Any] = [
            *demands[3:6],
            *[Rejections(one[0], *map(tuple, one[1:])) for one in demands[6:]],
        ]
        demands = Demands(terms, _pairs(demands[1]), _pairs(demands[2]), *rest)
    return Needs(demands, *row[1:])


def _pairs(rows: Any) -> tuple[tuple[str, int], ...]:
    return tuple([(name, amount) for name, amount in rows])


# ---- validation

_OPS: Final = frozenset(int(op) for op in Op)
_OP_NAMES: Final = ", ".join(op.name for op in Op)
_STRATEGIES: Final = frozenset(int(one) for one in Strategy)
_STRATEGY_NAMES: Final = ", ".join(one.name for one in Strategy)


def check_needs(needs: Needs) -> Rejected | None:
    """Why the needs of a task are refused, or None."""
    refused = validate_name("concurrency_key", needs.concurrency_key, empty_allowed=True) or (
        validate_name("fairness_key", needs.fairness_key, empty_allowed=True)
    )
    if refused is not None:
        return refused
    if bool(needs.concurrency_key) != bool(needs.concurrency_limit):
        return invalid("concurrency_limit", "concurrency_key and concurrency_limit go together")
    refused = check_range("concurrency_limit", needs.concurrency_limit, 0, MAX_COUNT)
    if needs.concurrency_strategy:
        refused = refused or _check_strategy(needs)
    if needs.affinity_key or needs.affinity_wait_ms:
        refused = refused or _check_affinity(needs)
    if refused is None and needs.demands is not None:
        return _check_demands(needs.demands)
    return refused


def _check_strategy(needs: Needs) -> Rejected | None:
    field = "concurrency_strategy"
    if needs.concurrency_strategy not in _STRATEGIES:
        return invalid(field, f"{field} must be one of {_STRATEGY_NAMES}")
    return None if needs.concurrency_key else invalid(field, f"{field} needs a concurrency_key")


def _check_affinity(needs: Needs) -> Rejected | None:
    field = "affinity_wait_ms"
    if not needs.affinity_key:
        return invalid(field, f"{field} needs an affinity_key")
    return validate_name("affinity_key", needs.affinity_key) or check_range(
        field, needs.affinity_wait_ms, 1, LIMITS.max_duration_ms
    )


def _check_demands(demands: Demands) -> Rejected | None:
    if len(demands.terms) > LIMITS.max_terms:
        return too_large("requirements", len(demands.terms), LIMITS.max_terms, "items")
    for term in demands.terms:
        refused = _check_term(term)
        if refused is not None:
            return refused
    return check_amounts("resources", demands.resources, LIMITS.max_resources) or check_amounts(
        "limits", demands.limits, LIMITS.max_limits_per_task
    )


def _check_term(term: Term) -> Rejected | None:
    refused = validate_name("requirements.label", term.label)
    if refused is not None:
        return refused
    if term.op not in _OPS:
        return invalid("requirements.op", f"op must be one of {_OP_NAMES}")
    wanted = {Op.EXISTS: (0, 0), Op.IN: (1, LIMITS.max_term_values)}.get(Op(term.op), (1, 1))
    if not wanted[0] <= len(term.values) <= wanted[1]:
        return invalid(
            "requirements.values",
            f"{Op(term.op).name} takes {wanted[0]} to {wanted[1]} values, not {len(term.values)}",
        )
    for value in term.values:
        refused = validate_name("requirements.values", value, empty_allowed=True)
        if refused is not None:
            return refused
    return None


def check_charges(charges: dict[str, int]) -> Rejected | None:
    """Why what an attempt did cost is refused, or None."""
    return check_amounts("charges", tuple(charges.items()), LIMITS.max_limits_per_task, least=0)


def check_amounts(
    field: str, amounts: tuple[tuple[str, int], ...], most: int, least: int = 1
) -> Rejected | None:
    """Return why names with an amount each are refused, or None."""
    if len(amounts) > most:
        return too_large(field, len(amounts), most, "items")
    for name, amount in amounts:
        refused = validate_name(f"{field} name", name) or check_range(
            f"{field}[{name}]", amount, least, MAX_AMOUNT
        )
        if refused is not None:
            return refused
    return None
