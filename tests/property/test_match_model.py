"""Matches of random queues with random workers: whatever the policy, the answers are such as single
claims could have brought, nothing that somebody could take is left, and gangs begin as a whole."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from coord.core.scheduling.commands import SetLimit
from coord.core.scheduling.policies import PlacementPolicy
from coord.core.tasks.commands.queues import SetQueue
from tests.support.effort import examples
from tests.support.scheduling_world import SchedulingWorld, needs

NEEDS = st.sampled_from(
    [
        None,
        needs(resources={"gpu": 1}),
        needs(resources={"gpu": 2}),
        needs(limits={"l": 1}),
        needs(where={"zone": "eu"}),
        needs(key="k", most=4),
        needs(tenant="a"),
    ]
)
TASKS = st.lists(
    st.tuples(st.integers(1, 4), NEEDS, st.integers(0, 1), st.sampled_from(["", "x"])), max_size=8
)
WORKERS = st.lists(
    st.fixed_dictionaries(
        {
            "slots": st.integers(1, 4),
            "labels": st.sampled_from([{}, {"zone": "eu", "weight": "3"}]),
            "resources": st.sampled_from([{}, {"gpu": 2}, {"gpu": 4}]),
            "types": st.sampled_from([(), ("",), ("", "x")]),
        }
    ),
    min_size=1,
    max_size=5,
)


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(15))
@given(st.sampled_from(list(PlacementPolicy)), TASKS, WORKERS, st.integers(0, 6))
def test_a_match_leaves_nothing_that_its_workers_could_take(
    policy: PlacementPolicy, tasks: list[Any], offers: list[dict[str, Any]], slots: int
) -> None:
    world = SchedulingWorld()
    world.apply(SetQueue("q", placement=int(policy)))
    if slots:
        world.apply(SetLimit("l", slots=slots))
    for size, wanted, priority, kind in tasks:
        if not slots and wanted == needs(limits={"l": 1}):
            continue  # there is no such limit
        fields = {"priority": priority, "type": kind}
        if size == 1:
            world.submit(wanted, **fields)
        else:
            world.gang(size, wanted, **fields)
    free = 3
    workers = [world.worker(**offer) for offer in offers]
    copy = world.copy()
    given_out = world.match(*workers, free=free)
    assert copy.match(*workers, free=free) == given_out
    assert copy.machine.digest() == world.machine.digest()
    assert all(len(one) <= free for one in given_out)
    for worker, taken in zip(workers, given_out, strict=True):
        if len(taken) < free:
            assert world.copy().claim(worker, free) == []
    left = {one: free - len(taken) for one, taken in zip(workers, given_out, strict=True)}
    assert not any(world.match(*left, free=list(left.values())))
