"""Conditional commands at the feature level before theirs, which old nodes apply too."""

import pytest

from coord.common.fingerprints import ABSENT
from coord.core.base.levels import PRECONDITIONS_LEVEL
from coord.core.base.refusal import Rejected
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.machine import Machine
from coord.core.scheduling.commands import SetLimit


@pytest.mark.parametrize("level", [PRECONDITIONS_LEVEL - 1, PRECONDITIONS_LEVEL])
def test_a_precondition_counts_only_from_its_level(level: int) -> None:
    commands = [RaiseLevel(level), *[SetLimit("gpu", slots, expected=ABSENT) for slots in (1, 2)]]
    machine = Machine()
    replies = [machine.apply(Batch(1, 1, [Request(one)])).replies[0] for one in commands]
    is_refused = [isinstance(one, Rejected) for one in replies]
    assert is_refused == [False, False, level == PRECONDITIONS_LEVEL]
