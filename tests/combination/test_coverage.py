"""The cases cover what they claim, and what they leave out is really impossible."""

import asyncio
from itertools import combinations

import pytest

from tests.combination.cases import RELEASED_FAULTS, covering, sample
from tests.combination.catalog import EVENTS, FEATURES, ORIGINS, PARTS
from tests.combination.trial import Trial
from tests.combination.verdict import judge

IMPOSSIBLE = [(name, other) for name, part in PARTS.items() for other in part.impossible]


def uncovered(cases, size):
    """Return the possible combinations that no case tests. Independent of the generator."""
    cases = [set(case.split("+")) for case in cases]

    def is_wanted(names):
        has_two = any(len(names & kind.keys()) > 1 for kind in (ORIGINS, EVENTS))
        return not has_two and not any(map(names.issuperset, IMPOSSIBLE))

    def disabled(names, among):
        return {name for name in names if PARTS[name].disabled_by.keys() & among}

    return [
        names
        for names in filter(is_wanted, map(set, combinations(PARTS, size)))
        if not any(names <= one and disabled(names, one) == disabled(names, names) for one in cases)
    ]


@pytest.mark.parametrize("size", [2, pytest.param(3, marks=[pytest.mark.slow, pytest.mark.long])])
def test_every_possible_combination_is_covered(size):
    assert uncovered(covering(size), size) == []
    assert uncovered(covering(size)[:-1], size) != []


def test_the_sample_has_every_part():
    cases = [set(case.split("+")) for case in sample()]
    assert set().union(*cases) == PARTS.keys()
    for pair in RELEASED_FAULTS:
        assert any(one.issuperset(pair.split("+")) for one in cases), pair


def test_parts_have_distinct_names_and_refer_to_existing_ones():
    assert len(PARTS) == len(ORIGINS) + len(FEATURES) + len(EVENTS)
    for part in PARTS.values():
        for other, reason in (part.impossible | part.disabled_by).items():
            assert other in PARTS
            assert reason


@pytest.mark.slow
@pytest.mark.parametrize(
    ("origin", "feature"),
    [pair for pair in IMPOSSIBLE if pair[0] in ORIGINS and pair[1] in FEATURES],
)
async def test_an_impossible_pair_is_refused(origin, feature):
    trial = Trial(f"{origin}+{feature}+crash")
    try:
        async with trial.finished():
            refusal = trial.tasks[trial.runs[0].root].last_error
    except TypeError as error:  # from the decorator
        refusal = str(error)
    words = ("hedge", "cache_ms", "concurrency key", "a chat task")
    assert any(word in refusal for word in words), refusal


@pytest.mark.slow
@pytest.mark.parametrize("write", ["effect", "transaction"])
async def test_a_cached_task_may_not_write(write):
    trial = Trial(f"submit+cache+{write}+crash")
    async with trial.finished():
        assert "a cache hit skips it" in trial.tasks[trial.runs[0].root].last_error


@pytest.mark.slow
@pytest.mark.parametrize("event", EVENTS)
async def test_an_event_that_misses_fails_its_case(event, monkeypatch):
    monkeypatch.setattr(EVENTS[event], "strike", lambda self: asyncio.sleep(0))
    assert (await judge(f"submit+{event}")).unused == [event]


async def test_a_feature_that_is_ignored_fails_its_case(monkeypatch):
    monkeypatch.setattr(FEATURES["cache"], "options", {})
    report = (await judge("submit+cache+crash")).report()
    assert "cache had no effect" in report
    assert "python -m tests.combination submit+cache+crash" in report
