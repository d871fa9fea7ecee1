"""The schedule of faults, drawn from the seed before the run, so that a seed identifies a schedule.

The state that a schedule meets differs between runs, because real processes take their own time.
The order, kinds, targets and times of the faults are the same.
"""

from __future__ import annotations

import random
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from chaos.nemeses import NEMESES
from chaos.nemeses.members import Members
from chaos.nemeses.replacement import REPLACE
from coord.localcluster.launch import Setting

FIRST_QUIET_S = (1.0, 2.0)
WORKER_FIRST_QUIET_S = (0.2, 0.5)  # counts from the first claim, and the user's load may be short
OUTLAST_A_LEASE = frozenset({"agent-zombie", "agent-partition"})
PAST_DEFAULT_LEASE_S = (17.0, 20.0)


class ScheduleError(ValueError):
    """An error for a name that is not a nemesis. The message lists the valid ones."""


@dataclass(frozen=True, slots=True)
class Part:
    """One nemesis in one of its variants. `seed` is for its own draws."""

    nemesis: str
    variant: str
    seed: int

    @property
    def name(self) -> str:
        return f"{self.nemesis}:{self.variant}" if self.variant else self.nemesis


@dataclass(frozen=True, slots=True)
class Planned:
    """A fault of one or more simultaneous parts. Times are in seconds; `start_s` counts from the
    start of the run."""

    start_s: float
    hold_s: float
    parts: tuple[Part, ...]
    quiet_s: float = 0.0  # after it, even if it has lasted longer than planned

    @property
    def name(self) -> str:
        return "+".join(part.name for part in self.parts)


@dataclass(frozen=True, slots=True)
class Spec:
    """A fault that the user asked for: simultaneous nemeses, each with a variant or ""."""

    parts: tuple[tuple[str, str], ...]


def not_injected(text: str, faults: Sequence[str]) -> list[str]:
    """Return the nemeses that `--nemesis` names, but that are part of none of these faults."""
    parts = [part for fault in faults for part in fault.split("+")]
    seen = {*parts, *(part.partition(":")[0] for part in parts)}
    specs = [] if text.strip() == "all" else parse_specs(text)
    return sorted({Part(*one, seed=0).name for spec in specs for one in spec.parts} - seen)


def steered(specs: Sequence[Spec]) -> bool:
    """Return whether a nemesis needs nodes whose disks and clocks the harness controls."""
    return any(NEMESES[name].steers for spec in specs for name, _ in spec.parts)


def replaces_members(specs: Sequence[Spec]) -> bool:
    """Return whether a nemesis replaces the members by new nodes, which need spare hosts."""
    return any((Members.name, REPLACE) in spec.parts for spec in specs)


def needs_of(specs: Sequence[Spec]) -> set[str]:
    """Return the capabilities that the nemeses need."""
    return {need for spec in specs for name, _ in spec.parts for need in NEMESES[name].needs}


def settings_for(specs: Sequence[Spec]) -> dict[str, Setting]:
    """Return the settings that the nemeses need on every node."""
    return {
        setting: value
        for spec in specs
        for name, _ in spec.parts
        for setting, value in NEMESES[name].settings.items()
    }


def parse_specs(text: str, lacks: Collection[str] = ()) -> list[Spec]:
    """Parse a text such as `kill,partition:halves,pause+delay`. Raises ScheduleError.

    `,` separates alternatives, `+` joins simultaneous nemeses, and `:` precedes a variant. "none"
    means no fault at all. "all" means every nemesis that needs nothing that the run `lacks`.
    """
    if text.strip() in {"", "none"}:
        return []
    if text.strip() == "all":
        return [Spec(((name, ""),)) for name, one in NEMESES.items() if not one.needs & {*lacks}]
    specs = [
        Spec(tuple(_parse_one(one) for one in alternative.split("+")))
        for alternative in text.split(",")
    ]
    for name in (name for spec in specs for name, _ in spec.parts):
        if missing := NEMESES[name].needs & {*lacks}:
            raise ScheduleError(f"{name} cannot run without: {', '.join(sorted(missing))}")
    return specs


def _parse_one(text: str) -> tuple[str, str]:
    name, _, variant = text.strip().partition(":")
    nemesis = NEMESES.get(name)
    if nemesis is None:
        raise ScheduleError(f"no nemesis {name!r}; choose from: {', '.join(NEMESES)}, none, all")
    if variant and variant not in nemesis.variants:
        allowed = ", ".join(v for v in nemesis.variants if v) or "none"
        raise ScheduleError(f"{name} has no variant {variant!r}; it has: {allowed}")
    return name, variant


def plan(
    specs: Sequence[Spec],
    duration_s: float,
    seed: int,
    quiet_s: tuple[float, float],
    every_s: float = 0.0,
    *,
    hold_s: tuple[float, float] | None = None,
    for_workers: bool = False,
) -> list[Planned]:
    """Return consecutive faults that are all over before `duration_s`.

    They have quiet times between them, or begin `every_s` seconds apart. `hold_s` is the minimum
    and maximum length of every fault. With `for_workers`, the faults suit the user's workers: the
    first round has the order of `specs`, and freezes and partitions outlast the default lease.
    """
    rng = random.Random(f"{seed}/schedule")
    planned: list[Planned] = []
    bag = list(reversed(specs)) if for_workers else []
    now = rng.uniform(*(WORKER_FIRST_QUIET_S if for_workers else FIRST_QUIET_S))

    def length_of(part: Part) -> float:
        is_long = for_workers and part.nemesis in OUTLAST_A_LEASE
        usual = PAST_DEFAULT_LEASE_S if is_long else NEMESES[part.nemesis].hold_s
        return rng.uniform(*(hold_s or usual))

    while specs and now < duration_s - 0.5:
        if not bag:
            bag = list(specs)
            rng.shuffle(bag)
        parts = tuple(_draw(name, variant, rng) for name, variant in bag.pop().parts)
        length_s = max(map(length_of, parts))
        rest_s = 0.0 if every_s else rng.uniform(*quiet_s)
        next_s = now + every_s if every_s else now + length_s + rest_s
        length_s = min(length_s, max(0.3, min(next_s, duration_s) - now - 0.3))
        planned.append(Planned(now, length_s, parts, rest_s))
        now = next_s
    return planned


def _draw(name: str, variant: str, rng: random.Random) -> Part:
    nemesis = NEMESES[name]
    drawn = rng.choice(nemesis.often or nemesis.variants)
    return Part(name, variant or drawn, rng.getrandbits(32))
