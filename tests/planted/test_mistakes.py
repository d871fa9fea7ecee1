"""`explore` finds the mistake in each module of agents/, and reports nothing on its correction.

A module has two agents, `mistaken` and `corrected`, and a `scenario(cluster, agent)`. If it also
has `released`, the scenario starts that agent, and the other two are deployed over it."""

import importlib
from functools import partial
from pathlib import Path

import pytest

from coord.testing import LocalCluster, explore
from coord.testing.exploring.faults import Kind

NAMES = sorted(path.stem for path in Path(__file__).with_name("agents").glob("*.py"))
# A search with every kind of fault takes seconds to reach these mistakes, so its short form uses
# only the kinds that reveal them.
REVEALED_BY = {
    "check_then_act": {"delay"},
    "completion_order": {"slow"},
    "date_in_a_prompt": {"date"},
    "date_in_an_idempotency_key": {"crash", "date"},
    "fallback_after_timeout": {"slow"},
    "lock_without_token": {"freeze"},
    "lost_update": {"delay"},
    "redelivered_message": {"slow"},
    "signal_without_id": {"crash"},
    "undone_then_retried": {"fail"},
    "write_without_fence": {"freeze"},
}

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("name", NAMES)]


def load(name: str):
    return importlib.import_module(f"tests.planted.agents.{name}")


async def search(name: str, version: str, **options) -> int:
    module = load(name)
    agent = getattr(module, version)
    if hasattr(module, "released"):
        agent, options["deploy"] = module.released, agent
    return await explore(partial(module.scenario, agent=agent), **options)


@pytest.mark.parametrize(
    ("seconds", "kinds"),
    [(200, REVEALED_BY), pytest.param(60, {}, marks=pytest.mark.long)],
    ids=["short", "long"],
)
async def test_the_mistake_is_found(name, seconds, kinds):
    """The search ends at the failure, so only the shorter budget depends on the machine's speed."""
    module = load(name)
    async with LocalCluster() as cluster:
        await module.scenario(cluster, module.mistaken)  # an ordinary test misses it
    without = sorted(set(Kind) - set(kinds.get(name, Kind)))
    with pytest.raises(AssertionError, match="Repeat it with"):
        await search(name, "mistaken", seconds=seconds, without=without)


@pytest.mark.parametrize("seconds", [0.3, pytest.param(60, marks=pytest.mark.long)])
async def test_the_correction_passes(name, seconds):
    assert await search(name, "corrected", seconds=seconds)
