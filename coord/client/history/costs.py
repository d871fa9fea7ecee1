"""Model calls and their sums, as the client returns and describes them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from operator import add, attrgetter
from typing import Final, NamedTuple

from coord.client.history.convert import gaps_from
from coord.client.history.types import HistoryGap
from coord.pb import history_pb2 as pb

_NANO: Final = 10**9


class ModelCall(NamedTuple):
    """One request to a model. `input_tokens` includes cached tokens, and `output_tokens` includes
    reasoning. `usd` is None if the price is unknown, and `latency_ms` is 0 if the latency is.
    `step` is the journal key of the step that made the call under the lease `fencing_token`."""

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


class Cost(NamedTuple):
    """The sums of several `ModelCall`s. The price leaves out the `unpriced_calls`."""

    calls: int = 0
    unpriced_calls: int = 0
    input_tokens: int = 0
    output_tokens: int = 0
    cache_read_tokens: int = 0
    cache_write_tokens: int = 0
    reasoning_tokens: int = 0
    latency_ms: int = 0
    nano_usd: int = 0

    @property
    def usd(self) -> float:
        """The price in US dollars."""
        return self.nano_usd / _NANO


class CostReport(NamedTuple):
    """What model calls have cost. `groups` start with the most expensive one, and `intervals` are
    keyed by their start in Unix milliseconds.

    The other fields say why calls may be missing: the history has `gaps`, is not `enabled`, or
    skips the `excluded_queues`; the caller is `restricted` to some queues; or the report was
    `truncated` at `max_calls`."""

    total: Cost
    groups: Mapping[str, Cost]
    intervals: Mapping[int, Cost]
    gaps: tuple[HistoryGap, ...]
    enabled: bool
    excluded_queues: tuple[str, ...]
    restricted: bool
    truncated: bool


_sums_in: Final = attrgetter(*Cost._fields)
_details_in: Final = attrgetter(*ModelCall._fields[3:-1])


def call_from(recorded: pb.RecordedModelCall) -> ModelCall:
    """Convert a message."""
    call = recorded.call
    usd = call.nano_usd / _NANO if call.HasField("nano_usd") else None
    origin = recorded.task_id, recorded.fencing_token, recorded.unix_ms
    return ModelCall._make((*origin, *_details_in(call), usd))


class Tally:
    """Adds up the pages of a report."""

    def __init__(self) -> None:
        self.total = Cost()
        self._groups: defaultdict[str, Cost] = defaultdict(Cost)
        self._intervals: defaultdict[int, Cost] = defaultdict(Cost)
        self._gaps: dict[tuple[int, str], HistoryGap] = {}  # a gap may grow between pages

    def add(self, page: pb.GetCostResponse) -> None:
        for group in page.groups:
            sums = _sums_in(group.cost)
            self.total = _plus(self.total, sums)
            self._groups[group.key] = _plus(self._groups[group.key], sums)
            if group.unix_ms:
                self._intervals[group.unix_ms] = _plus(self._intervals[group.unix_ms], sums)
        for gap in gaps_from(page.gaps):
            # The gap before an upgrade starts with the retention period, which moves.
            self._gaps[0 if gap.reason == "upgrade" else gap.from_unix_ms, gap.reason] = gap

    def report(self, last: pb.GetCostResponse) -> CostReport:
        return CostReport(
            self.total,
            dict(sorted(self._groups.items(), key=_rank)),
            dict(sorted(self._intervals.items())),
            tuple(self._gaps.values()),
            last.enabled,
            tuple(last.excluded_queues),
            last.restricted,
            bool(last.next_before_revision),
        )


def _plus(cost: Cost, sums: tuple[int, ...]) -> Cost:
    return Cost._make(map(add, cost, sums))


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
    """Return the price of several calls, and how many of them it leaves out."""
    if not cost.unpriced_calls:
        return dollars(cost.usd)
    if cost.unpriced_calls == cost.calls:
        return dollars(None)
    return f"{dollars(cost.usd)} + {cost.unpriced_calls:,} unpriced"


def caveats(report: CostReport) -> list[str]:
    """Return why a total may be too low, apart from gaps."""
    calls, texts = f"{report.total.calls:,} calls", []
    if unpriced := report.total.unpriced_calls:
        texts.append(
            f"the total leaves out {unpriced:,} of {calls}, whose model, usage or price is unknown;"
            " set prices with coord.integrations.usage.set_price"
        )
    if not report.enabled:
        texts.append("the history is disabled; run 'coord history enable' to record calls")
    if queues := ", ".join(report.excluded_queues):
        texts.append(f"these queues have opted out of the history and record no calls: {queues}")
    if report.restricted:
        texts.append("only the queues that you may read are counted")
    if report.truncated:
        texts.append(f"only the newest {calls} are counted; 'coord cost' counts all")
    return texts
