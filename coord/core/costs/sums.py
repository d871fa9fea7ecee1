"""What a booked call adds to a report. The totals and the history's reads both use these rules."""

from __future__ import annotations

from typing import Final

from coord.core.tasks.attempts.model_calls import CallKind, ReportedCall, amounts_of

CHARGE_KINDS: Final = (CallKind.BILLED, CallKind.UNKNOWN, CallKind.CHARGE, CallKind.ESTIMATE)
"""The columns of a budget's sums."""

Sums = dict[tuple[str, int, str], list[int]]
"""The sums of a report by key, start of the interval and budget. Those of calls have no budget."""


def sums_of(call: ReportedCall) -> list[tuple[str, list[int]]]:
    """Return the fields of a coord.v1.Cost under an empty name, if it is a request to a model, and
    the `CHARGE_KINDS` of each budget that it has charged."""
    kind, found = call.kind, []
    is_unknown, is_rejected = kind == CallKind.UNKNOWN, kind == CallKind.REJECTED
    if is_rejected:
        found.append(("", [0] * 11 + [1]))
    elif is_unknown or kind == CallKind.BILLED:
        counts = [1, int(call.nano_usd is None), *amounts_of(call), int(is_unknown)]
        found.append(("", [*counts, call.estimated_tokens if is_unknown else 0, 0]))
    for budget, amount in call.charges:
        if amount:
            found.append((budget, [amount if kind == one else 0 for one in CHARGE_KINDS]))
    return found


def add_to(sums: Sums, key: tuple[str, int, str], amounts: list[int]) -> None:
    """Add amounts to the sums of a report."""
    old = sums.get(key)
    sums[key] = amounts if old is None else [a + b for a, b in zip(old, amounts, strict=True)]
