"""The search for new bugs: which plan each seed gets, and where the seeds come from."""

from __future__ import annotations

import secrets
import time
from collections.abc import Iterable, Iterator
from random import Random
from typing import Final

from chaos.sim.plan import HARDENED, PROFILES, RAFT, SINGLE_FAULT, SWARM, SimPlan, make_plan
from chaos.sim.raft.plan import raft_plan
from chaos.sim.swarm import swarm_plan

_NODES: Final = (3, 3, 3, 3, 3, 3, 4, 5)
_RAFT_NODES: Final = (1, 1, 2, 3, 3, 3, 4, 4, 4, 5)
_RAFT_SHARE: Final = 0.75  # of the seeds; they are so short that they get about half of the time
_SWARM_SHARE: Final = 0.8  # of the other seeds
# The checks of `quiet` and of single faults hold in no other profile, so those count five times.
# The `only-` profiles aim at defects of the stock engine.
_NAMED: Final = (
    *(name for name in PROFILES if not name.startswith("only-")),
    *("quiet", *SINGLE_FAULT) * 4,
)


def fresh_seeds() -> range:
    """Return consecutive seeds from a random start."""
    return range(secrets.randbelow(10**12), 10**13)


def for_minutes(minutes: float, seeds: Iterable[int]) -> Iterator[int]:
    """Yield seeds until the time has passed, and at least one."""
    deadline = time.monotonic() + minutes * 60
    for seed in seeds:
        yield seed
        if time.monotonic() >= deadline:
            return


def search_plan(
    seed: int,
    *,
    nodes: int | None = None,
    engine: str = HARDENED,
    profile: str | None = None,
    level: int | None = None,
) -> SimPlan:
    """Return the plan of a seed in a search. The seed chooses whatever is not given."""
    rng = Random(f"layer/{seed}")
    size, is_drawn = rng.choice(_RAFT_NODES), rng.random() < _RAFT_SHARE
    if profile == RAFT or (profile is None and engine == HARDENED and is_drawn):
        return raft_plan(seed, nodes=nodes or size, level=level)
    return workload_plan(seed, nodes=nodes, engine=engine, profile=profile, level=level)


def workload_plan(
    seed: int,
    *,
    nodes: int | None = None,
    engine: str = HARDENED,
    profile: str | None = None,
    level: int | None = None,
) -> SimPlan:
    """Return the plan that a seed gets unless its profile is `raft`."""
    rng = Random(f"search/{seed}")
    size, named = rng.choice(_NODES), rng.choice(_NAMED)
    if profile is None and engine == HARDENED:
        profile = SWARM if rng.random() < _SWARM_SHARE else named
    if profile == SWARM:
        return swarm_plan(seed, nodes=nodes or size, level=level)
    return make_plan(seed, nodes=nodes or size, engine=engine, profile=profile, level=level)
