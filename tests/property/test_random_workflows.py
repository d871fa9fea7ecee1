"""Whatever happens to workflows, their invariants hold, and a restored machine goes on alike."""

from __future__ import annotations

import pytest

from tests.support.effort import seeds
from tests.support.random_workflows import RandomRun

STEPS = 60


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(2, 2, 24))
def test_invariants_hold(seed: int) -> None:
    run = RandomRun(seed)
    if run.is_valid:
        run.run(STEPS)


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(2, 2, 300))
def test_resumed_and_forked_workflows_end(seed: int) -> None:
    run = RandomRun(seed, undo=0.03)
    if run.is_valid:
        run.run_with_resumes(STEPS)


@pytest.mark.slow
def test_most_definitions_are_valid() -> None:
    """Or the test above would test nothing."""
    assert sum(RandomRun(seed).is_valid for seed in range(24)) > 12
