"""Unchanged programs end no worse than they did on the last release, or stop with an error that
names the remedy.

The programs are in `released_programs/programs/`. To investigate a failure, and to update the
record after adding or editing a program:

    python -m tests.compat.released_programs -v NAME
    python -m tests.compat.released_programs --record NAME
"""

from __future__ import annotations

import itertools
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from agentnode import Context, PermanentError
from tests.compat.released_programs.comparison import (
    BREAKS,
    breaks_of,
    read_record,
    regressions,
    run_on,
    summarize,
)
from tests.compat.released_programs.program import PROGRAMS
from tests.compat.released_programs.runner import QUICK_STRIDE, Outcome, crash_names, run_program
from tests.support.old_build import Build

RECORD = read_record()
TOPICS = sorted({program.topic for program in PROGRAMS.values()})


def names_in(topic: str) -> list[str]:
    return [name for name, program in PROGRAMS.items() if program.topic == topic]


async def regressions_of(name: str, stride: int = 1) -> list[str]:
    found = regressions(await run_program(name, stride), RECORD[name], breaks_of(name))
    return [f"{name}, {line}" for line in found]


@pytest.mark.slow
@pytest.mark.parametrize("topic", TOPICS)
async def test_programs_keep_their_results_under_a_sample_of_faults(topic: str) -> None:
    found = [line for name in names_in(topic) for line in await regressions_of(name, QUICK_STRIDE)]
    assert not found, "\n".join(found)


@pytest.mark.long
@pytest.mark.parametrize("topic", TOPICS)
async def test_programs_keep_their_results_under_every_fault(topic: str) -> None:
    found = [line for name in names_in(topic) for line in await regressions_of(name)]
    assert not found, "\n".join(found)


@pytest.mark.long
@pytest.mark.parametrize("topic", TOPICS)
def test_the_record_matches_the_release(old: Build, topic: str) -> None:
    results = run_on(old, names_in(topic))
    assert {name: summarize(outcomes) for name, outcomes in results.items()} == {
        name: RECORD[name] for name in names_in(topic)
    }


def test_the_record_lists_every_program() -> None:
    assert RECORD.keys() == PROGRAMS.keys() >= {name for names in BREAKS.values() for name in names}


@pytest.mark.parametrize(
    ("verdict", "regressed"),
    [
        ("right", []),
        ("stopped", ["outage 1"]),
        ("wrong", ["none", "outage 1", "a new crash point"]),
    ],
)
def test_only_a_worse_verdict_is_a_regression(verdict: Any, regressed: list[str]) -> None:
    before = {
        "none": Outcome("stopped"),
        "outage 1": Outcome("right"),
        "outage 2": Outcome("wrong"),
    }
    now = dict.fromkeys([*before, "a new crash point"], Outcome(verdict))
    assert [line.partition(":")[0] for line in regressions(now, summarize(before))] == regressed


@pytest.mark.parametrize(
    ("outcome", "words", "is_regression"),
    [
        (Outcome("stopped", errors="ReplayError: give it a key"), "give it a key", False),
        (Outcome("stopped", errors="ReplayError: give it a key"), "is final", True),
        (Outcome("stopped", errors="KeyError"), "give it a key", True),
        (Outcome("wrong", errors="ReplayError: give it a key"), "give it a key", True),
        (Outcome("wrong", "unexpected in the ledger: ['ask a']"), "runs twice", False),
        (Outcome("wrong", "unexpected in the ledger: ['ask a', 'ask a']"), "runs twice", True),
    ],
)
def test_a_break_excuses_only_its_own_symptom(
    outcome: Outcome, words: str, is_regression: bool
) -> None:
    assert bool(regressions({"none": outcome}, {"none": "right"}, [words])) == is_regression


def test_a_ledger_may_repeat_only_what_is_harmless_or_was_lost() -> None:
    program = replace(PROGRAMS["plain_handler"], ledger=["ask *", "pay"], repeated=["log"])
    assert program.compare(["log", "ask a", "log", "pay"]) == ([], [])
    assert program.compare(["ask a"]) == (["pay", "log"], [])
    twice = ["log", "ask a", "ask a", "pay", "pay"]
    assert program.compare(twice) == ([], ["ask a", "pay"])
    assert program.compare(twice, unrecorded=["ask a"]) == ([], ["pay"])


def test_the_name_of_a_crash_has_no_hash_or_task_id() -> None:
    points = [
        "before the cluster recorded the outcome of step 'ask:c627d6b8b978093b'",
        "before the cluster recorded the outcome of step 'ask:0123456789abcdef'",
        "after the cluster recorded the wait 'child t7 wait 1'",
    ]
    assert crash_names(points) == [
        "crash before outcome of step ask",
        "crash before outcome of step ask #2",
        "crash after wait child wait 1",
    ]


# Planted breaks. Each takes a method of `Context` and returns its replacement.
Method = Callable[..., Any]
_numbers = itertools.count()


def never_replays(method: Method) -> Method:
    return lambda ctx, *args, **kwargs: method(ctx, *args, **kwargs, key=f"new-{next(_numbers)}")


def repeats_in_retries(method: Method) -> Method:
    return lambda ctx, *args, key, **kwargs: method(
        ctx, *args, key=f"{key}-{ctx._attempt}", **kwargs
    )


def repeats_after_crashes(method: Method) -> Method:
    return lambda ctx, *args: method(ctx, *args, key=f"{args}-{ctx._attempt}")


def stops_in_retries(method: Method) -> Method:
    def call(ctx: Context, *args: Any, **kwargs: Any) -> Any:
        if ctx._attempt > 1:
            raise PermanentError("the replay differs from the journal")
        return method(ctx, *args, **kwargs)

    return call


def returns_another_value(method: Method) -> Method:
    async def call(ctx: Context, *args: Any, **kwargs: Any) -> Any:
        return f"not {await method(ctx, *args, **kwargs)}"

    return call


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "plant", "name", "symptom"),
    [
        ("step", never_replays, "same_step_twice_without_key", "none: "),
        ("once", repeats_in_retries, "key_removes_duplicates", "outage 2: "),
        ("send", repeats_after_crashes, "receive_loop", "crash before result of receive_loop: "),
        ("step", stops_in_retries, "same_step_twice_without_key", "now stopped"),
        ("wait", returns_another_value, "step_sends_idempotency_key", "the result is 'not yes'"),
    ],
)
async def test_a_planted_break_is_caught(
    monkeypatch: pytest.MonkeyPatch,
    method: str,
    plant: Callable[[Method], Method],
    name: str,
    symptom: str,
) -> None:
    assert not await regressions_of(name)
    monkeypatch.setattr(Context, method, plant(getattr(Context, method)))
    assert symptom in "\n".join(await regressions_of(name))
