"""The sweep that deletes what purged runs have spent of their budgets.

A budget by the label `workflow:NAME` has a key for each run, and without a period its spending
never expires. The purge of the run cannot delete it: children that the run's tasks have started
inherit the label, may outlive the run, and must not get a new budget.

Counting the users of each label would slow down every task. Instead, a purge plans a sweep, which
takes a few steps in each log entry:

1. It collects the keys whose run does not exist. These are the *candidates*.
2. It examines all tasks and workflows, and spares the candidates that they name.
3. It deletes the spending of the other candidates.

A label passes only to a newer task or workflow. So the second phase visits both in the order of
their creation, and catches up with the newest before each deletion.

Overrides stay, because an operator may set one before its run starts. So do the keys of the plain
label `workflow`, which applications also use as a label of their own."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import PURGED_BUDGETS_LEVEL
from coord.core.scheduling.limits import keys
from coord.core.scheduling.limits.budgets import end_of_period
from coord.core.scheduling.limits.depths import top_key
from coord.core.scheduling.limits.limits import KeyName
from coord.core.tasks.labels import RUN_LABEL_PREFIX
from coord.core.workflows.state.budget_sweep import Candidate, Sweep
from coord.core.workflows.state.tables import FlowTables

_MIN_DELAY_MS: Final = 60_000
_DELAY_PER_ROW_MS: Final = 1  # so that sweeps take about 1% of the time at most
_SPARED_DELAY_MS: Final = 3_600_000  # the purge of a task plans no sweep
_EXPIRIES_PER_STEP: Final = 2  # a sweep takes fewer steps than a batch may expire timers


def plan_sweep(ctx: Context, tables: FlowTables) -> None:
    """Have a sweep begin soon, or follow the one that is running."""
    if ctx.level < PURGED_BUDGETS_LEVEL:
        return
    due_ms, sweep = _due_ms(ctx, tables, _MIN_DELAY_MS), tables.budget_sweep.get()
    if sweep is not None and sweep.key is not None:
        tables.budget_sweep.put(ctx, sweep._replace(next_ms=min(due_ms, sweep.next_ms or due_ms)))
    elif sweep is None or due_ms < sweep.due_ms:
        tables.budget_sweep.put(ctx, Sweep(due_ms))


def level_raised(ctx: Context, tables: FlowTables, before: int) -> None:
    """Lower levels have kept the spending of all purged runs."""
    if before < PURGED_BUDGETS_LEVEL and tables.tasks.scheduling.limit_keys.size:
        plan_sweep(ctx, tables)


def _due_ms(ctx: Context, tables: FlowTables, at_least_ms: int) -> int:
    rows = tables.tasks.scheduling.limit_keys.size + tables.tasks.tasks.size + tables.workflows.size
    return ctx.now_ms + max(at_least_ms, rows * _DELAY_PER_ROW_MS)


def continue_sweep(ctx: Context, tables: FlowTables, _: int) -> None:
    """Take the steps of one log entry."""
    sweep, candidates = tables.budget_sweep.get(), tables.budget_sweep.candidates
    assert sweep is not None
    key, serial, next_ms = sweep.key, sweep.serial, sweep.next_ms
    for _step in range(max(1, ctx.limits.max_expiries_per_batch // _EXPIRIES_PER_STEP)):
        if serial is None:
            examined = _examine_key_after(tables, key)
            key, serial = (key, 0) if examined is None else (examined, None)
        elif not candidates.size:
            following = Sweep(max(next_ms, _due_ms(ctx, tables, _MIN_DELAY_MS)))
            tables.budget_sweep.put(ctx, following if next_ms else None)
            return
        elif (newer := _serial_after(tables, serial)) is None:
            _delete_spending(ctx, tables, candidates.pop_first()[0])
        elif (spared := _candidate_named_by(tables, newer)) is not None:
            candidates.remove(spared)
            next_ms = next_ms or ctx.now_ms + _SPARED_DELAY_MS
        else:
            serial = newer
    tables.budget_sweep.put(ctx, Sweep(ctx.now_ms + 1, key, serial, next_ms))


def _examine_key_after(tables: FlowTables, after: KeyName | None) -> KeyName | None:
    """Examine the next key. Return where to continue, or None if there is no key left."""
    rows = tables.tasks.scheduling.limit_keys
    name = next(rows.keys_between(after, inclusive=(False, False)), None)
    if name is None:
        return None
    (namespace, limit), label, run = name
    if not label.startswith(RUN_LABEL_PREFIX):
        return (name[0], label + "\0", "")  # skips all keys of this label
    is_of_one_run = run and top_key(name) is None  # tasks without the label share the key ""
    if is_of_one_run and _lasting_spending(tables, name) and (namespace, run) not in tables.by_name:
        tables.budget_sweep.candidates.insert((namespace, run, limit, label), True)
    return name


def _lasting_spending(tables: FlowTables, name: KeyName) -> int:
    """Return what a key has spent of a budget without a period."""
    key = tables.tasks.scheduling.limit_keys.get(name)
    budget = None if key is None else key.limit.budget
    return 0 if budget is None or end_of_period(budget) is not None else budget.spent


def _serial_after(tables: FlowTables, serial: int) -> int | None:
    task = next(tables.tasks.tasks.keys_between(serial + 1), None)
    workflow = next(tables.workflows.keys_between(serial + 1), None)
    return min(task, workflow) if task and workflow else task or workflow


def _candidate_named_by(tables: FlowTables, serial: int) -> Candidate | None:
    """Return a candidate that a task or workflow can spend from. A finished one counts too: it can
    be retried or forked, and its worker can report late."""
    task = tables.tasks.tasks.get(serial)
    if task is not None:
        namespace = task.queue[0]
        runs = [value for label, value in task.labels if label.startswith(RUN_LABEL_PREFIX)]
    else:
        workflow = tables.workflows[serial]
        namespace, own = workflow.name
        runs = [str(one) for name, one in workflow.attributes if name.startswith(RUN_LABEL_PREFIX)]
        runs.append(own)
    for run in runs:
        low, high = (namespace, run, "", ""), (namespace, run + "\0", "", "")
        if found := next(tables.budget_sweep.candidates.keys_between(low, high), None):
            return found
    return None


def _delete_spending(ctx: Context, tables: FlowTables, candidate: Candidate) -> None:
    """Refund everything. The row of the key then goes, unless it is paused, for example."""
    namespace, run, limit, label = candidate
    name = ((namespace, limit), label, run)
    if spent := _lasting_spending(tables, name):
        keys.spend(ctx, tables.tasks.scheduling, name, -spent, 0)
