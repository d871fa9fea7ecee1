"""Moments of several processes are put together in the order in which a put waits for them."""

from __future__ import annotations

import inspect
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from bench.timeline.account import OTHER_THREADS, REST_OF_LOOP, Account
from bench.timeline.notes import Moment, Notes, read
from bench.timeline.stages import STAGES
from bench.timeline.steps import CHAIN, table


def moments(begun_us: int, who: str, *, late_us: int = 0) -> list[Moment]:
    """Of one put whose steps take 10 us each; a follower's are `late_us` later."""
    return [
        ((begun_us + 10 * (place + 1) + late_us) * 1000, name)
        for place, (owner, name, _) in enumerate(CHAIN)
        if owner == who
    ]


def put(begun_us: int) -> list[Moment]:
    return [(begun_us * 1000, "put"), *moments(begun_us, "client")]


def test_every_step_is_from_the_moment_before() -> None:
    followed, steps = table(
        put(0) + put(1_000),
        moments(0, "leader") + moments(1_000, "leader"),
        [moments(0, "follower") + moments(1_000, "follower")],
    )
    assert (followed, steps) == (2, [10.0] * len(CHAIN))


def test_the_first_follower_counts() -> None:
    followed, steps = table(
        put(0),
        moments(0, "leader"),
        [moments(0, "follower", late_us=5_000), moments(0, "follower")],
    )
    assert (followed, steps) == (1, [10.0] * len(CHAIN))


def test_a_put_of_which_a_moment_is_missing_is_left_out() -> None:
    leader = [moment for moment in moments(0, "leader") if moment[1] != "applied"]
    assert table(put(0), leader, [moments(0, "follower")]) == (0, [])


def test_methods_note_when_they_begin_and_end(tmp_path: Path) -> None:
    class Owner:
        def double(self, number: int) -> int:
            return 2 * number

    notes = Notes()
    notes.calls(Owner, "double", begun="begun", ended="ended")
    assert Owner().double(4) == 8
    assert [name for _, name in notes.moments] == ["begun", "ended"]
    notes.write(tmp_path / "notes.json")
    assert read(tmp_path / "notes.json") == notes.moments
    assert notes.moments[0][0] <= notes.moments[1][0]


def test_an_account_counts_all_time_once(monkeypatch: pytest.MonkeyPatch) -> None:
    clocks = {"thread_time_ns": 0, "process_time_ns": 0, "monotonic_ns": 0}
    readers = {name: partial(clocks.get, name) for name in clocks}
    monkeypatch.setattr("bench.timeline.account.time", SimpleNamespace(**readers))

    def work(ns: int) -> None:
        clocks.update({name: at + ns for name, at in clocks.items()})

    class Owner:
        def outer(self) -> None:
            work(10)
            self.inner()

        def inner(self) -> None:
            work(3)
            clocks["monotonic_ns"] += 50  # another thread has the interpreter
            clocks["process_time_ns"] += 40

    account = Account()
    account.count("outer", Owner, "outer")
    account.count("inner", Owner, "inner")
    for _ in range(2):
        work(7)
        Owner().outer()
        figures = account.take()
        assert figures["cpu_ns"] == {"outer": 10, "inner": 3, REST_OF_LOOP: 7, OTHER_THREADS: 40}
        assert figures["waited_ns"] == {"outer": 0, "inner": 50}


def test_the_functions_of_all_stages_exist() -> None:
    for functions in STAGES.values():
        for owner, name in functions:
            assert not inspect.iscoroutinefunction(getattr(owner, name))
