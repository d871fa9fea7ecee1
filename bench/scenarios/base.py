"""The definition of a scenario."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from bench.harness.bench import Bench, Metrics
from bench.systems.base import System

Measure = Callable[[Bench, System], Mapping[str, Metrics]]


@dataclass(frozen=True, slots=True)
class Point:
    """One measurement, repeated for each round and system.

    - `measure`: returns the figures by the label of their row.
    - `needs`: the operations that a system must support to take part.
    - `own`: the measurement starts its own system, so none needs to be running.
    - `only`: if set, only these systems take part.
    - `once`: the measurement is long, and only runs in the first round.
    """

    scenario: str
    measure: Measure
    needs: frozenset[str]
    own: bool = False
    only: frozenset[str] = frozenset()
    once: bool = False

    def suits(self, system: System) -> bool:
        return self.needs <= system.operations and (not self.only or system.name in self.only)


@dataclass(frozen=True, slots=True)
class Scenario:
    """A set of measurements. `headline` is the figure to compare, `unit` is its unit, and `columns`
    are the other figures in the table. If `compared` is set, only the row with that label has a
    ratio, because the headline of the others is the load that they were given."""

    name: str
    title: str
    headline: str
    unit: str
    columns: tuple[str, ...]
    points: tuple[Point, ...]
    higher_is_better: bool = True
    compared: str = ""
