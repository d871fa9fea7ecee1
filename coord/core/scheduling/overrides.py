"""Overrides: a budget by label can have a different amount for one key.

Overrides have their own table, because the row of a key is evicted when the key is idle."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field
from typing import Final

from coord.common.records import dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.bounds import check_range, invalid, validate_name
from coord.core.base.context import Context
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.base.request import Done
from coord.core.domain import CommandSpec
from coord.core.scheduling.errors import limit_has_no_keys, limit_not_found
from coord.core.scheduling.limits.keys import apply_override, begin_rekeying
from coord.core.scheduling.limits.limits import Limit
from coord.core.scheduling.needs import MAX_AMOUNT
from coord.core.scheduling.state import SchedulingTables
from coord.core.state import State


@dataclass(slots=True)
class SetKeyBudget:
    """Give one key its own budget or, without an amount, the limit's budget again."""

    name: str
    key: str
    amount: int | None = None
    expected: int = field(default=0, hash=False)  # see `coord.core.preconditions`


def _validate(command: SetKeyBudget, level: int) -> Rejected | None:
    return (
        validate_name("name", command.name)
        or validate_name("key", command.key, empty_allowed=True)
        or check_range("amount", command.amount or 0, 0, MAX_AMOUNT)
    )


def _set(ctx: Context, tables: SchedulingTables, command: SetKeyBudget) -> Rejected | Done:
    limit = tables.limits.get(ctx.name(command.name))
    if limit is None:
        return limit_not_found(command.name)
    if not limit.by:
        return limit_has_no_keys(command.name)
    if limit.budget is None:
        why = f"limit {command.name!a} has no budget, and only a budget can differ between keys"
        return invalid("name", why)
    name = (limit.name, limit.by, command.key)
    before, count = tables.overrides.get(name), tables.overridden.get(limit.name, 0)
    if before == command.amount:
        return Done(ctx.revision)
    if before is None and count >= ctx.limits.max_budget_overrides:
        return limit_exceeded("budget_overrides_of_one_limit", ctx.limits.max_budget_overrides)
    if not count:
        # From now on each key holds back the tasks that exceed its budget, so all must be visited.
        tables.limits.edit(limit.name).version = ctx.revision + 1
        begin_rekeying(ctx, tables, limit.name, limit.by)
    if before is not None:
        tables.overrides.remove(name)
        count -= 1
    if command.amount is not None:
        tables.overrides.insert(name, command.amount)
        count += 1
    if count:
        tables.overridden[limit.name] = count
    else:
        del tables.overridden[limit.name]
    apply_override(ctx, tables, name)
    return Done(ctx.next_revision())


def check_overrides_kept(tables: SchedulingTables, limit: Limit, wanted: Limit) -> Rejected | None:
    """Refuse new settings under which the overrides of a limit would be lost."""
    if limit.name not in tables.overridden or (wanted.by == limit.by and wanted.budget is not None):
        return None
    return invalid(
        "budget" if wanted.by == limit.by else "by",
        f"limit {limit.name[1]!a} has keys with their own budget, so it must remain a budget by "
        f"{limit.by!a}: repeat --budget and --by, or first remove the overrides with "
        "`coord limit unset`",
    )


def drop_overrides(tables: SchedulingTables, limit: Limit) -> None:
    """Remove the overrides of a deleted limit."""
    if tables.overridden.pop(limit.name, 0):
        low, high = (limit.name, limit.by, ""), (limit.name, limit.by + "\0", "")
        for name in list(tables.overrides.keys_between(low, high, inclusive=(True, False))):
            tables.overrides.remove(name)


def _limit(state: State, namespace: str, command: SetKeyBudget) -> Iterable[Span]:
    return (only(command.name),)


def _subject(command: SetKeyBudget) -> str:
    amount = "default" if command.amount is None else command.amount
    return f"{command.name} ({command.key}: {amount})"


def _grows(command: SetKeyBudget) -> bool:
    """An operator must be able to block a tenant while the cluster is over its quota."""
    return bool(command.amount)


SET_KEY_BUDGET: Final = CommandSpec(
    SetKeyBudget,
    _set,
    access=Access(
        "coord.v1.Scheduling/SetKeyBudget", (Need(Verb.MANAGE, Thing.LIMIT, _limit),), _subject
    ),
    validate=_validate,
    grows=_grows,
)
