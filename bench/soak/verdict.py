"""Decides whether a soak has passed."""

from __future__ import annotations

import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

MAX_GROWTH = 0.02
_MIN_SHARE_OF_ROUNDS = 0.5
_WINDOWS = 6  # in a run; in an hour, each spans several teeth of the sawtooth that snapshots cause


@dataclass(frozen=True)
class Sample:
    """One measurement. `done` and `failed` count each activity's rounds since the start."""

    at_s: float
    memory_bytes: dict[str, int]
    done: dict[str, int]
    failed: dict[str, int]
    leader: str
    state_bytes: int


@dataclass(frozen=True)
class Growth:
    """The memory of a process at the end of each half of the run."""

    middle_bytes: float
    end_bytes: float

    @property
    def share(self) -> float:
        return self.end_bytes / self.middle_bytes - 1


def growth(samples: Sequence[Sample]) -> dict[str, Growth]:
    """Compare the last window with the window that ends halfway. Processes that are missing from
    either are left out."""
    end_s = samples[-1].at_s
    windows = [_window(samples, until_s, end_s / _WINDOWS) for until_s in (end_s / 2, end_s)]
    return {
        name: Growth(*(_trimmed_mean([one.memory_bytes[name] for one in w]) for w in windows))
        for name in samples[-1].memory_bytes
        if all(name in one.memory_bytes for window in windows for one in window)
    }


def problems(
    samples: Sequence[Sample],
    periods_s: Mapping[str, float],
    held: Sequence[str],
    wrong: Sequence[str],
) -> list[str]:
    """Return every reason why the soak has failed."""
    last = samples[-1]
    middle = _window(samples, last.at_s / 2, 0)[-1]
    grown = growth(samples)
    found = [
        f"the memory of {name} grew by {one.share:.1%} in the second half"
        for name, one in grown.items()
        if one.share > MAX_GROWTH
    ]
    missing = (middle.memory_bytes.keys() | last.memory_bytes.keys()) - grown.keys()
    found += [f"{name} did not run for the whole second half" for name in sorted(missing)]
    for name, period_s in periods_s.items():
        done = last.done.get(name, 0) - middle.done.get(name, 0)
        planned = int((last.at_s - middle.at_s) / period_s)
        if done < planned * _MIN_SHARE_OF_ROUNDS:
            found.append(f"{name} finished {done} of {planned} rounds in the second half")
    found += [f"{name} is still held" for name in held]
    return [*found, *wrong]


def _trimmed_mean(sizes: Sequence[int]) -> float:
    """Average without the highest and the lowest tenth. That ignores short peaks, and does not jump
    between the levels of a sawtooth as a median would."""
    tenth = len(sizes) // 10
    return statistics.fmean(sorted(sizes)[tenth : len(sizes) - tenth])


def _window(samples: Sequence[Sample], until_s: float, length_s: float) -> Sequence[Sample]:
    """Return the samples of a period, or else the last one before it, or else the first."""
    before = [one for one in samples if one.at_s <= until_s] or samples[:1]
    return [one for one in before if one.at_s > until_s - length_s] or before[-1:]
