"""`coord limit`: named limits, which tasks share."""

from __future__ import annotations

import re
import sys
import time
from collections.abc import Mapping
from dataclasses import asdict, replace
from typing import Annotated, Any

import typer

from coord.cli.amounts import AMOUNT, period_ms, rate, unix_ms
from coord.cli.exits import USAGE, CommandError
from coord.cli.output import Column, note, utc_time
from coord.cli.remote import Remote, group, remote
from coord.cli.staleness import AtMost, HoweverOld, age_json, show_age, staleness
from coord.cli.tasks.bulk_actions import Yes, confirm
from coord.common.advice import cited
from coord.common.durations import period_text
from coord.common.terminal.options import whole
from coord.common.terminal.text import duration
lazy from coord.client import (
    Breaker,
    Client,
    LimitBudget,
    LimitInfo,
    LimitKey,
    NotFoundError,
    PermissionDeniedError,
    Rate,
)
lazy from coord.client.limits import LONGEST_PAUSE_MS, default_burst

app = group("limit", "Named limits that tasks share: slots, rates, budgets, circuit breakers.")

Name = Annotated[str, typer.Argument(metavar="NAME")]
Key = Annotated[
    str | None,
    typer.Option(
        "--key",
        metavar="VALUE",
        help="Apply only to this value of the limit's label (see set --by).",
        show_default="the whole limit",
    ),
]

_KINDS = {None: "", True: ", hard", False: ", soft"}  # by `LimitBudget.hard`

COLUMNS = (
    Column("limit", wraps=True),
    "state",
    "in use",
    "slots",
    Column("rate", rank=1),
    Column("budget", rank=2),
    Column("breaker", rank=3),
    Column("by", rank=1),
)
KEY_COLUMNS = (
    Column("key", wraps=True),
    "state",
    "in use",
    "spent",
    Column("breaker", rank=1),
    "budget",
)


@remote(app, "set")
async def set_limit(
    cli: Remote,
    name: Name,
    slots: Annotated[
        int | None,
        whole(
            "--slots",
            low=1,
            high=AMOUNT,
            help="Maximum slots in use at a time.",
            show_default="unlimited",
        ),
    ] = None,
    per_time: Annotated[
        str,
        typer.Option(
            "--rate",
            metavar="N/PERIOD",
            help="Rate limit, such as 10/s, 500/min, 100/h or 5000/10s.",
        ),
    ] = "",
    burst: Annotated[
        int,
        whole(
            "--burst",
            high=AMOUNT,
            help="With --rate: the burst size. 0 means the number allowed in a tenth of a second.",
        ),
    ] = 0,
    budget: Annotated[
        int | None,
        whole(
            "--budget",
            high=AMOUNT,
            help="Spending budget, in whole units of your choice. Cannot be combined with --slots "
            "or --rate.",
            show_default=False,
        ),
    ] = None,
    per: Annotated[
        str,
        typer.Option(
            "--per",
            metavar="PERIOD",
            help="With --budget: the period after which it resets, such as 1d, or month for the "
            "first of each month.",
            show_default="never resets",
        ),
    ] = "",
    timezone: Annotated[
        str,
        typer.Option(
            "--timezone",
            metavar="ZONE",
            help="With --per month: the time zone, such as Europe/Berlin.",
            show_default="UTC",
        ),
    ] = "",
    hard: Annotated[
        bool,
        typer.Option(
            "--hard",
            help="With --budget: have each metered model request reserve the most that it can "
            "cost, instead of its expected cost.",
        ),
    ] = False,
    soft: Annotated[
        bool,
        typer.Option(
            "--soft",
            help="With --budget: check it only when a task starts or resumes, instead of before "
            "each metered model request. Running tasks can then overspend it.",
        ),
    ] = False,
    breaker: Annotated[
        int | None,
        whole(
            "--breaker",
            low=1,
            high=1_000,
            metavar="SHARE_PERMILLE",
            help="Open a circuit breaker when this share of calls has failed.",
            show_default=False,
        ),
    ] = None,
    min_calls: Annotated[
        int,
        whole(
            "--min-calls",
            low=1,
            high=AMOUNT,
            help="With --breaker: the minimum number of calls before it can open.",
        ),
    ] = 10,
    open_ms: Annotated[
        int,
        whole(
            "--open",
            low=1,
            high=LONGEST_PAUSE_MS,
            metavar="MS",
            help="With --breaker: how long it stays open.",
        ),
    ] = 30_000,
    window_ms: Annotated[
        int,
        whole(
            "--window",
            low=100,
            high=LONGEST_PAUSE_MS,
            metavar="MS",
            help="With --breaker: the window in which calls are counted.",
        ),
    ] = 60_000,
    by: Annotated[
        str,
        typer.Option(
            metavar="LABEL",
            help="Task label. The limit applies separately to each of its values.",
            show_default="shared by all tasks",
        ),
    ] = "",
    key: Annotated[
        str | None,
        typer.Option(
            "--key",
            metavar="VALUE",
            help="With --budget: set the amount for this value of the limit's label only, and keep "
            "all other settings. A budget of 0 blocks the key.",
            show_default="the whole limit",
        ),
    ] = None,
    amount: Annotated[
        int | None,
        whole(
            "--amount",
            low=1,
            high=AMOUNT,
            help="Change only the amount of an existing budget, and keep all other settings.",
            show_default=False,
        ),
    ] = None,
    yes: Yes = False,
) -> None:
    """Create a limit, or replace all of its settings.

    Settings that you omit are removed. Current usage and spending are kept, unless you change a
    budget's --per or --by. Before it removes a setting or discards spending, the command asks on a
    terminal, and otherwise exits with 2 unless you pass --yes."""
    has_settings = any((slots, per_time, burst, per, timezone, hard, soft, breaker, by))
    if amount is not None:
        if key is not None or budget is not None or has_settings:
            why = "to change other settings, or the amount of one key, use --budget"
            raise CommandError(f"--amount cannot be combined with other settings: {why}", USAGE)
        await _set_amount(cli, name, amount)
        return
    if key is not None:
        if budget is None or has_settings:
            why = "all other settings belong to the whole limit"
            raise CommandError(f"--key requires --budget and nothing else: {why}", USAGE)
        await _set_key_budget(cli, name, key, budget)
        return
    if budget == 0:
        raise CommandError("--budget 0 requires --key; to block all tasks, pause the limit", USAGE)
    if slots is None and not per_time and budget is None and breaker is None:
        raise CommandError("specify what to limit: --slots, --rate, --budget or --breaker", USAGE)
    if (burst and not per_time) or (per and budget is None):
        raise CommandError("--burst requires --rate, and --per requires --budget", USAGE)
    if budget is None and (timezone or hard or soft):
        raise CommandError("--timezone, --soft and --hard require --budget", USAGE)
    if hard and soft:
        raise CommandError("--hard and --soft cannot be combined", USAGE)
    kind = hard if hard or soft else None
    wanted_budget = _budget(budget, per, timezone, hard=kind) if budget else None
    wanted_rate = rate(per_time, burst) if per_time else None
    async with cli.client() as client:
        before = await _existing(client, name)
        if before is not None:
            given = {"slots": slots, "rate": per_time, "burst": burst, "budget": budget, "per": per}
            given |= {"timezone": timezone, "hard": hard or soft, "breaker": breaker, "by": by}
            losses = _losses(before, given, wanted_budget, by)
            _confirm_losses(cli, before, losses, yes=yes)
        await client.limits.set(
            name,
            slots=slots,
            rate=wanted_rate,
            budget=wanted_budget,
            breaker=Breaker(breaker, min_calls, open_ms, window_ms) if breaker else None,
            by=by,
        )
        after = await client.limits.get(name)
    show(cli, after)


def _budget(amount: int, per: str, timezone: str, *, hard: bool | None) -> LimitBudget:
    if per.strip().lower() == "month":
        return LimitBudget(amount, per="month", timezone=timezone, hard=hard)
    if timezone:
        raise CommandError("--timezone requires --per month: other periods are in UTC", USAGE)
    if re.fullmatch(r"[\d.\s]*(M|(?i:mo|months?|monthly))\s*", per):
        raise CommandError(
            f"--per {per} is not a valid period: use --per month for calendar months, or min for "
            "minutes, as in --per 1min",
            USAGE,
        )
    return LimitBudget(amount, period_ms(per, "--per") if per else 0, hard=hard)


def _period(budget: LimitBudget) -> str:
    """Return the length of a budget's period; empty if it never resets."""
    return budget.per or (period_text(budget.period_ms) if budget.period_ms else "")


async def _set_amount(cli: Remote, name: str, amount: int) -> None:
    async with cli.client() as client:
        limit = await client.limits.get(name)
        if limit.budget is None:
            raise CommandError(f"limit {name!r} has no budget; create one with --budget")
        budget = replace(limit.budget, amount=amount)
        await client.limits.set(name, budget=budget, breaker=limit.breaker, by=limit.by)
        show(cli, await client.limits.get(name))


def _losses(
    before: LimitInfo, given: Mapping[str, object], budget: LimitBudget | None, by: str
) -> list[str]:
    """Describe what replacing a limit would drop. `given` has the values of the options."""
    had: dict[str, object] = {
        part: getattr(before, part) for part in ("slots", "rate", "budget", "breaker", "by")
    }
    if (pace := before.rate) and given["rate"]:
        had["burst"] = pace.burst != default_burst(pace)
    if (old := before.budget) and budget:
        had |= {"per": _period(old), "timezone": old.timezone, "hard": old.hard}
    omitted = [f"--{part}" for part, value in had.items() if value and not given[part]]
    losses = [f"removes {', '.join(omitted)}"] if omitted else []
    may_have_spent = before.spent or before.by  # each key has its own spending
    if old and may_have_spent and (before.by, _period(old)) != (by, budget and _period(budget)):
        losses.append("discards what was spent")
    return losses


def _confirm_losses(cli: Remote, before: LimitInfo, losses: list[str], *, yes: bool) -> None:
    if not losses:
        return
    text = f"replacing limit {before.name!r} {' and '.join(losses)}"
    if yes:
        note(f"warning: {text}")
        return
    keep = "repeat the settings that you want to keep"
    if before.budget is not None:
        keep += ", or change only the amount with --amount"
    if sys.stdin is None or not sys.stdin.isatty():
        raise CommandError(f"{text}, so nothing was changed: {keep}. To confirm, pass --yes", USAGE)
    note(f"{text}; to avoid that, {keep}")
    confirm(cli, "Replace the limit")


async def _existing(client: Client, name: str) -> LimitInfo | None:
    try:
        return await client.limits.get(name)
    except NotFoundError, PermissionDeniedError:
        return None


@remote(app, "unset")
async def unset(
    cli: Remote,
    name: Name,
    key: Annotated[str, typer.Option("--key", metavar="VALUE", help="Value of the limit's label.")],
) -> None:
    """Remove a key's own budget, so that the limit's amount applies again."""
    await _set_key_budget(cli, name, key, None)


async def _set_key_budget(cli: Remote, name: str, key: str, amount: int | None) -> None:
    async with cli.client() as client:
        await client.limits.set_key_budget(name, key, amount)
        show_key(cli, await client.limits.get_key(name, key))


@remote(app, "list")
async def list_limits(cli: Remote, stale: HoweverOld = False, max_stale_ms: AtMost = None) -> None:
    """List the limits with their usage and spending."""
    allowed = staleness(stale, max_stale_ms)
    async with cli.client() as client:
        limits = await client.limits.list(stale=allowed)
    show_age(allowed)
    if cli.out.is_json:
        cli.out.json({"limits": [limit_json(one) for one in limits], **age_json(allowed)})
        return
    rows = [limit_facts(one) for one in limits]
    cli.out.table(COLUMNS, [tuple(row.values())[: len(COLUMNS)] for row in rows], "no limits")


@remote(app, "get")
async def get(cli: Remote, name: Name, key: Key = None) -> None:
    """Show a limit, or one of its keys."""
    async with cli.client() as client:
        if key is not None:
            show_key(cli, await client.limits.get_key(name, key))
            return
        limit = await client.limits.get(name)
        show(cli, limit)
        is_hinted = limit.by and not cli.out.is_json
        if is_hinted and await client.limits.keys(name, most=1, blocked=True):
            keys = cited("coord limit keys", name, ("--blocked", True))
            note(f"some keys are blocked; see {keys}")


@remote(app, "keys")
async def keys(
    cli: Remote,
    name: Name,
    most: Annotated[
        int, whole("--limit", low=1, high=AMOUNT, help="Maximum number of results.")
    ] = 100,
    after: Annotated[
        str | None,
        typer.Option(metavar="KEY", help="Start after this key.", show_default="the beginning"),
    ] = None,
    blocked: Annotated[bool, typer.Option("--blocked", help="List only blocked keys.")] = False,
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """List the keys of a limit that are in use or have state. All other keys have their full
    capacity."""
    allowed = staleness(stale, max_stale_ms)
    async with cli.client() as client:
        found = await client.limits.keys(
            name, most=most + 1, after=after, blocked=blocked, stale=allowed
        )
    show_age(allowed)
    found = cli.cut(found, most, lambda last: ("--after", last.key))
    if cli.out.is_json:
        cli.out.json({"keys": [asdict(one) for one in found], **cli.more_json, **age_json(allowed)})
        return
    rows = [tuple(key_facts(one).values()) for one in found]
    cli.out.table(KEY_COLUMNS, rows, "no blocked keys" if blocked else "no keys in use")


@remote(app, "delete")
async def delete(cli: Remote, name: Name) -> None:
    """Delete a limit. It no longer restricts the tasks that name it.

    Metered model requests that name a deleted budget are refused."""
    async with cli.client() as client:
        await client.limits.delete(name)
    if cli.out.is_json:
        cli.out.json({"name": name, "deleted": True})
    else:
        cli.out.line(f"{name} deleted")


@remote(app, "pause")
async def pause(
    cli: Remote,
    name: Name,
    until: Annotated[
        str,
        typer.Option(
            metavar="TIME",
            help="End time, such as 2026-01-31T18:00Z, or Unix time in milliseconds.",
            show_default="until resumed",
        ),
    ] = "",
    for_: Annotated[
        str,
        typer.Option("--for", metavar="DURATION", help="Duration, such as 30s, 5min or 2h."),
    ] = "",
    key: Key = None,
) -> None:
    """Pause a limit so that it admits no tasks. Running tasks are not affected."""
    if until and for_:
        raise CommandError("--until and --for cannot be combined", USAGE)
    for_ms = period_ms(for_, "--for") if for_ else None
    if until:
        for_ms = unix_ms(until, "--until") - time.time_ns() // 1_000_000
        if for_ms < 1:
            raise CommandError(f"--until {until} is in the past", USAGE)
    async with cli.client() as client:
        await client.limits.pause(name, for_ms, key=key)
        await _show_either(cli, client, name, key)


@remote(app, "resume")
async def resume(cli: Remote, name: Name, key: Key = None) -> None:
    """Resume a paused limit, or one of its keys."""
    async with cli.client() as client:
        await client.limits.resume(name, key=key)
        await _show_either(cli, client, name, key)


async def _show_either(cli: Remote, client: Client, name: str, key: str | None) -> None:
    if key is None:
        show(cli, await client.limits.get(name))
    else:
        show_key(cli, await client.limits.get_key(name, key))


def show(cli: Remote, limit: LimitInfo) -> None:
    if cli.out.is_json:
        cli.out.json(limit_json(limit))
    else:
        cli.out.facts(limit_facts(limit) | _reset_fact(limit))


def show_key(cli: Remote, key: LimitKey) -> None:
    if cli.out.is_json:
        cli.out.json(asdict(key))
    else:
        cli.out.facts(key_facts(key) | _reset_fact(key))


def _reset_fact(limit: LimitInfo | LimitKey) -> dict[str, object]:
    return {"resets": utc_time(limit.resets_at_unix_ms)} if limit.resets_at_unix_ms else {}


def limit_json(limit: LimitInfo) -> dict[str, Any]:
    """Return every property of a limit under a stable key. A part that it does not have is null."""
    rate, budget, breaker = limit.rate, limit.budget, limit.breaker
    return {
        "name": limit.name,
        "slots": limit.slots,
        "in_use": limit.in_use,
        "rate": rate and {"count": rate.count, "period_ms": rate.period_ms, "burst": rate.burst},
        "budget": budget
        and {
            "amount": budget.amount,
            "period_ms": budget.period_ms,
            "per": budget.per or None,
            "timezone": budget.timezone or None,
            "hard": bool(budget.hard),
            "soft": budget.hard is False,
            "spent": limit.spent,
            "resets_at_unix_ms": limit.resets_at_unix_ms,
        },
        "breaker": breaker
        and {
            "state": limit.breaker_state,
            "failures_permille": breaker.failures_permille,
            "min_calls": breaker.min_calls,
            "open_ms": breaker.open_ms,
            "window_ms": breaker.window_ms,
        },
        "paused_ms": limit.paused_ms,
        "opens_in_ms": limit.opens_in_ms,
        "by": limit.by or None,
        "keys_in_use": limit.keys_in_use,
        "changing": limit.changing,
        "origin": limit.origin or None,
    }


def limit_facts(limit: LimitInfo) -> dict[str, object]:
    """Return the properties of a limit for people, in the order of the table."""
    spent = None if limit.by else limit.spent  # each key has its own
    return {
        "limit": limit.name,
        "state": limit_state(limit),
        "in use": limit.in_use,
        "slots": "" if limit.slots is None else limit.slots,
        "rate": "" if limit.rate is None else rate_text(limit.rate),
        "budget": "" if limit.budget is None else budget_text(limit.budget, spent),
        "breaker": breaker_text(limit),
        "by": f"{limit.by}, {limit.keys_in_use} in use" if limit.by else "",
    }


def key_facts(key: LimitKey) -> dict[str, object]:
    """Return the properties of a key of a limit for people, in the order of the table."""
    return {
        "key": key.key or "(without the label)",
        "state": key_state(key),
        "in use": key.in_use,
        "spent": key.spent,
        "breaker": key.breaker_state.replace("_", " "),
        "budget": "" if key.budget is None else f"{key.budget}{' (override)' * key.overridden}",
    }


def key_state(key: LimitKey) -> str:
    until = time_state(key)
    if key.blocked and not key.paused_ms:
        return f"blocked, {until}" if until else "blocked"
    return until or "ok"


def breaker_text(limit: LimitInfo) -> str:
    return "by key" if limit.by and limit.breaker else limit.breaker_state.replace("_", " ")


def time_state(limit: LimitInfo | LimitKey) -> str:
    """Return until when time keeps a task of cost 1 from beginning; empty if it does not."""
    if limit.paused_ms:
        return f"paused for {duration(limit.paused_ms)}"
    return f"available in {duration(limit.opens_in_ms)}" if limit.opens_in_ms else ""


def limit_state(limit: LimitInfo) -> str:
    """Return the first thing that keeps a task of cost 1 from beginning."""
    if limit.changing:
        return "changing"
    if limit.paused_ms or limit.by:
        return time_state(limit) or "ok"
    if limit.slots is not None and limit.in_use >= limit.slots:
        return "full"
    return time_state(limit) or "ok"


def rate_text(rate: Rate) -> str:
    period = period_text(rate.period_ms)
    unit = period[1:] if period[0] == "1" and not period[1].isdigit() else period
    return f"{rate.count}/{unit}, burst {rate.burst}"


def budget_text(budget: LimitBudget, spent: int | None) -> str:
    per = f" per {_period(budget)}" if _period(budget) else ""
    per += (f" ({budget.timezone})" if budget.timezone else "") + _KINDS[budget.hard]
    return f"{'' if spent is None else f'{spent} of '}{budget.amount}{per}"
