"""Whatever interrupts a run, its files equal those of an undisturbed one."""

import pytest

from agentnode.workspace.files import Files
from agentnode.workspace.step import Step
from tests.support.effort import seeds
from tests.support.workspace_trials import trial
from tests.support.workspaces import disk  # noqa: F401

pytestmark = pytest.mark.usefixtures("disk")


@pytest.mark.slow
@pytest.mark.parametrize("seed", [*seeds(0, 3, 12), 348])
async def test_each_step_finds_the_files_of_an_undisturbed_run(seed):
    assert await trial(seed) == []


async def _nothing(self):
    return


@pytest.mark.slow
@pytest.mark.parametrize(
    ("owner", "name", "bug"),
    [(Files, "_has_possible_writers", lambda self: False), (Step, "take_back", _nothing)],
    ids=["overlapping steps are recorded apart", "a try keeps its changes"],
)
async def test_the_trials_catch_a_planted_bug(monkeypatch, owner, name, bug):
    monkeypatch.setattr(owner, name, bug)
    for seed in range(24):
        if await trial(seed):
            return
    pytest.fail("no trial has noticed the bug")
