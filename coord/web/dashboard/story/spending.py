"""The model calls of a run's tree, and their prices as text."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from typing import Any, Final, NamedTuple

from coord.client import Client, CoordError, UnauthenticatedError
from coord.client.history.costs import CostReport, ModelCall, caveats, dollars, price_of, price_text
from coord.web.dashboard import formats
from coord.web.dashboard.recorded import BRIEFLY_MS, if_available
from coord.web.dashboard.story.tree import Branch

MAX_CALLS: Final = 10_000


class Total(NamedTuple):
    """The cost at the top of a page. `price` is empty if there is nothing to show."""

    report: CostReport | None = None
    price: str = ""
    note: str = ""


async def read_total(client: Client, began_ms: int, **wanted: Any) -> Total:
    """Add up some calls. A busy history must neither hide a run nor make it look free."""
    try:
        report = await client.history.cost(**wanted, max_calls=MAX_CALLS, timeout_ms=BRIEFLY_MS)
    except UnauthenticatedError:
        raise
    except CoordError as error:
        if not error.retryable:  # the cluster has no costs, or none for this user
            return Total()
        return Total(None, "unavailable", "The history did not answer. Reload to retry.")
    price = price_text(report.total) if report.total.calls else ""
    return Total(report, price, _summary_of(report, began_ms))


async def add_calls(client: Client, root: Branch) -> Total:
    """Give the runs and steps of a tree their calls. Return the total for the whole run, which
    includes descendants that the tree lacks."""
    kind, history = "task" if root.task else "workflow", client.history
    began_ms = root.task.submitted_ms if root.task else root.from_ms
    total, calls = await asyncio.gather(
        read_total(client, began_ms, run_id=root.id, kind=kind),
        if_available(
            history.model_calls(
                root.id, kind=kind, descendants=True, limit=MAX_CALLS, timeout_ms=BRIEFLY_MS
            )
        ),
    )
    by_task, by_step = defaultdict(list), defaultdict(list)
    for call in calls or ():
        by_task[call.task_id].append(call)
        by_step[call.task_id, call.fencing_token, call.step].append(call)
    for run in root.walk():
        if run.task is None:
            continue
        tokens = range(run.restart_token + 1, (run.turn or 2**63) + 1)
        run.calls = [one for one in by_task[run.id] if one.fencing_token in tokens]
        for step in run.steps:
            key = run.id, step.entry.fencing_token, step.entry.key.removesuffix(" (failed)")
            if not step.is_internal and key in by_step:
                step.calls = by_step.pop(key)
                step.kind = "model" if step.kind == "step" else step.kind
    if calls is None and total.report is not None:
        return total._replace(note=f"{total.note} · costs of steps unavailable")
    return total


def price_of_run(run: Branch, report: CostReport | None) -> str:
    """Return the price of a run and the descendants that the tree has."""
    runs = run.walk()
    price = price_of([call for one in runs for call in one.calls])
    is_cut = any(one.lacks_children or one.has_other_children for one in runs)
    is_partial = report is None or report.truncated or is_cut
    return f"≥ {price}" if is_partial and price.startswith("$") else price


def _summary_of(report: CostReport, began_ms: int) -> str:
    """Return what a total consists of. Gaps before `began_ms` cannot have affected it."""
    total = report.total
    tokens = formats.counted(total.input_tokens + total.output_tokens, "token")
    has_gap = any(gap.to_unix_ms >= began_ms for gap in report.gaps)
    doubt = " · may be incomplete" if has_gap or caveats(report) else ""
    return f"{formats.counted(total.calls, 'call')} · {tokens}{doubt}"


def facts_of(call: ModelCall) -> list[str]:
    """Return the model, tokens, latency and price of a call."""
    tokens = {
        "in": call.input_tokens,
        "cached": call.cache_read_tokens,
        "written to cache": call.cache_write_tokens,
        "out": call.output_tokens,
        "reasoning": call.reasoning_tokens,
    }
    facts = [f"{count:,} {name}" for name, count in tokens.items() if count]
    latency = [formats.duration(call.latency_ms)] if call.latency_ms else []
    return [call.model or "unknown model", *facts, *latency, dollars(call.usd)]
