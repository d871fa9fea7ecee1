"""Every law holds for every part and, with --long, for every pair and triple of parts."""

import asyncio

import pytest

from tests.combination.cases import covering, sample
from tests.combination.catalog import ORIGINS
from tests.combination.verdict import judge

# Cases that have found a fault, and that the sample does not guarantee.
REGRESSIONS = [
    "node+board+fork",
    "node+cache+children+crash",
    "submit+children+request+fork",
    "schedule+redrive",
    "schedule+deploy",
    "node+rename",
    "mailbox+rate+rename",
]
PAIRS = [
    pytest.param(case, marks=[pytest.mark.slow] + [pytest.mark.long] * (case not in sample()))
    for case in covering(2)
    if case not in REGRESSIONS
]
PAIRS += [
    pytest.param(case, marks=pytest.mark.slow)
    for case in (
        "submit+approval+lock+deploy",
        "child+lock+middleware+restore",
        "submit+lock+revive",
        "child+approval+workspace+deploy",
    )
]


@pytest.mark.slow
@pytest.mark.parametrize("case", REGRESSIONS + PAIRS)
async def test_pairs(case):
    verdict = await judge(case)
    if not verdict.passed:
        pytest.fail(verdict.report(), pytrace=False)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.timeout(1_800)
@pytest.mark.parametrize("origin", ORIGINS)
def test_triples(origin):
    """The cases are not parameters, because computing them would slow down every collection."""
    verdicts = (asyncio.run(judge(one)) for one in covering(3) if one.startswith(f"{origin}+"))
    if reports := [verdict.report() for verdict in verdicts if not verdict.passed]:
        pytest.fail("\n\n".join(reports), pytrace=False)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.timeout(1_800)
@pytest.mark.parametrize(
    "case",
    [
        "by_name+cache+ordered+budget+output+deploy",
        "hedge+slots+budget+commit+crash",
        "node+board+children+key+budget+restore",
        "child+middleware+effect+deploy",
        "mailbox+effect+budget+send+crash",
        "subscriber+ordered+effect+rename",
        "mailbox+transaction+middleware+restore",
        "child+budget+effect+retrying+crash",
        "subscriber+ordered+retrying+transaction+rename",
        "submit+lock+deploy",
        "child+approval+lock+restore",
        "submit+workspace+deploy",
    ],
)
async def test_a_thousand_runs_in_flight(case):
    verdict = await judge(case, copies=250)
    if not verdict.passed:
        pytest.fail(verdict.report(), pytrace=False)
    ((event_at, _),) = verdict.trial.notes
    in_flight = {
        verdict.trial.run_of[task.task_id]
        for task in verdict.trial.work
        if task.submitted_unix_ms < event_at < task.finished_unix_ms
    }
    assert len(in_flight) == 1_000
