"""The check that a restarted handler observes what it observed before."""

from types import SimpleNamespace

import pytest

from agentnode.base.services import Observation
from coord.testing.replays import Replays

CLAIM = SimpleNamespace(
    task_id="t2", type="work", attempt=1, lost_leases=0, checkpoint=b"", handover=None
)


def observing(*outcomes: bytes) -> Replays:
    """Return one run of the handler for each outcome of its only step."""
    replays = Replays()
    for outcome in outcomes:
        replays.begin(CLAIM).observe(Observation("step 'ask'", outcome, "", cleanup=False))
    return replays


def test_only_a_replay_with_another_outcome_fails():
    observing(b"1", b"1").check()
    with pytest.raises(AssertionError, match="observed 2 from step 'ask' in place of 1 from"):
        observing(b"1", b"2").check()
