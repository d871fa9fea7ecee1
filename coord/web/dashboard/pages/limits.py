"""Named limits: their slots, rates, budgets and circuit breakers."""

from __future__ import annotations

import re
from decimal import Decimal
from functools import partial
from typing import Final

from coord.client import Breaker, LimitBudget, LimitInfo, Rate
from coord.web.dashboard import subjects
from coord.web.dashboard.guard import creating, unchanged
from coord.web.dashboard.reading import optional, paged, readable
from coord.web.dashboard.section import Section
from coord.web.dashboard.settings_form import duration_in, duration_text
from coord.web.dashboard.visit import BadInput, Done, Visit

section = Section()

_KEYS: Final = 50
_NAMED: Final = 10  # blocked keys that the summary names
_PERCENT: Final = re.compile(r"\d{1,3}(\.\d)?", re.ASCII)


@section.page("limits", title="Limits", refresh_ms=5_000)
async def limits(visit: Visit) -> dict[str, object]:
    found, denied = await readable(visit, visit.client.limits.list(), visit.client.limits.get)
    shown, context = paged(visit, "limits", found, lambda one: one.name)
    budgets = [one.name for one in shown if one.by and one.budget]
    keys = partial(visit.client.limits.keys, most=1, blocked=True)
    blocked = {name for name in budgets if await optional(keys(name))}
    return context | {"denied": denied, "limits": shown, "blocked": blocked}


@section.page("limit", title="Limit", nav="limits", refresh_ms=5_000)
async def limit(visit: Visit) -> dict[str, object]:
    name, after = visit.required("name"), visit.text("after") or None
    info = await visit.client.limits.get(name)
    search, show = visit.text("search"), "blocked" if visit.text("show") == "blocked" else None
    read = partial(visit.client.limits.keys, name, most=_KEYS + 1)
    blocked = await read(blocked=True) if info.by else []
    if not info.by or (show and not after):
        keys = blocked
    elif search:
        keys = [await visit.client.limits.get_key(name, search)]
    else:
        keys = await read(after=after, blocked=bool(show))
    url = partial(visit.url, "limit", name=name, show=show)
    more = len(keys) > _KEYS
    return {
        "title": name,
        "limit": info,
        "form": _form(info),
        "seen": subjects.limit(info).seen,
        "keys": keys[:_KEYS],
        "next_url": url(after=keys[_KEYS - 1].key) if more else "",
        "first_url": url() if after else "",
        "search": search,
        "only_blocked": bool(show),
        "blocked": blocked[:_NAMED],
        "blocked_count": f"{_KEYS}+" if len(blocked) > _KEYS else len(blocked),
        "more_blocked": len(blocked) > _NAMED,
    }


@section.action("limit/key-budget")
async def set_key_budget(visit: Visit) -> str:
    name, key, amount = visit.required("name"), visit.text("key"), visit.number("budget")
    info, own = await visit.client.limits.get(name), await visit.client.limits.get_key(name, key)
    with unchanged(visit, subjects.key_budget(info, own)):
        await visit.client.limits.set_key_budget(name, key, amount)
    budget = "the default budget" if amount is None else f"a budget of {amount:,}"
    return f"Key “{key}” of limit {name} now has {budget}."


@section.action("limit/pause")
async def pause(visit: Visit) -> str:
    name, keys = visit.required("name"), visit.all("key")
    for_ms = duration_in(visit, "duration", "Duration") or None
    await visit.client.limits.pause(name, for_ms, key=keys[0] if keys else None)
    return f"Paused {'one key of ' if keys else ''}limit {name}."


@section.action("limit/create")
async def create(visit: Visit) -> Done:
    name = visit.required("name")
    with creating(f"Limit {name}", await optional(visit.client.limits.get(name))):
        await _set(visit, name)
    return Done(f"Created limit {name}.", goto=visit.url("limit", name=name))


@section.action("limit/change")
async def change(visit: Visit) -> str:
    name = visit.required("name")
    with unchanged(visit, subjects.limit(await visit.client.limits.get(name))):
        await _set(visit, name)
    return f"Changed limit {name}."


async def _set(visit: Visit, name: str) -> None:
    count, amount = visit.number("rate"), visit.number("budget")
    period_ms = duration_in(visit, "rate_period", "Rate period") or 1_000
    await visit.client.limits.set(
        name,
        slots=visit.number("slots"),
        rate=None if count is None else Rate(count, period_ms, visit.number("burst") or 0),
        budget=None if amount is None else _budget(visit, amount),
        breaker=_breaker(visit),
        by=visit.text("by"),
    )


def _budget(visit: Visit, amount: int) -> LimitBudget:
    period, timezone = visit.text("budget_period").strip(), visit.text("timezone").strip()
    is_hard, is_soft = visit.text("hard") == "true", visit.text("soft") == "true"
    if is_hard and is_soft:
        raise BadInput("A budget cannot be both hard and soft.")
    hard = is_hard if is_hard or is_soft else None
    if period.lower() == "month":
        return LimitBudget(amount, per="month", timezone=timezone, hard=hard)
    if period.endswith("M"):
        raise BadInput("Budget period: enter month for calendar months, or min for minutes.")
    if timezone:
        raise BadInput("Time zone: only a budget whose period is month has one.")
    return LimitBudget(amount, duration_in(visit, "budget_period", "Budget period"), hard=hard)


def _breaker(visit: Visit) -> Breaker | None:
    percent = visit.text("failures").strip()
    if not percent:
        return None
    if not _PERCENT.fullmatch(percent):
        raise BadInput("Breaker failure rate: enter a percentage, such as 50 or 12.5.")
    return Breaker(
        int(Decimal(percent) * 10),
        visit.number("min_calls", high=2**32 - 1) or 20,
        duration_in(visit, "open", "Stays open for") or 30_000,
        duration_in(visit, "window", "Window") or 60_000,
    )


def _form(info: LimitInfo) -> dict[str, object]:
    """Return the values of the form's fields. Parts that the limit lacks are omitted."""
    values: dict[str, object] = {"by": info.by}
    if info.slots is not None:
        values["slots"] = info.slots
    if rate := info.rate:
        values |= {"rate": rate.count, "rate_period": duration_text(rate.period_ms)}
        values["burst"] = rate.burst or ""
    if budget := info.budget:
        values |= {
            "budget": budget.amount,
            "budget_period": budget.per or duration_text(budget.period_ms),
        }
        values |= {"timezone": budget.timezone, "hard": budget.hard, "soft": budget.hard is False}
    if breaker := info.breaker:
        values |= {
            "failures": f"{breaker.failures_permille / 10:g}",
            "min_calls": breaker.min_calls,
            "open": duration_text(breaker.open_ms),
            "window": duration_text(breaker.window_ms),
        }
    return values
