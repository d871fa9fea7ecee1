"""The model calls that workers report with their charges. The state only counts them, so that the
run history gets each one once."""

from __future__ import annotations

from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.bounds import check_range, check_utf8_size
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected

CALLS_LEVEL: Final = 9
MAX_CALLS: Final = 100  # in one report
_MAX_NAME_BYTES: Final = 256
_MAX_AMOUNT: Final = 10**15  # so that the sums of a page fit in 64 bits


class ReportedCall(NamedTuple):
    """See coord.v1.ModelCall. The history stores these fields in this order."""

    number: int
    replayed: bool
    step: str
    model: str
    provider: str
    input_tokens: int
    output_tokens: int
    cache_read_tokens: int
    cache_write_tokens: int
    reasoning_tokens: int
    latency_ms: int
    nano_usd: int | None


def amounts_of(call: ReportedCall) -> tuple[int, ...]:
    """Return the fields that can be added up."""
    return (*call[5:11], call.nano_usd or 0)


def check_calls(calls: tuple[ReportedCall, ...]) -> Rejected | None:
    """Return why the calls of a report are refused, or None."""
    refused = check_range("charges.calls", len(calls), 0, MAX_CALLS)
    for call in calls:
        refused = (
            refused
            or check_range("charges.calls.number", call.number, 1, _MAX_AMOUNT)
            or check_utf8_size("charges.calls.step", call.step, LIMITS.max_journal_key_bytes)
            or check_utf8_size("charges.calls.model", call.model, _MAX_NAME_BYTES)
            or check_utf8_size("charges.calls.provider", call.provider, _MAX_NAME_BYTES)
            or check_range("charges.calls", max(amounts_of(call)), 0, _MAX_AMOUNT)
        )
    return refused
