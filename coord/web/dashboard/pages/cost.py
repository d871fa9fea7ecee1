"""What model calls have cost, over time and by group."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.client import Cost, InvalidArgumentError
from coord.client.history.costs import (
    caveats,
    charge_rows,
    dollars,
    gap_text,
    price_text,
    unknown_text,
)
from coord.client.mailboxes.types import MAILBOX_LABEL
from coord.web.dashboard.charts import bar_chart
from coord.web.dashboard.label_syntax import labels_text
from coord.web.dashboard.run_filter import RunFilter, form_filter, refused
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import BadInput, Visit

section = Section()

_HOUR_MS: Final = 3_600_000
# The name of each period, and the interval of its bars.
_PERIODS: Final = {
    "1h": ("1 hour", _HOUR_MS // 30),
    "24h": ("24 hours", _HOUR_MS),
    "7d": ("7 days", 6 * _HOUR_MS),
    "30d": ("30 days", 24 * _HOUR_MS),
    "365d": ("365 days", 10 * 24 * _HOUR_MS),
}
_ROWS: Final = 100
_MAX_CALLS: Final = 200_000
_REFRESH_MS: Final = 60_000


@section.page("cost", title="Cost")
async def cost(visit: Visit) -> dict[str, object]:
    where, period = form_filter(visit, visit.now_ms), visit.text("since") or "7d"
    if period not in _PERIODS:
        raise BadInput(f"The period must be one of {', '.join(_PERIODS)}.")
    by = f"label:{key}" if (key := visit.text("key").strip()) else visit.text("by") or "model"
    filters = {name: visit.text(name) or None for name in ("since", "queue", "label", "run")}
    form = {
        "by": by,
        "filters": filters,
        "period": period,
        "periods": {value: name for value, (name, _) in _PERIODS.items()},
    }
    try:
        if not where.problem:
            return {**form, "invalid": "", **await _report(visit, where, period, by, filters)}
    except InvalidArgumentError as error:
        where = refused(where, error)
    return {**form, "invalid": where.problem, "refresh_ms": 0}


async def _report(
    visit: Visit, where: RunFilter, period: str, by: str, filters: dict[str, str | None]
) -> dict[str, object]:
    now_ms = visit.now_ms
    since_ms, interval_ms = where.since_unix_ms or now_ms - 7 * 24 * _HOUR_MS, _PERIODS[period][1]
    report = await visit.client.history.cost(
        by=by,
        run_id=visit.text("run").strip(),
        queue=where.queue,
        labels=where.labels,
        since_unix_ms=since_ms,
        interval_ms=interval_ms,
        max_calls=_MAX_CALLS,
        use_totals=True,
    )
    starts = range(since_ms - since_ms % interval_ms, now_ms + 1, interval_ms)
    bars = {start: report.intervals.get(start, Cost()) for start in starts}
    groups = islice(report.groups.items(), _ROWS)
    return {
        "report": report,
        "caveats": caveats(report),
        "rows": [(key, _link(visit, where, by, key, filters), one) for key, one in groups],
        "charges": list(islice(charge_rows(report.charges), 4 * _ROWS + 1)),
        "max_charges": 4 * _ROWS,
        "chart": bar_chart([one.usd for one in bars.values()], 0.001),
        "columns": [(start, price_text(one)) for start, one in bars.items()],
        "interval_ms": interval_ms,
        "dollars": dollars,
        "price_text": price_text,
        "unknown_text": unknown_text,
        "gap_text": gap_text,
        "refresh_ms": _REFRESH_MS,
    }


def _link(visit: Visit, where: RunFilter, by: str, key: str, filters: dict[str, str | None]) -> str:
    """Return the page of a run, or that of the most expensive runs in a group, or ""."""
    if key in ("", "(other)") or by in ("model", "type"):
        return ""
    if by in ("run", "task"):
        return visit.url("find", id=key)
    if by == f"label:{MAILBOX_LABEL}":
        return visit.url("mailbox", name=key)
    if by == "queue":
        return visit.url("cost", **{**filters, "by": "run", "queue": key})
    label = labels_text({**where.labels, by.removeprefix("label:"): key})
    return visit.url("cost", **{**filters, "by": "run", "label": label})
