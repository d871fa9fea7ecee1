"""Workloads and checkers together: every broken store is caught, the right one is not."""

from __future__ import annotations

import pytest

from chaos.run.selftest import try_store
from chaos.stores.broken import BROKEN
from chaos.stores.memory import MemoryStore
from chaos.workloads import GENERAL_WORKLOADS
from tests.support.virtual_time import on_virtual_time

SECONDS = 2.5  # more than a lease and a zombie's delay
CASES = [
    *(("right", MemoryStore, workload) for workload in GENERAL_WORKLOADS),
    *(
        (name, make, workload)
        for name, (make, workloads) in BROKEN.items()
        for workload in workloads
    ),
]


@pytest.mark.slow
@on_virtual_time
@pytest.mark.parametrize(("name", "make", "workload"), CASES, ids=[f"{n}-{w}" for n, _, w in CASES])
async def test_what_is_broken_is_caught(name, make, workload) -> None:
    result = await try_store(make(), workload, SECONDS, rate=60)
    assert result.valid is (name == "right"), result.anomalies


def test_every_checker_of_a_workload_has_a_store_it_catches() -> None:
    caught = {workload for _, workloads in BROKEN.values() for workload in workloads}
    assert caught == set(GENERAL_WORKLOADS)
