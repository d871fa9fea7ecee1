"""What the cluster has to know before tasks and workflows can begin: the definitions of workflows,
and the limits that hold the rates of task functions and the budgets of workflows."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import field, replace
from typing import Final, Protocol, TypeVar
from weakref import WeakKeyDictionary

from agentnode.base.ports import BlobsApi, CoordError, DefinitionsApi, NamedLimitsApi
from agentnode.base.spending import BUDGET
from agentnode.base.task_warnings import warn_once_per_process
from agentnode.base.version import running_version
from coord.client import LimitBudget, NotFoundError, PermissionDeniedError, Rate
from coord.client.deployments import declaring
from coord.common.advice import Option, cited, command_line
from coord.common.records import dataclass
from coord.pb.workflow_pb2 import WorkflowDefinition

T = TypeVar("T")

_BURST_MS: Final = 100  # see `Rate`


class Client(Protocol):
    """The part of `coord.client.Client` that is told about these things."""

    @property
    def limits(self) -> NamedLimitsApi: ...
    @property
    def workflows(self) -> DefinitionsApi: ...
    @property
    def blobs(self) -> BlobsApi: ...


@dataclass(frozen=True, slots=True)
class Prerequisites:
    """What a workflow needs registered with the cluster. `definitions` are in the order in which
    they must be stored. `rates` are keyed by limit name, and `budgets` by workflow name."""

    definitions: tuple[WorkflowDefinition, ...] = ()
    rates: Mapping[str, Rate] = field(default_factory=dict)
    budgets: Mapping[str, LimitBudget] = field(default_factory=dict)

    def __bool__(self) -> bool:
        return bool(self.definitions or self.rates or self.budgets)


NOTHING: Final = Prerequisites()

_defined: Final[WeakKeyDictionary[Client, dict[str, object]]] = WeakKeyDictionary()
_is_outdated = False


def keep_existing_rates() -> None:
    """Let this process, which runs an earlier release, only create the rates that are missing."""
    global _is_outdated  # noqa: PLW0603
    _is_outdated = True


def is_outdated() -> bool:
    """Return whether this process runs a stored release, whose code cannot be corrected."""
    return _is_outdated


async def with_prerequisites(
    client: Client, needed: Prerequisites, call: Callable[[], Awaitable[T]]
) -> T:
    """Return what a call returns that needs all this. Definitions are stored only if the cluster
    does not know one of them."""
    if not needed:
        return await call()
    async with limits_defined(client, needed):
        try:
            return await call()
        except CoordError as error:
            if error.reason != "DEFINITION_NOT_FOUND" or not needed.definitions:
                raise
        for definition in needed.definitions:
            await client.workflows.put(definition)
        return await call()


@asynccontextmanager
async def limits_defined(client: Client, needed: Prerequisites) -> AsyncIterator[None]:
    """Submit tasks or start workflows in the block. The first time that a client does so, the
    cluster is told their rates and budgets."""
    known, version = _defined.setdefault(client, {}), running_version.get()
    for name, rate in needed.rates.items():
        if known.get(name) != (rate, version):
            with declaring(version):
                await _define_rate(client, name, rate)
            known[name] = (rate, version)
    for workflow, budget in needed.budgets.items():
        if f"{workflow}{BUDGET}" not in known:
            await _define_budget(client, workflow, budget)
            known[f"{workflow}{BUDGET}"] = budget
    try:
        yield
    except NotFoundError:
        for name in needed.rates:  # somebody has deleted a limit: the next call defines it again
            known.pop(name, None)
        raise


def is_same_rate(stored: Rate | None, wanted: Rate) -> bool:
    """Return whether a limit has a rate. The cluster fills in the default burst."""
    usual = max(1, wanted.count * _BURST_MS // max(1, wanted.period_ms))
    return stored in (wanted, replace(wanted, burst=wanted.burst or usual))


async def _define_rate(client: Client, name: str, rate: Rate) -> None:
    """Set the rate of a limit. Its other parts stay as an operator has set them."""
    try:
        found = await client.limits.get(name)
    except NotFoundError:
        await client.limits.set(name, rate=rate)
    else:
        is_same = is_same_rate(found.rate, rate)
        if _is_outdated or (is_same and running_version.get() is None):
            return
        try:  # a version also declares an equal rate, for a later rollback
            await client.limits.set(
                name,
                rate=rate,
                slots=found.slots,
                budget=found.budget,
                breaker=found.breaker,
                by=found.by,
            )
        except PermissionDeniedError:
            if not is_same:  # otherwise the right to read the limit is enough
                raise


async def _define_budget(client: Client, workflow: str, budget: LimitBudget) -> None:
    """Make a limit that holds the budget of each workflow with this name by itself, together with
    all workflows in it. One that exists stays as it is, because somebody may have raised it."""
    name = f"{workflow}{BUDGET}"
    try:
        found = await client.limits.get(name)
    except NotFoundError:
        await client.limits.set(name, budget=budget, by=f"workflow:{workflow}")
        return
    if (stored := found.budget) is None:
        return
    is_less_strict = budget.hard > stored.hard
    has_other_months = budget.per and (budget.per, budget.timezone) != (stored.per, stored.timezone)
    if stored.amount != budget.amount or is_less_strict or has_other_months:
        options = (
            ("--budget", budget.amount),
            *_options_of(budget),
            ("--by", f"workflow:{workflow}"),
        )
        warn_once_per_process(
            f"workflow {workflow!r} declares a budget of {_described(budget)}, but its runs get"
            f" {_described(stored)} from the existing limit. To apply the declared budget, run"
            f" {cited('coord limit set', name, *options)}"
        )


def _options_of(budget: LimitBudget) -> list[Option]:
    period = [("--per", budget.per), ("--timezone", budget.timezone or None)] if budget.per else []
    return [*period, ("--hard", budget.hard)]


def _described(budget: LimitBudget) -> str:
    return command_line("", budget.amount, *_options_of(budget))
