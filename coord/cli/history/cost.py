"""`coord cost`: the tokens and prices of model calls."""

from __future__ import annotations

import re
from dataclasses import asdict
from enum import StrEnum
from typing import Annotated, Any, Final

import typer

from coord.cli.amounts import bound_ms
from coord.cli.exits import USAGE, CommandError
from coord.cli.history.cost_csv import write_csv
from coord.cli.history.repricing import parse_prices, repriced
from coord.cli.history.views import note_gaps
from coord.cli.output import Column, Format, Output, duration, note, pairs, utc_time
from coord.cli.remote import Remote, remote
from coord.cli.staleness import AtMost, HoweverOld, age_json, show_age, staleness
from coord.common.months import month_number, month_start_ms
from coord.common.terminal.options import whole
lazy from coord.client import Cost, CostReport
lazy from coord.client.history.costs import caveats, charge_rows, gap_text, price_text, unknown_text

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


class _Format(StrEnum):
    TABLE = "table"
    JSON = "json"
    CSV = "csv"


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
    month: Annotated[
        str, typer.Option("--month", metavar="YYYY-MM", help="Only calls in this month.")
    ] = "",
    timezone: Annotated[
        str,
        typer.Option(
            "--timezone",
            metavar="ZONE",
            help="With --month: the time zone, such as Europe/Berlin.",
            show_default="UTC",
        ),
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
    price: Annotated[
        list[str] | None,
        typer.Option(
            "--price",
            metavar="MODEL=IN,OUT",
            help="Price all calls of a model at these dollars per million tokens, in this report"
            " only; repeatable. Rates for cache reads and writes may follow.",
        ),
    ] = None,
    limit: Annotated[
        int | None,
        whole(
            "--limit",
            low=1,
            high=10_000_000,
            help="Show only this many groups. Default: 50 in a table, otherwise all.",
            show_default=False,
        ),
    ] = None,
    output: Annotated[
        _Format | None,
        typer.Option(
            "-o", "--output", metavar="table|json|csv", help="Output format.", show_default="table"
        ),
    ] = None,
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """Show what model calls have cost, with the most expensive group first.

    Failed attempts and unfinished runs count too. Prices are estimates in US dollars. A second
    table shows what each budget was charged. Totals by model, type, queue and the labels that
    limits use last 400 days, and other queries reach as far back as the history."""
    allowed, labels = staleness(stale, max_stale_ms), pairs(label or (), "--label")
    since_ms, until_ms = _period(since, until, month, timezone)
    prices = parse_prices(price or [], by)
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
    report = repriced(report, prices)
    form = output or _Format(cli.out.form.value)
    limit = limit or (_TABLE_ROWS if form is _Format.TABLE else None)
    keys = list(dict.fromkeys([*report.groups, *(one.key for one in report.charges)]))
    shown = _only(report, set(keys[:limit]))
    if form is _Format.JSON:
        cli.out.json({**_report_json(shown), **age_json(allowed)})
    elif form is _Format.CSV:
        write_csv(shown, by)
    else:
        _print_tables(Output(Format.TABLE), shown, by, has_total=len(report.groups) > 1)
    if limit is not None and limit < len(keys):
        note(f"showing {limit:,} of {len(keys):,} groups; use --limit to see more")
    for gap in report.gaps:
        if text := gap_text(gap):
            note(f"calls from {utc_time(gap.from_unix_ms)} to {utc_time(gap.to_unix_ms)} {text}")
        else:
            note_gaps([gap], "calls")
    for text in caveats(report):
        note(text)
    if rejected := report.total.rejected_calls:
        note(
            f"rejected requests, which charge no budget and do not count as calls: {rejected:,};"
            " the provider may still bill any that ended with HTTP 500, 502 or 504"
        )
    show_age(allowed)


def _period(since: str, until: str, month: str, timezone: str) -> tuple[int, int]:
    if not month:
        if timezone:
            raise CommandError("--timezone requires --month", USAGE)
        since_ms, until_ms = bound_ms(since or None, "--since"), bound_ms(until or None, "--until")
        if until_ms and until_ms <= since_ms:
            raise CommandError("--since must be earlier than --until", USAGE)
        return since_ms, until_ms
    if since or until:
        raise CommandError("--month cannot be combined with --since or --until", USAGE)
    if not re.fullmatch(r"2[0-9]{3}-(0[1-9]|1[0-2])", month):
        raise CommandError(f"--month must look like 2026-01, not {month!r}", USAGE)
    number = month_number(int(month[:4]), int(month[5:]))
    try:
        return month_start_ms(number, timezone), month_start_ms(number + 1, timezone)
    except ValueError as error:
        raise CommandError(str(error), USAGE) from None


def _only(report: CostReport, keys: set[str]) -> CostReport:
    return report._replace(
        groups={key: one for key, one in report.groups.items() if key in keys},
        charges=tuple(one for one in report.charges if one.key in keys),
    )


def _report_json(report: CostReport) -> dict[str, Any]:
    return {
        "total": _json(report.total),
        "groups": [{"key": key, **_json(one)} for key, one in report.groups.items()],
        "charges": [one._asdict() for one in report.charges],
        "gaps": [asdict(gap) for gap in report.gaps],
        "enabled": report.enabled,
        "excluded_queues": report.excluded_queues,
        "restricted": report.restricted,
        "from_history": report.from_history,
    }


def _json(one: Cost) -> dict[str, Any]:
    is_unpriced = 0 < one.calls == one.unpriced_calls
    sums = {name: value for name, value in one._asdict().items() if name != "nano_usd"}
    return {"usd": None if is_unpriced else one.usd, **sums}


def _print_tables(out: Output, report: CostReport, by: str, *, has_total: bool) -> None:
    title = by.removeprefix("label:")
    groups = [(key or "(none)", one) for key, one in report.groups.items()]
    if has_total:
        groups.append(("(total)", report.total))
    columns: list[Column | str] = [title, *_COLUMNS]
    rows = [_row(key, one) for key, one in groups]
    if report.total.unknown_calls:
        columns.append(Column("unknown"))
        for row, (_, one) in zip(rows, groups, strict=True):
            row.append(unknown_text(one))
    out.table(columns, rows, "no matching model calls")
    if report.charges:
        out.line("")
        out.table(
            [title, "budget", "kind", "amount"],
            [
                [one.key or "(none)", one.budget, one.kind, f"{one.amount:,}"]
                for one in charge_rows(report.charges)
            ],
        )


def _row(name: str, one: Cost) -> list[object]:
    tokens = one.input_tokens, one.cache_read_tokens, one.output_tokens, one.reasoning_tokens
    counts = [f"{count:,}" for count in (one.calls, *tokens)]
    return [name, price_text(one), *counts, duration(one.latency_ms // one.calls)]
