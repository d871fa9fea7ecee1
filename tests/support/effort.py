"""How many cases a test runs: a few by default, more in CI, and all of them with `--long`."""

from __future__ import annotations

import pytest
from _pytest.mark.structures import ParameterSet
from hypothesis import settings

LONG_FACTOR = 10


def seeds(quick: int, slow: int, long: int) -> list[ParameterSet]:
    """Return the seeds below `long`. Those from `quick` on are marked as slow, and those from
    `slow` on as long."""
    marks = [()] * quick + [pytest.mark.slow] * (slow - quick) + [pytest.mark.long] * (long - slow)
    return [pytest.param(seed, marks=mark) for seed, mark in enumerate(marks)]


def examples(count: int) -> int:
    """Return the number of examples for a property test. `--long`, which makes Hypothesis search
    for new examples, multiplies it."""
    return count if settings().derandomize else count * LONG_FACTOR
