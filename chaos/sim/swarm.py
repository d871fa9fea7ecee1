"""The profile `swarm`, in which each seed draws its own faults, workloads and settings.

A run with every feature spreads itself too thin, and some features hide the bugs of others: a
restart clears a stuck flag, for example. So each seed enables only a random subset.

Faults come in episodes. An episode hits one node with several faults within milliseconds, and then
gives the cluster time to move on without it. Some faults wait for a `Moment` instead of a time.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from random import Random
from typing import Final, TypeVar

from chaos.sim.plan import (
    DISKS,
    KILLS,
    LEADER,
    LINKS,
    LOWEST_SHARE,
    MAX_LEVEL,
    MAX_PENDING,
    MEMBERS,
    OWN_CLIENTS,
    PIPELINES,
    POWER,
    RELATIVE,
    STORES,
    SWARM,
    TIMES,
    VALUES,
    Fault,
    FaultWriter,
    Moment,
    Profile,
    SimPlan,
    make_plan,
)
from coord.core.base.levels import LOWEST_LEVEL

_T = TypeVar("_T")

FAULT_GROUPS: Final = (KILLS, LINKS, DISKS, TIMES, POWER, STORES, RELATIVE)
# Each feature is named after the profile that has it, and has this share of the seeds.
FEATURES: Final = {
    **dict.fromkeys(OWN_CLIENTS, 0.14),
    "bad-stores": 0.3,
    "children": 0.15,
    "leader-lease": 0.2,
    "members": 0.5,
    "order": 0.15,
    "resume": 0.15,
    "schedules": 0.1,
    "sealing": 0.15,
    "segments": 0.8,
    "sizes": 0.02,
    "values": 0.3,
    "watches": 0.3,
    "workflows": 0.25,
}
# An episode usually opens with a fault that leaves its victim running, but behind the others.
_OPENINGS: Final = (
    "isolate",
    "isolate",
    "isolate",
    "blackhole",
    "blackhole",
    "lag",
    "lag",
    "disk_full",
)
# The share of the episodes that wait for each moment: the rarer the moment, the more.
_MOMENT_SHARES: Final = {
    Moment.VOTE: 0.15,
    Moment.ELECTION: 0.15,
    Moment.SNAPSHOT: 0.15,
    Moment.TRANSFER: 0.4,
    Moment.INSTALL: 0.8,
    Moment.RECONFIGURATION: 0.15,
}
_INTERRUPTIONS: Final = ("kill", "power_cut", "power_at_write", "isolate", "isolate")
_CLIENTS_PER_WORKLOAD: Final = 2
_RAISED_SHARE: Final = 0.1  # of the seeds, in which an operator raises the level during the faults


def swarm_plan(seed: int, *, nodes: int = 3, level: int | None = None) -> SimPlan:
    """Return the plan of a seed. Without a feature level, the seed chooses one."""
    rng = Random(f"swarm/{seed}/{nodes}")
    drawn = LOWEST_LEVEL if rng.random() < LOWEST_SHARE else MAX_LEVEL
    level = drawn if level is None else level
    features = [name for name, share in FEATURES.items() if rng.random() < share]
    if "controls" in features and "run-locks" in features:
        features.remove("run-locks")  # `controls` extends it, on the same queue
    profile = _draw_profile(rng, tuple(features))
    plan = make_plan(seed, nodes=nodes, profile=profile, level=level)
    if rng.random() < 0.7:  # tight limits keep an isolated leader's log from diverging far
        plan = replace(plan, pipeline=max(PIPELINES), max_pending=max(MAX_PENDING))
    raising = Random(f"raise/{seed}/{nodes}")
    if level > LOWEST_LEVEL and raising.random() < _RAISED_SHARE:
        plan = replace(plan, raise_at_s=raising.uniform(0, plan.storm_s))
    return replace(plan, faults=_draw_faults(FaultWriter(rng, profile, plan)))


def _draw_profile(rng: Random, features: tuple[str, ...]) -> Profile:
    is_large, has_values = "sizes" in features, "values" in features or "sealing" in features
    groups: list[tuple[str, ...]] = [*_subset(rng, FAULT_GROUPS, 0.4)]
    groups += [VALUES] if has_values else []
    kinds = [kind for group in groups for kind in _subset(rng, group, 0.6)]
    kinds += ["half_open"] * 4 if "half-open" in features else []
    has_workflows = not {"workflows", "resume"}.isdisjoint(features)
    return Profile(
        SWARM,
        (*kinds, "reset"),
        batch_bytes=(300_000,) if is_large else (4_000, 20_000) if has_values else (600, 4_000),
        snapshot_entries=(10, 20, 20, 40, 120, 1_000_000),
        keep_entries=(1, 1, 3, 20),
        late=rng.choice((0.0, 0.3, 0.9)),
        twice=rng.choice((0.0, 0.01)),
        distance=rng.choice((1.0, 1.0, 1.0, 5.0)),
        max_items=rng.choice((1, 4)),
        clients=_CLIENTS_PER_WORKLOAD * (1 + sum(name in OWN_CLIENTS for name in features)),
        think_s=rng.choice((0.08, 0.25, 0.5)),
        calm_s=9.0 if "watches" in features else 7.0 if "schedules" in features else 6.0,
        spares=2 if "members" in features else 0,
        large=is_large,
        values=has_values,
        workflows=0.6 if has_workflows else 0.0,
        chunk_bytes=64 * 1024 if is_large else 8_000 if has_values else rng.choice((2_000, 8_000)),
        lease_s=0.3 if "leader-lease" in features else 0.0,
        seal_after_ms=20 if "sealing" in features else 0,
        features=features,
    )


def _draw_faults(writer: FaultWriter) -> tuple[Fault, ...]:
    rng, plan = writer.rng, writer.plan
    openings = _subset(rng, _OPENINGS, 0.6)
    # What a leader may be asked to do while it is in trouble.
    requests = _subset(rng, [("flood",), ("transfer",)], 0.7) + [MEMBERS] * plan.has("members")
    moments = _subset(rng, _MOMENT_SHARES, 0.55)
    faults: list[Fault] = []
    while writer.now_s < plan.storm_s:
        victim = LEADER if rng.random() < 0.7 else rng.choice(plan.all_ids)
        kinds = [rng.choice(openings)] if openings and rng.random() < 0.8 else []
        kinds += [rng.choice(group) for group in _subset(rng, requests, 0.6)]
        kinds += rng.choices(writer.profile.kinds, k=rng.randrange(3))
        if rng.random() < 0.3:
            rng.shuffle(kinds)
        for kind in kinds:
            writer.now_s += rng.uniform(0, rng.choice((0.002, 0.002, 0.02, 0.2)))
            fault = writer.draw(kind)
            has_victim = len(fault.nodes) == 1 and kind not in (*MEMBERS, "split")
            faults.append(replace(fault, nodes=(victim,)) if has_victim else fault)
        faults += [
            replace(writer.draw(rng.choice(_INTERRUPTIONS)), nodes=(), moment=moment)
            for moment in moments
            if rng.random() < _MOMENT_SHARES[moment]
        ]
        writer.now_s += rng.uniform(0.1, rng.choice((0.5, 1.6)))
        if rng.random() < 0.85:
            faults.append(writer.draw("heal"))
        writer.now_s += rng.uniform(0.05, 0.6)
        if plan.has("members") and rng.random() < 0.6:  # one that has a chance to commit
            faults.append(writer.draw(rng.choice(("add_node", "promote", "remove_node"))))
            writer.now_s += rng.uniform(0, 0.05)
    if rng.random() < 0.25:
        faults += [
            Fault(rng.uniform(0, plan.storm_s / 2), "power_in_start", (one,), rng.randrange(12))
            for one in plan.all_ids
        ]
        faults.sort(key=lambda fault: fault.at_s)
    return tuple(fault for fault in faults if fault.at_s < plan.storm_s)


def _subset(rng: Random, items: Iterable[_T], share: float) -> list[_T]:
    return [item for item in items if rng.random() < share]
