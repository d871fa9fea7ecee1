"""Bounds of the commands about limits and workers, and of the needs of tasks."""

from __future__ import annotations

from typing import Final

from coord.core.base.bounds import (
    MAX_TOKEN,
    Check,
    check_labels,
    check_range,
    invalid,
    too_large,
    validate_name,
)
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.scheduling.commands import (
    DeleteLimit,
    DrainWorker,
    PauseLimit,
    SetLimit,
    SetWorker,
)
from coord.core.scheduling.needs import Demands, Needs, Op, Strategy, Term
from coord.core.scheduling.versions import MAX_QUEUES, AppVersion

MAX_AMOUNT: Final = (1 << 53) - 1
_MAX_COUNT: Final = 1_000_000_000
_OPS: Final = frozenset(int(op) for op in Op)
_OP_NAMES: Final = ", ".join(op.name for op in Op)
_STRATEGIES: Final = frozenset(int(one) for one in Strategy)
_STRATEGY_NAMES: Final = ", ".join(one.name for one in Strategy)


def _set_limit(command: SetLimit, level: int) -> Rejected | None:
    refused = validate_name("name", command.name)
    if refused is None and command.slots is not None:
        refused = _at_least_one("slots", command.slots, _MAX_COUNT)
    if refused is None and (command.has_rate):
        refused = (
            _at_least_one("rate", command.rate, _MAX_COUNT)
            or check_range("period_ms", command.period_ms, 1, LIMITS.max_duration_ms)
            or check_range("burst", command.burst, 0, _MAX_COUNT)
        )
    if refused is None and command.budget is not None:
        refused = _budget(command)
    if refused is None and command.has_breaker:
        refused = _breaker(command)
    return refused or validate_name("by", command.by, empty_allowed=True)


def _at_least_one(field: str, value: int, most: int) -> Rejected | None:
    if value == 0:
        return invalid(field, f"{field} is 0, which lets nothing through for ever: pause the limit")
    return check_range(field, value, 1, most)


def _budget(command: SetLimit) -> Rejected | None:
    """A budget counts its own units, and tasks say what they cost only once."""
    if command.slots is not None or command.has_rate:
        return invalid("budget", "a limit with a budget has neither slots nor a rate: use another")
    return _at_least_one("budget", command.budget or 0, MAX_AMOUNT) or check_range(
        "budget_period_ms", command.budget_period_ms, 0, LIMITS.max_duration_ms
    )


def _breaker(command: SetLimit) -> Rejected | None:
    return (
        check_range("failures_permille", command.failures_permille, 1, 1_000)
        or check_range("min_calls", command.min_calls, 1, _MAX_COUNT)
        or check_range("open_ms", command.open_ms, 1, LIMITS.max_duration_ms)
        or check_range("window_ms", command.window_ms, 100, LIMITS.max_duration_ms)
    )


def _delete_limit(command: DeleteLimit, level: int) -> Rejected | None:
    return validate_name("name", command.name)


def _pause_limit(command: PauseLimit, level: int) -> Rejected | None:
    return (
        validate_name("name", command.name)
        or validate_name("key", command.only_key or "", empty_allowed=True)
        or check_range("for_ms", command.for_ms, 0, LIMITS.max_duration_ms)
    )


def _set_worker(command: SetWorker, level: int) -> Rejected | None:
    if len(command.types) > LIMITS.max_worker_types:
        return too_large("types", len(command.types), LIMITS.max_worker_types, "items")
    for kind in command.types:
        refused = validate_name("types", kind, empty_allowed=True)
        if refused is not None:
            return refused
    if command.version and not command.types:
        return invalid("types", "a worker with a version must list the task types that it handles")
    return (
        check_labels(command.labels)
        or validate_name("version", command.version, empty_allowed=True)
        or check_range("slots", command.slots or 0, 0, LIMITS.max_list_items)
        or check_amounts(
            "resources", tuple(command.resources.items()), LIMITS.max_resources, least=0
        )
    )


def _drain_worker(command: DrainWorker, level: int) -> Rejected | None:
    return check_range("session_id", command.session_id, 1, MAX_TOKEN)


def check_app_version(version: AppVersion | None) -> Rejected | None:
    """Return why a declared version is refused, or None."""
    if version is None:
        return None
    if len(version.queues) > MAX_QUEUES:
        return too_large("version.queues", len(version.queues), MAX_QUEUES, "items")
    if len(version.types) > LIMITS.max_worker_types:
        return too_large("version.types", len(version.types), LIMITS.max_worker_types, "items")
    refused = validate_name("version.name", version.name)
    for queue in version.queues:
        refused = refused or validate_name("version.queues", queue)
    for kind in version.types:
        refused = refused or validate_name("version.types", kind, empty_allowed=True)
    return refused


def check_needs(needs: Needs) -> Rejected | None:
    """Why the needs of a task are refused, or None."""
    refused = validate_name("concurrency_key", needs.concurrency_key, empty_allowed=True) or (
        validate_name("fairness_key", needs.fairness_key, empty_allowed=True)
    )
    if refused is not None:
        return refused
    if bool(needs.concurrency_key) != bool(needs.concurrency_limit):
        return invalid("concurrency_limit", "concurrency_key and concurrency_limit go together")
    refused = check_range("concurrency_limit", needs.concurrency_limit, 0, _MAX_COUNT)
    if needs.concurrency_strategy:
        refused = refused or _strategy(needs)
    if needs.affinity_key or needs.affinity_wait_ms:
        refused = refused or _affinity(needs)
    if refused is None and needs.demands is not None:
        return _demands(needs.demands)
    return refused


def _strategy(needs: Needs) -> Rejected | None:
    field = "concurrency_strategy"
    if needs.concurrency_strategy not in _STRATEGIES:
        return invalid(field, f"{field} must be one of {_STRATEGY_NAMES}")
    return None if needs.concurrency_key else invalid(field, f"{field} needs a concurrency_key")


def _affinity(needs: Needs) -> Rejected | None:
    field = "affinity_wait_ms"
    if not needs.affinity_key:
        return invalid(field, f"{field} needs an affinity_key")
    return validate_name("affinity_key", needs.affinity_key) or check_range(
        field, needs.affinity_wait_ms, 1, LIMITS.max_duration_ms
    )


def check_charges(charges: dict[str, int]) -> Rejected | None:
    """Why what an attempt did cost is refused, or None."""
    return check_amounts("charges", tuple(charges.items()), LIMITS.max_limits_per_task, least=0)


def _demands(demands: Demands) -> Rejected | None:
    if len(demands.terms) > LIMITS.max_terms:
        return too_large("requirements", len(demands.terms), LIMITS.max_terms, "items")
    for term in demands.terms:
        refused = _term(term)
        if refused is not None:
            return refused
    return check_amounts("resources", demands.resources, LIMITS.max_resources) or check_amounts(
        "limits", demands.limits, LIMITS.max_limits_per_task
    )


def _term(term: Term) -> Rejected | None:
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


BOUNDS: Final[dict[type, Check]] = {
    SetLimit: _set_limit,
    DeleteLimit: _delete_limit,
    PauseLimit: _pause_limit,
    SetWorker: _set_worker,
    DrainWorker: _drain_worker,
}
