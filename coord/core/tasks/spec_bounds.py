"""Bounds of what a task is to do."""

from __future__ import annotations

from typing import Final

from coord.core.base.bounds import (
    check_bytes,
    check_labels,
    check_range,
    invalid,
    out_of_range,
    validate_name,
)
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.scheduling.bounds import check_needs
from coord.core.tasks.commands import OnExhausted, PayloadForm, TaskSpec

_MAX_UNIX_MS: Final = (1 << 53) - 1
_ON_EXHAUSTED: Final = frozenset(int(one) for one in OnExhausted)
_ON_EXHAUSTED_NAMES: Final = ", ".join(one.name for one in OnExhausted)
_PAYLOAD_FORMS: Final = frozenset(int(one) for one in PayloadForm)
_MAX_PRIORITY: Final = (1 << 31) - 1
_MIN_PRIORITY: Final = -(1 << 31)
_MAX_HINT: Final = 1_000_000_000
_SPEC_BOUNDS: Final = (
    ("priority", _MIN_PRIORITY, _MAX_PRIORITY),
    ("delay_ms", 0, LIMITS.max_duration_ms),
    ("not_before_unix_ms", 0, _MAX_UNIX_MS),
    ("max_attempts", 0, LIMITS.max_attempts),
    ("backoff_initial_ms", 0, LIMITS.max_duration_ms),
    ("backoff_max_ms", 0, LIMITS.max_duration_ms),
    ("attempt_timeout_ms", 0, LIMITS.max_duration_ms),
    ("progress_timeout_ms", 0, LIMITS.max_duration_ms),
    ("total_timeout_ms", 0, LIMITS.max_duration_ms),
    ("retention_ms", 0, LIMITS.max_duration_ms),
    ("schedule_to_start_timeout_ms", 0, LIMITS.max_duration_ms),
    ("retry_jitter_permille", 0, 1_000),
)
_HINT_BOUNDS: Final = (
    ("deadline_ms", LIMITS.max_duration_ms),
    ("weight", _MAX_HINT),
    ("size", _MAX_HINT),
)


def check_spec(spec: TaskSpec) -> Rejected | None:
    """Return why a task with these options is refused, or None."""
    refused = validate_name("queue", spec.queue)
    if refused:
        return refused
    if len(spec.payload) > LIMITS.max_payload_bytes:
        return check_bytes("payload", spec.payload, LIMITS.max_payload_bytes)
    if spec.payload_form not in _PAYLOAD_FORMS:
        return invalid("payload_form", "payload_form must be SINGLE, NAMED, NONE or unspecified")
    if spec.needs is not None:
        refused = check_needs(spec.needs)
        if refused is not None:
            return refused
    if spec.deadline_ms or spec.weight or spec.size:
        refused = _hints(spec)
        if refused is not None:
            return refused
    if spec.idempotency_key or spec.type or spec.labels:
        refused = (
            validate_name("idempotency_key", spec.idempotency_key, empty_allowed=True)
            or validate_name("type", spec.type, empty_allowed=True)
            or check_labels(spec.labels)
        )
        if refused:
            return refused
    # Most tasks leave the numbers at their defaults: one pass over zeros instead of ten checks.
    if (
        spec.priority
        or spec.delay_ms
        or spec.not_before_unix_ms
        or spec.max_attempts
        or spec.backoff_initial_ms
        or spec.backoff_max_ms
        or spec.backoff_multiplier_permille
        or spec.attempt_timeout_ms
        or spec.progress_timeout_ms
        or spec.total_timeout_ms
        or spec.retention_ms
        or spec.schedule_to_start_timeout_ms
        or spec.retry_jitter_permille
        or spec.on_exhausted
    ):
        return _spec_numbers(spec)
    return None


def _hints(spec: TaskSpec) -> Rejected | None:
    for field, most in _HINT_BOUNDS:
        refused = check_range(field, getattr(spec, field), 0, most)
        if refused is not None:
            return refused
    return None


def _numbers_within(spec: TaskSpec) -> bool:
    """The same as the walk over `_SPEC_BOUNDS`, several times faster."""
    longest = LIMITS.max_duration_ms
    return (
        _MIN_PRIORITY <= spec.priority <= _MAX_PRIORITY
        and 0 <= spec.delay_ms <= longest
        and 0 <= spec.not_before_unix_ms <= _MAX_UNIX_MS
        and 0 <= spec.max_attempts <= LIMITS.max_attempts
        and 0 <= spec.backoff_initial_ms <= longest
        and 0 <= spec.backoff_max_ms <= longest
        and 0 <= spec.attempt_timeout_ms <= longest
        and 0 <= spec.progress_timeout_ms <= longest
        and 0 <= spec.total_timeout_ms <= longest
        and 0 <= spec.retention_ms <= longest
        and 0 <= spec.schedule_to_start_timeout_ms <= longest
        and 0 <= spec.retry_jitter_permille <= 1_000
    )


def _spec_numbers(spec: TaskSpec) -> Rejected | None:
    bounds = () if _numbers_within(spec) else _SPEC_BOUNDS
    for field, low, high in bounds:
        value: int = getattr(spec, field)
        if not low <= value <= high:
            return out_of_range(field, value, low, high)
    permille = spec.backoff_multiplier_permille
    if permille and not 1_000 <= permille <= 100_000:
        return out_of_range(
            "backoff_multiplier_permille", permille, 1_000, 100_000, also="0 (the default) or "
        )
    if spec.on_exhausted not in _ON_EXHAUSTED:
        return invalid("on_exhausted", f"on_exhausted must be one of {_ON_EXHAUSTED_NAMES}")
    return None
