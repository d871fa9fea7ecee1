"""No sequence of requests stops the state machine, or makes a restarted node differ.

`python -m tests.support.request_mix SEED` shows the requests of a seed that fails."""

from collections import Counter
from dataclasses import replace
from functools import cache
from itertools import count, islice
from pkgutil import resolve_name

import pytest

from coord.core.base.invariants import InvariantViolation
from coord.core.base.table import Table
from coord.core.tasks.controls import EXIT_TIMER
from coord.core.tasks.states import DEAD, SUSPENDED
from coord.node.codec.kinds import ROWS
from tests.support.request_mix.draws import RECIPES
from tests.support.request_mix.trial import THEMES, Trial, themes_of

PUBLIC = {row.kind.name for row in ROWS.values() if row.path}


def run(seed):
    """Return how many requests of each kind were accepted."""
    try:
        return Trial(seed).run().accepted
    except Exception as error:
        error.seed = seed
        error.add_note(f"replay it with `python -m tests.support.request_mix {seed}`")
        raise


run_without_bug = cache(run)


def seeds_with(themes, first=0):
    return islice((seed for seed in count(first) if themes_of(seed) >= set(themes)), 100)


def test_every_public_command_has_a_recipe():
    assert {kind.name for kind in RECIPES} == PUBLIC, "add a recipe in tests/support/request_mix/"


@pytest.mark.slow
def test_every_public_command_is_accepted_in_the_mix():
    accepted = sum(map(run_without_bug, range(len(THEMES))), Counter())
    for kind, recipe in RECIPES.items():
        for seed in seeds_with(recipe.themes[:1]):
            if accepted[kind]:
                break
            accepted += run_without_bug(seed)
    assert {kind.name for kind in accepted} == PUBLIC


@pytest.mark.long
@pytest.mark.parametrize("first", range(100, 1_100, 20))
def test_more_seeds(first):
    assert all(run(seed).total() for seed in range(first, first + 20))


def test_a_change_that_bypasses_a_frozen_view_is_found(monkeypatch):
    monkeypatch.setattr(Table, "edit", Table.__getitem__)
    with pytest.raises(AssertionError, match="a frozen view has changed"):
        Trial(0).run()


class PlantedError(Exception):
    pass


def always(*arguments, **options):
    return True


# The search for a bug starts at a seed that has found it before. An outdated seed only costs time.
FIRST_SEEDS = {
    "a move parks a dead task": 41,
    "a dead run starts its cleanup": 10,
    "a lock stops waiting for a child": 2,
    "an erasure removes a paused run": 7,
    "a decision reaches a suspended task": 66,
    "a message fails for the second time": 28,
    "a compensation ends": 14,
    "the locks around a child": 2,
    "the pause of an agent": 10,
    "the timer of clean_up_after_ms": 2,
    "the index of kept turns": 2,
}

# The themes that lead to a bug, its function in `coord.core`, and when that function raises.
CRASHES = {
    "a move parks a dead task": (
        "releases",
        "deployments.moving.set_pin",
        lambda ctx, tables, task, release, pin: task.state is DEAD and not pin.target,
    ),
    "a dead run starts its cleanup": (
        "runs",
        "children.controls._start_cleanup",
        lambda ctx, tables, serial, run: run in tables.tasks and tables.tasks[run].state is DEAD,
    ),
    "a lock stops waiting for a child": ("runs", "run_locks.children.note_error", always),
    "an erasure removes a paused run": (
        "runs purges",
        "erasure.commands.purge_run",
        lambda ctx, tables, serial: serial in tables.tasks.family.controls.pauses,
    ),
    "a decision reaches a suspended task": (
        "journals",
        "waits.approvals._deliver",
        lambda ctx, tables, serial, *rest: tables.tasks.tasks[serial].state is SUSPENDED,
    ),
    "a message fails for the second time": (
        "topics",
        "topics.delivery._retry",
        lambda ctx, tables, subscription, offset, pending, *rest: pending.attempts > 1,
    ),
    "a compensation ends": (
        "workflows",
        "workflows.evaluation.outcomes._compensation_ended",
        always,
    ),
    "a backfill fires": ("schedules", "schedules.firing._fire_backfill", always),
}


@pytest.mark.slow
@pytest.mark.parametrize("bug", CRASHES)
def test_a_planted_crash_is_found(monkeypatch, bug):
    themes, path, is_triggered = CRASHES[bug]
    original = resolve_name(f"coord.core.{path}")

    def planted(*arguments, **options):
        if is_triggered(*arguments, **options):
            raise PlantedError
        return original(*arguments, **options)

    monkeypatch.setattr(f"coord.core.{path}", planted)
    with pytest.raises(PlantedError):
        list(map(run, seeds_with(themes.split(), FIRST_SEEDS.get(bug, 0))))


def _without_pauses(original):
    return lambda controls: [one for one in original(controls) if one is not controls.pauses]


def _without(**empty):
    return lambda encode: lambda key, record: encode(key, replace(record, **empty))


def _without_exit_timers(original):
    def restore(*arguments):
        state = original(*arguments)
        for serial in state.task_tables.family.controls.exiting:
            state.ctx.timers.disarm(EXIT_TIMER, serial)
        return state

    return restore


# The themes, a function in `coord.core`, and what makes its faulty replacement.
LOSSES = {
    "the table of pauses": ("runs", "tasks.controls.Controls.tables", _without_pauses),
    "the locks around a child": ("runs", "tasks.family._encode_link", _without(blocks=())),
    "the pause of an agent": ("mailboxes", "mailboxes.state._mailbox_row", _without(paused_by=0)),
    "the timer of clean_up_after_ms": ("runs", "machine.restore", _without_exit_timers),
    "the index of kept turns": ("runs", "children.jobs.index_turns", lambda original: always),
}


@pytest.mark.slow
@pytest.mark.parametrize("bug", LOSSES)
def test_state_that_a_restart_loses_is_found(monkeypatch, bug):
    themes, path, faulty = LOSSES[bug]
    monkeypatch.setattr(f"coord.core.{path}", faulty(resolve_name(f"coord.core.{path}")))
    with pytest.raises((AssertionError, InvariantViolation)) as caught:
        list(map(run, seeds_with(themes.split(), FIRST_SEEDS.get(bug, 0))))
    monkeypatch.undo()
    assert run_without_bug(caught.value.seed), "the same seed passes without the bug"
