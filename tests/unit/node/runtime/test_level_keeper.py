"""A leader raises a feature level at which it cannot serve."""

import asyncio
from types import SimpleNamespace

import pytest

from coord.core.base.levels import HIGHEST_LEVEL, LOWEST_LEVEL
from coord.node.runtime.level_keeper import LevelKeeper
from tests.support.virtual_time import on_virtual_time

NEW, OLD = HIGHEST_LEVEL, LOWEST_LEVEL


class Leader:
    """`builds` has the highest level of each member, or None for one that is down."""

    def __init__(self, builds, *, revision=0, level=0, failures=0):
        self.proposed, self._failures = [], failures
        levels = {f"n{at}": top for at, top in enumerate(builds)}
        self.log = SimpleNamespace(member_levels=levels, has_unapplied_data=False)
        self.state = SimpleNamespace(revision=revision, level=level)
        leadership = SimpleNamespace(members=levels, is_leader=True)
        self.keeper = LevelKeeper(self.log, self, self, leadership, asyncio.get_running_loop())

    def submit(self, kind, raw, command):
        self.proposed.append(command.level)
        outcome = asyncio.get_running_loop().create_future()
        if len(self.proposed) <= self._failures:
            outcome.set_exception(ConnectionError("no quorum"))
        return outcome

    async def lead(self):
        self.keeper.lead()
        await asyncio.sleep(5)
        return self.proposed


@pytest.mark.parametrize(
    ("builds", "level"),
    [((NEW, NEW, NEW), NEW), ((NEW, NEW, None), NEW), ((NEW, NEW, OLD), OLD), ((NEW, NEW, 7), OLD)],
)
@on_virtual_time
async def test_a_new_cluster_starts_at_the_level_that_the_connected_members_support(builds, level):
    assert await Leader(builds).lead() == [level]


@pytest.mark.parametrize("third", [NEW, None])
@pytest.mark.parametrize("level", [0, 8, OLD - 1])
@on_virtual_time
async def test_a_majority_raises_stored_data_to_the_lowest_level(third, level):
    assert await Leader((NEW, NEW, third), revision=5, level=level).lead() == [OLD]


@pytest.mark.parametrize("older", [0, 7, OLD])
@on_virtual_time
async def test_the_level_stays_while_an_older_node_runs_even_if_it_connects_late(older):
    leader = Leader((NEW, NEW, None), revision=5)
    asyncio.get_running_loop().call_later(2, leader.log.member_levels.update, {"n2": older})
    assert await leader.lead() == []
    leader.log.member_levels["n2"] = None
    await asyncio.sleep(1)
    assert leader.proposed == [OLD]


@pytest.mark.parametrize(
    ("revision", "level", "proposed"), [(0, 0, [NEW]), (5, 0, [OLD]), (0, OLD, []), (5, OLD, [])]
)
@on_virtual_time
async def test_a_restarted_leader_applies_its_log_first(revision, level, proposed):
    leader = Leader((NEW,))
    leader.log.has_unapplied_data = True
    assert await leader.lead() == []
    leader.state.revision, leader.state.level, leader.log.has_unapplied_data = (
        revision,
        level,
        False,
    )
    await asyncio.sleep(1)
    assert leader.proposed == proposed


@on_virtual_time
async def test_a_failed_proposal_is_repeated():
    assert await Leader((NEW,), failures=2).lead() == [NEW] * 3
