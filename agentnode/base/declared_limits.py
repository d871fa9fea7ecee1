"""Sends a task's rate or a workflow's budget to the cluster, which decides whether it applies: see
`coord.core.scheduling.limits.origins`."""

from __future__ import annotations

from dataclasses import replace
from typing import Protocol

from agentnode.base.ports import NamedLimitsApi
from agentnode.base.spending import BUDGET
from agentnode.base.task_warnings import warn_once_per_process
from agentnode.base.version import running_version
from coord.client import LimitBudget, LimitInfo, NotFoundError, PermissionDeniedError, Rate
from coord.client.deployments import declaring
from coord.client.limits import default_burst, from_code
from coord.common.advice import Option, cited, command_line


class Client(Protocol):
    """The part of `coord.client.Client` that defines limits."""

    @property
    def limits(self) -> NamedLimitsApi: ...


async def define_limit(
    client: Client,
    name: str,
    value: Rate | LimitBudget,
    *,
    queue: str = "",
    is_restart: bool = False,
    only_creates: bool = False,
) -> None:
    """Declare a limit, and warn if it keeps another value. A starting worker passes its `queue`,
    and `is_restart` if the cluster knows its task types. Raises CoordError."""
    version = running_version.get()
    with declaring(version), from_code(queue, is_restart=is_restart):
        try:
            found = await client.limits.get(name)
        except NotFoundError:
            await _set(client, name, value)
            return
        is_same = _has(found, value)
        # An equal value is sent too if the cluster may need it for a later change or rollback.
        is_news = version is not None or bool(found.origin and (queue or found.origin == "unknown"))
        if only_creates or (is_same and not is_news):
            return
        try:
            if found.origin:
                await _set(client, name, value)
            elif isinstance(value, Rate) and (is_same or not is_restart):
                await _replace_rate(client, found, value)
        except PermissionDeniedError:
            if not (is_same or isinstance(value, LimitBudget) or found.origin == "operator"):
                raise
    found = found if is_same else await client.limits.get(name)
    is_on_standby = version is not None and found.origin == "declaration"
    if not (_has(found, value) or is_on_standby):
        _warn(found, value, is_worker=bool(queue))


async def _set(client: Client, name: str, value: Rate | LimitBudget) -> None:
    """A budget applies to each workflow with that name, together with all workflows in it."""
    if isinstance(value, Rate):
        await client.limits.set(name, rate=value)
    else:
        await client.limits.set(name, budget=value, by=_label_of(name))


async def _replace_rate(client: Client, found: LimitInfo, rate: Rate) -> None:
    """Below level 15, the cluster replaces the whole limit, so its other parts are sent along."""
    await client.limits.set(
        found.name,
        rate=rate,
        slots=found.slots,
        budget=found.budget,
        breaker=found.breaker,
        by=found.by,
    )


def _has(found: LimitInfo, value: Rate | LimitBudget) -> bool:
    if isinstance(value, LimitBudget):
        # A budget that an earlier release has stored is soft, and stays so.
        return found.budget in (value, replace(value, hard=bool(value.hard)))
    return found.rate == replace(value, burst=value.burst or default_burst(value))


def _label_of(budget: str) -> str:
    return f"workflow:{budget.removesuffix(BUDGET)}"


def _warn(found: LimitInfo, value: Rate | LimitBudget, *, is_worker: bool) -> None:
    stored = found.rate if isinstance(value, Rate) else found.budget
    if stored is None:
        return
    text = (
        f"limit {found.name!r} keeps {command_line('', *_options_of(stored))} instead of"
        f" the declared {command_line('', *_options_of(value))}"
    )
    if found.origin == "declaration":
        remedy = "It changes when the workers that declare the other value have stopped"
        if not is_worker:
            remedy = "To change it, deploy the workers, which need the right to manage the limit"
    else:
        by = found.by if isinstance(value, Rate) else _label_of(found.name)
        others = [("--slots", found.slots), ("--by", by or None)]
        command = cited("coord limit set", found.name, *_options_of(value), *others)
        remedy = f"An operator may have set it. To apply the declared value, run {command}"
    warn_once_per_process(f"{text}. {remedy}")


def _options_of(value: Rate | LimitBudget) -> list[Option]:
    if isinstance(value, Rate):
        return [("--rate", f"{value.count}/{value.period_ms}ms"), ("--burst", value.burst or None)]
    period = [("--per", value.per), ("--timezone", value.timezone or None)] if value.per else []
    kind = [("--hard", bool(value.hard)), ("--soft", value.hard is False)]
    return [("--budget", value.amount), *period, *kind]
