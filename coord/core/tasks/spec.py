"""The options of a task as it is submitted, and their validation."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import IntEnum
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
from coord.core.scheduling.needs import Needs, check_needs


class PayloadForm(IntEnum):
    """How the payload holds the arguments of a function: see coord.v1.PayloadForm."""

    UNSPECIFIED = 0
    SINGLE = 1
    NAMED = 2
    NONE = 3


class OnExhausted(IntEnum):
    """The fate of a task whose attempts are used up. Numbers are those of
    coord.v1.OnExhausted."""

    DEAD = 0
    PAUSE = 1
    ASK = 2  # dead; its workflow waits until somebody decides; from level 6 on


@dataclass(slots=True)
class TaskSpec:
    """What a submitter asks for. Zero in a number field means "the default" where there is one."""

    queue: str
    payload: bytes
    priority: int = 0
    idempotency_key: str = ""
    type: str = ""
    delay_ms: int = 0
    not_before_unix_ms: int = 0
    max_attempts: int = 0
    backoff_initial_ms: int = 0
    backoff_max_ms: int = 0
    backoff_multiplier_permille: int = 0
    attempt_timeout_ms: int = 0
    progress_timeout_ms: int = 0
    total_timeout_ms: int = 0
    retention_ms: int = 0
    labels: dict[str, str] = field(default_factory=dict)
    max_lost_leases: int = 0
    needs: Needs | None = None
    schedule_to_start_timeout_ms: int = 0
    retry_jitter_permille: int = 0
    on_exhausted: int = 0  # an `OnExhausted`
    deadline_ms: int = 0
    weight: int = 0
    size: int = 0
    payload_form: int = field(default=0, compare=False, hash=False)  # a `PayloadForm`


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
    for name, most in _HINT_BOUNDS:
        refused = check_range(name, getattr(spec, name), 0, most)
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
    for name, low, high in bounds:
        value: int = getattr(spec, name)
        if not low <= value <= high:
            return out_of_range(name, value, low, high)
    permille = spec.backoff_multiplier_permille
    if permille and not 1_000 <= permille <= 100_000:
        return out_of_range(
            "backoff_multiplier_permille", permille, 1_000, 100_000, also="0 (the default) or "
        )
    if spec.on_exhausted not in _ON_EXHAUSTED:
        return invalid("on_exhausted", f"on_exhausted must be one of {_ON_EXHAUSTED_NAMES}")
    return None
