"""The segment store with a fault at every file operation, and bugs that such trials must catch."""

import pytest

from tests.support.segment_bugs import PLANTED
from tests.support.segment_trials import FAULTS, at_every_operation


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize(
    ("seed", "stride"),
    [
        pytest.param(0, 5, marks=pytest.mark.slow),
        *(pytest.param(seed, 1, marks=pytest.mark.long) for seed in range(10)),
    ],
)
def test_a_fault_at_any_operation_breaks_no_promise(fault: str, seed: int, stride: int) -> None:
    assert at_every_operation(fault, seed, stride) > 150


@pytest.mark.slow
@pytest.mark.parametrize("bug", PLANTED)
def test_a_planted_bug_is_caught(bug: str, monkeypatch: pytest.MonkeyPatch) -> None:
    plant, fault, words = PLANTED[bug]
    plant(monkeypatch)
    with pytest.raises(AssertionError, match=words):
        list(map(at_every_operation, [fault] * 5, range(5)))
