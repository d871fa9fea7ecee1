"""What simulated workers may do in the journals of their tasks, and what they must be told."""

from __future__ import annotations

import pytest

from chaos.sim.invariants import Violation
from chaos.sim.plan import make_plan
from chaos.sim.workloads.journals import Deeds, Journaling, compare
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.journal.commands import Written
from coord.core.journal.state import Entry, EntryState

HELD = ("t1", 5)


def step(outcome: bytes) -> Entry:
    return Entry("s1", EntryState.STEP, outcome, 5, 1, "w", 0)


def test_a_recorded_step_does_not_run_again() -> None:
    deeds = Deeds()
    deeds.run(("t1", "s1"), 5)
    deeds.run(("t1", "s1"), 6)  # the first one was never recorded
    deeds.recorded["t1", "s1"] = 6, b"x"
    deeds.run(("t1", "s1"), 5)  # an older holder cannot know it
    with pytest.raises(Violation, match="runs again"):
        deeds.run(("t1", "s1"), 7)


def test_an_effect_happens_once_unless_it_did_not_happen() -> None:
    deeds = Deeds()
    deeds.happen(("t1", "e1"))
    deeds.take_back(("t1", "e1"))
    deeds.happen(("t1", "e1"))
    with pytest.raises(Violation, match="happens twice"):
        deeds.happen(("t1", "e1"))


def test_a_journal_keeps_what_was_recorded() -> None:
    outcomes = {(True, "s1"): b"x"}
    compare("t1", outcomes, {(True, "s1"): step(b"x")})
    for entries in ({}, {(True, "s1"): step(b"y")}, {(False, "s1"): step(b"x")}):
        with pytest.raises(Violation, match="was lost"):
            compare("t1", outcomes, entries)


def test_a_holder_reads_the_journal_first_and_then_does_what_is_left() -> None:
    deeds = Deeds()
    journals = Journaling(make_plan(1, level=HIGHEST_LEVEL), 0, deeds)
    assert journals.next_item([HELD], 1) is None
    journals.read(HELD, {}, {(True, "s1"): step(b"x")})
    keys = []
    while (item := journals.next_item([HELD], 1)) is not None:
        keys.append(item.key)
        journals.written(item, Written(1), 1)
    assert {"s2", "s3", "s4", "e1", "e2", "again"} == set(keys)
    assert set(deeds.recorded) == {("t1", key) for key in ("s2", "s3", "s4")}
