"""Model calls and their sums, as the client returns and describes them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from operator import add, attrgetter
from typing import Final, NamedTuple

from coord.client.history.convert import gaps_from
from coord.client.history.types import HistoryGap
from coord.pb import history_pb2 as pb

_NANO: Final = 10**9
_KINDS: Final = {"billed": 0, "unknown": 1, "charge": 2, "estimate": 3}


class ModelCall(NamedTuple):
    """One request to a model. `input_tokens` includes cached tokens, and `output_tokens` includes
    reasoning. `usd` is None if the price is unknown, and `latency_ms` is 0 if the latency is.
    `step` is the journal key of the step that made the call under the lease `fencing_token`.
    An `unknown` call ended without a response, and has only `estimated_tokens`."""

    task_id: str
    fencing_token: int
    unix_ms: int
    step: str
    model: str
    provider: str
    input_tokens: int
    output_tokens: int
    cache_read_tokens: int
    cache_write_tokens: int
    reasoning_tokens: int
    latency_ms: int
    usd: float | None
    unknown: bool = False
    estimated_tokens: int = 0


class Cost(NamedTuple):
    """The sums of several `ModelCall`s. The price leaves out the `unpriced_calls`. These include
    the `unknown_calls`, which ended without a response and have only `estimated_tokens`.
    `rejected_calls` charge no budget, and are not among the `calls`."""

    calls: int = 0
    unpriced_calls: int = 0
    input_tokens: int = 0
    output_tokens: int = 0
    cache_read_tokens: int = 0
    cache_write_tokens: int = 0
    reasoning_tokens: int = 0
    latency_ms: int = 0
    nano_usd: int = 0
    unknown_calls: int = 0
    estimated_tokens: int = 0
    rejected_calls: int = 0

    @property
    def usd(self) -> float:
        """The price in US dollars."""
        return self.nano_usd / _NANO


class ChargeTotal(NamedTuple):
    """What the group `key` has charged to a budget, in the budget's unit. `kind` is "billed" or
    "unknown" for model calls, "charge" for `ctx.charge`, or "estimate" for the estimate of a task
    or a `ctx.limit` block that reported nothing."""

    key: str
    budget: str
    kind: str
    amount: int


class CostReport(NamedTuple):
    """What model calls have cost. `groups` start with the most expensive one, and `intervals` are
    keyed by their start in Unix milliseconds. Both have only entries with calls. `charges` add up
    to what each budget was charged.

    The other fields say why calls may be missing: the history has `gaps`, is not `enabled`, or
    skips the `excluded_queues`; the caller is `restricted` to some queues; or the report was
    `truncated` at `max_calls`. Unless a part of the report is `from_history`, the hourly totals
    have answered, and `enabled` and `excluded_queues` do not affect it."""

    total: Cost
    groups: Mapping[str, Cost]
    intervals: Mapping[int, Cost]
    gaps: tuple[HistoryGap, ...]
    enabled: bool
    excluded_queues: tuple[str, ...]
    restricted: bool
    truncated: bool
    charges: tuple[ChargeTotal, ...] = ()
    from_history: bool = True


_sums_in: Final = attrgetter(*Cost._fields)
_details_in: Final = attrgetter(*ModelCall._fields[3:-3])


def call_from(recorded: pb.RecordedModelCall) -> ModelCall:
    """Convert a message."""
    call = recorded.call
    usd = call.nano_usd / _NANO if call.HasField("nano_usd") else None
    origin = recorded.task_id, recorded.fencing_token, recorded.unix_ms
    unknown = call.kind == call.KIND_UNKNOWN
    estimate = call.estimated_tokens if unknown else 0
    return ModelCall._make((*origin, *_details_in(call), usd, unknown, estimate))


class Tally:
    """Adds up the pages of a report."""

    def __init__(self) -> None:
        self.total = Cost()
        self.history_calls = 0
        self._from_history = False
        self._charges: defaultdict[tuple[str, str, str], int] = defaultdict(int)
        self._groups: defaultdict[str, Cost] = defaultdict(Cost)
        self._intervals: defaultdict[int, Cost] = defaultdict(Cost)
        self._gaps: dict[tuple[int, str], HistoryGap] = {}  # a gap may grow between pages

    def add(self, page: pb.GetCostResponse) -> None:
        if not page.from_totals:
            self._from_history = True
            self.history_calls += sum(group.cost.calls for group in page.groups)
        for charge in page.charges:
            self._charges[charge.key, charge.budget, charge.kind] += charge.amount
        for group in (*page.groups, *page.rejected_groups):
            sums = _sums_in(group.cost)
            self.total = _plus(self.total, sums)
            self._groups[group.key] = _plus(self._groups[group.key], sums)
            if group.unix_ms:
                self._intervals[group.unix_ms] = _plus(self._intervals[group.unix_ms], sums)
        for gap in gaps_from(page.gaps):
            self._add_gap(gap)

    def _add_gap(self, gap: HistoryGap) -> None:
        """Pages give these reasons different periods, so each is reported once, with their span."""
        if gap.reason not in ("upgrade", "overflow", "rounded"):
            self._gaps[gap.from_unix_ms, gap.reason] = gap
            return
        old = self._gaps.get((0, gap.reason), gap)
        span = min(old.from_unix_ms, gap.from_unix_ms), max(old.to_unix_ms, gap.to_unix_ms)
        self._gaps[0, gap.reason] = HistoryGap(*span, gap.reason)

    def report(self, last: pb.GetCostResponse) -> CostReport:
        charges = [ChargeTotal(*key, amount) for key, amount in self._charges.items()]
        return CostReport(
            self.total,
            {key: cost for key, cost in sorted(self._groups.items(), key=_rank) if cost.calls},
            {start: cost for start, cost in sorted(self._intervals.items()) if cost.calls},
            tuple(self._gaps.values()),
            last.enabled,
            tuple(last.excluded_queues),
            last.restricted,
            bool(last.next_before_revision),
            tuple(sorted(charges, key=lambda one: (one.key, one.budget, _KINDS.get(one.kind, 0)))),
            self._from_history,
        )


def _plus(cost: Cost, sums: tuple[int, ...]) -> Cost:
    return Cost._make(map(add, cost, sums, strict=False))


def _rank(group: tuple[str, Cost]) -> tuple[int, int, str]:
    key, cost = group
    return -cost.nano_usd, -cost.input_tokens - cost.output_tokens, key


def dollars(usd: float | None) -> str:
    """Return a price as text. Only what is free shows as zero."""
    if usd is None:
        return "unpriced"
    if usd >= 1 or not usd:
        return f"${usd:,.2f}"
    return f"${usd:.4f}" if round(usd, 4) else "<$0.0001"


def price_text(cost: Cost) -> str:
    """Return the price of several calls, and how many of them it leaves out, and why."""
    unpriced = cost.unpriced_calls - cost.unknown_calls
    if 0 < cost.calls == cost.unpriced_calls:
        return dollars(None) if unpriced else "unknown"
    kinds = (unpriced, "unpriced"), (cost.unknown_calls, "unknown")
    return dollars(cost.usd) + "".join(f" + {count:,} {kind}" for count, kind in kinds if count)


def price_of(calls: Sequence[ModelCall]) -> str:
    """Return the price of some calls; empty if there are none."""
    prices = [call.usd for call in calls if call.usd is not None]
    cost = Cost(len(calls), len(calls) - len(prices), nano_usd=round(sum(prices) * 10**9))
    cost = cost._replace(unknown_calls=sum(call.unknown for call in calls))
    return price_text(cost) if calls else ""


def unknown_text(cost: Cost) -> str:
    """Return the number of unknown calls with their estimate."""
    if not cost.unknown_calls:
        return "0"
    return f"{cost.unknown_calls:,} (~{cost.estimated_tokens:,} tokens)"


def gap_text(gap: HistoryGap) -> str:
    """Return what a gap in the hourly totals means for its calls, or "" for one of the history."""
    if gap.reason == "overflow":
        return "exceeded the space of the totals: some are grouped as (other) or escape the filters"
    if gap.reason == "rounded":
        return "are known only by hour or day, and count at the time of the first of them"
    return ""


def charge_rows(charges: Iterable[ChargeTotal]) -> Iterator[ChargeTotal]:
    """Yield sorted charges, with a "(total)" for each group and budget that has several."""
    for (key, budget), found in groupby(charges, attrgetter("key", "budget")):
        yield from (kinds := list(found))
        if len(kinds) > 1:
            yield ChargeTotal(key, budget, "(total)", sum(one.amount for one in kinds))


def caveats(report: CostReport) -> list[str]:
    """Return why a total may be too low, apart from gaps."""
    calls, texts = f"{report.total.calls:,} calls", []
    if unknown := report.total.unknown_calls:
        texts.append(
            f"the price and token counts leave out {unknown:,} of {calls}, whose usage is unknown"
            " (stopped, timed out or worker lost); the provider may bill them, at an estimated"
            f" {report.total.estimated_tokens:,} tokens"
        )
    if unpriced := report.total.unpriced_calls - unknown:
        texts.append(
            f"the total leaves out {unpriced:,} of {calls}, whose model, usage or price is unknown;"
            " price these calls with 'coord cost --price MODEL=IN,OUT', and future ones with"
            " coord.integrations.usage.set_price"
        )
    if report.from_history and not report.enabled:
        texts.append("the history is disabled; run 'coord history enable' to record calls")
    if report.from_history and (queues := ", ".join(report.excluded_queues)):
        texts.append(f"these queues have opted out of the history and record no calls: {queues}")
    if report.restricted:
        texts.append("only the queues that you may read are counted")
    if report.truncated:
        texts.append(f"only the newest {calls} are counted; 'coord cost' counts all")
    return texts
