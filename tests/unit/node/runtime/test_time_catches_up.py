"""An idle leader records the time of day once a majority has confirmed it."""

import asyncio
from unittest.mock import Mock

import pytest

from coord.core.machine import Machine
from coord.node.runtime.timekeeper import Timekeeper
from tests.support.virtual_time import cluster_clock, on_virtual_time


@on_virtual_time
@pytest.mark.parametrize(("lag_ms", "entries"), [(3_600_000, 1), (0, 0)])
async def test_one_entry_makes_up_for_a_lag(lag_ms, entries):
    clock, state, propose = cluster_clock(), Machine().state, Mock()
    clock.logged_wall_ms = clock.machine_ms() - lag_ms
    clock.peers = Mock(is_confirmed=lambda _: False, reached_ms=lambda _, logged_ms: logged_ms)
    clock.start()
    Timekeeper(clock, lambda: state, propose, asyncio.get_running_loop()).lead()
    await asyncio.sleep(100.5)
    assert propose.call_count == 0

    clock.peers = Mock(is_confirmed=lambda _: True, reached_ms=lambda own_ms, _: own_ms)
    await asyncio.sleep(1)
    assert propose.call_count == entries
    await asyncio.sleep(100)
    assert propose.call_count == entries
