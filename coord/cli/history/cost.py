"""`coord cost`: the tokens and prices of model calls."""

from __future__ import annotations

from dataclasses import asdict
from itertools import islice
from typing import Annotated, Any, Final

import typer

from coord.cli.amounts import bound_ms
from coord.cli.exits import USAGE, CommandError
from coord.cli.history.views import note_gaps
from coord.cli.output import Column, duration, note, pairs
from coord.cli.remote import Remote, remote
from coord.cli.staleness import AtMost, HoweverOld, age_json, show_age, staleness
from coord.client import Cost
from coord.client.history.costs import caveats, price_text
from coord.common.terminal.options import whole

_TABLE_ROWS: Final = 50
_COLUMNS: Final = (
    Column("cost"),
    Column("calls"),
    Column("input", 1),
    Column("cached", 3),
    Column("output", 1),
    Column("reasoning", 4),
    Column("avg latency", 2),
)


def register(app: typer.Typer) -> None:
    remote(app, "cost")(cost)


async def cost(
    cli: Remote,
    by: Annotated[
        str,
        typer.Option(
            "--by",
            metavar="GROUP",
            help="Group by model, type, queue, task, run (with its children) or label:KEY.",
        ),
    ] = "model",
    since: Annotated[
        str,
        typer.Option(
            "--since",
            metavar="TIME",
            help="Only calls since then: an age such as 7d, or 2026-01-31T18:00Z.",
        ),
    ] = "",
    until: Annotated[
        str, typer.Option("--until", metavar="TIME", help="Only calls before then.")
    ] = "",
    queue: Annotated[
        str, typer.Option("--queue", "-q", metavar="QUEUE", help="Filter by queue.")
    ] = "",
    label: Annotated[
        list[str] | None,
        typer.Option("--label", metavar="KEY=VALUE", help="Filter by label; repeatable."),
    ] = None,
    run_id: Annotated[
        str,
        typer.Option("--run", metavar="ID", help="Only this task or workflow, and its children."),
    ] = "",
    limit: Annotated[
        int | None,
        whole(
            "--limit",
            low=1,
            high=10_000_000,
            help="Show only this many groups. Default: 50 in a table, all in JSON.",
            show_default=False,
        ),
    ] = None,
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """Show what model calls have cost, with the most expensive group first.

    Failed attempts and unfinished runs count too. Prices are estimates in US dollars."""
    allowed, labels = staleness(stale, max_stale_ms), pairs(label or (), "--label")
    since_ms, until_ms = bound_ms(since or None, "--since"), bound_ms(until or None, "--until")
    if until_ms and until_ms <= since_ms:
        raise CommandError("--since must be earlier than --until", USAGE)
    async with cli.client() as client:
        report = await client.history.cost(
            by=by,
            run_id=run_id,
            queue=queue,
            labels=labels,
            since_unix_ms=since_ms,
            until_unix_ms=until_ms,
            stale=allowed,
        )
    groups = list(islice(report.groups.items(), limit if cli.out.is_json else limit or _TABLE_ROWS))
    if cli.out.is_json:
        cli.out.json(
            {
                "total": _json(report.total),
                "groups": [{"key": key, **_json(one)} for key, one in groups],
                "gaps": [asdict(gap) for gap in report.gaps],
                "enabled": report.enabled,
                "excluded_queues": report.excluded_queues,
                "restricted": report.restricted,
                **age_json(allowed),
            }
        )
    else:
        rows = [_row(key or "(none)", one) for key, one in groups]
        if len(report.groups) > 1:
            rows.append(_row("(total)", report.total))
        cli.out.table([by.removeprefix("label:"), *_COLUMNS], rows, "no matching model calls")
    if len(groups) < len(report.groups):
        note(f"showing {len(groups):,} of {len(report.groups):,} groups; use --limit to see more")
    note_gaps(report.gaps, "calls")
    for text in caveats(report):
        note(text)
    show_age(allowed)


def _json(one: Cost) -> dict[str, Any]:
    is_unpriced = 0 < one.calls == one.unpriced_calls
    sums = {name: value for name, value in one._asdict().items() if name != "nano_usd"}
    return {"usd": None if is_unpriced else one.usd, **sums}


def _row(name: str, one: Cost) -> list[object]:
    tokens = one.input_tokens, one.cache_read_tokens, one.output_tokens, one.reasoning_tokens
    counts = [f"{count:,}" for count in (one.calls, *tokens)]
    return [name, price_text(one), *counts, duration(one.latency_ms // one.calls)]
