"""The reader continues the runs that each release began under the default rules. They return and
pay the same as without it. The lists here have the handlers that it parks, each of which was edited
or breaks a strict rule."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.compat import (
    test_released_clusters,
    test_released_data,
    test_released_level9_data,
    test_released_level10_data,
    test_released_level11_data,
    test_released_level12_data,
    test_released_level13_data,
    test_released_level14_data,
)
from tests.compat.test_released_clusters import facts, folder, on_releases
from tests.compat.test_released_replay_data import check_runs_finish
from tests.support.reader import check_parked, through_reader

__all__ = ["facts", "folder"]

SLOW, LONG = pytest.mark.slow, pytest.mark.long
LAMBDA, CHECKPOINT = "has no key by which", "uses a checkpoint outside a step"
PARKED_SHAPES = {
    "lambdas": LAMBDA,
    "closures": LAMBDA,
    "checkpointed": CHECKPOINT,
    # What these two do depends on the process.
    "set_order": "step 'price'",
    "branch_on_state": "step 'pay' of entry 1",
}
PARKED_LEVEL9 = {"edited_review": "the outcome of another"}  # it was edited, and then kept
PARKED_LEVEL10 = {
    "count": CHECKPOINT,
    "edited_answer": "step 'pay'",  # it was edited
    # These two read a global variable outside a step.
    "reserve": "step 'book'",
    "ship": "step 'child build'",
}
# Each test of the recorded work, the first release that has that work, and the parked handlers.
WORK = {
    "basic": (test_released_data.test_the_work_of_the_release_finishes, "0.3.0", {}),
    "level9": (test_released_level9_data.test_the_work_finishes, "0.4.0", PARKED_LEVEL9),
    "level10": (test_released_level10_data.test_the_work_finishes, "0.5.0", PARKED_LEVEL10),
    "level11": (test_released_level11_data.test_the_work_finishes, "0.6.0", {}),
    "level12": (test_released_level12_data.test_the_work_finishes, "0.7.0", {}),
    "level13": (test_released_level13_data.test_the_work_finishes, "0.8.0", {}),
    "level14": (test_released_level14_data.test_the_work_finishes, "0.9.0", {}),
}
IN_CI = {("basic", "0.3.0"), ("level9", "0.4.0"), ("level10", "0.5.0")}


@pytest.mark.parametrize(
    ("python", "group"),
    [
        pytest.param("3.11", "shapes", marks=SLOW),
        pytest.param("3.11", "values", marks=SLOW),
        pytest.param("3.15", "shapes", marks=LONG),
        pytest.param("3.15", "values", marks=LONG),
    ],
)
async def test_the_runs_of_the_last_release_finish(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, python: str, group: str
) -> None:
    """`tests/adapters/test_released_runs.py` has the third group."""
    parked = through_reader(monkeypatch)
    await check_runs_finish(tmp_path, python, group)
    check_parked(parked, PARKED_SHAPES if group == "shapes" else {})


@pytest.mark.parametrize(
    ("work", "release"),
    [
        pytest.param(work, release, marks=SLOW if (work, release) in IN_CI else LONG)
        for work, (_, first, _) in WORK.items()
        for release in test_released_data.RECORDED[test_released_data.RECORDED.index(first) :]
    ],
)
async def test_the_work_of_each_release_finishes(
    request: pytest.FixtureRequest,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    work: str,
    release: str,
) -> None:
    parked, (check, _, expected) = through_reader(monkeypatch), WORK[work]
    await check(request, tmp_path, release, "directory", raise_level=False, rolls_back=False)
    check_parked(parked, expected)


@SLOW
@on_releases("0.2.0")
async def test_the_work_of_each_cluster_finishes(
    facts: test_released_clusters.Facts, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    parked = through_reader(monkeypatch)
    await test_released_clusters.test_the_work_finishes_at_the_highest_level(facts, folder)
    check_parked(parked, {})
