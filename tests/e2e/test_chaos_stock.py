"""Stock PySyncObj in real processes: with its leader cut off it answers stale reads, which the
checker sees; without a fault it sees nothing."""

from __future__ import annotations

from typing import Any

import pytest

from chaos.checkers.result import CheckResult
from chaos.stock.trial import try_stock
from tests.support.chaos_clusters import node_processes

pytestmark = pytest.mark.integration


async def trial(*, valid: bool, **options: Any) -> CheckResult:
    """The first of three trials with this verdict, or the last. The library elects whenever this
    machine stalls, which is a fault too; and no client may happen to read from the old leader."""
    for seed in (1, 2, 3):
        if (result := await try_stock(seed, **options)).valid is valid:
            break
    return result


@pytest.mark.slow
async def test_stale_reads_of_a_leader_that_was_cut_off_are_seen() -> None:
    hurt = await trial(valid=False)
    assert hurt.valid is False
    assert "no order agrees with real time" in hurt.anomalies[0]
    well = await trial(valid=True, cut=False, hold_s=2.0)
    assert (well.valid, well.facts["keys"] > 0) == (True, True), well.anomalies
    assert not node_processes("chaos-stock-")
