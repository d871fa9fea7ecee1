"""The progress of the sweep in `coord.core.workflows.lifecycle.purged_budgets`."""

from __future__ import annotations

from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.context import Context
from coord.core.base.table import GivenRow, Row, Table
from coord.core.scheduling.limits.limits import KeyName

BUDGET_SWEEP_TIMER: Final = 670  # ident: `_KEY`

_KEY: Final = 0
_CANDIDATE_BYTES: Final = 200

Candidate = tuple[str, str, str, str]
"""(namespace, ID of a purged run, limit, label): a key of a budget, sorted by its run."""


class Sweep(NamedTuple):
    """A sweep takes its next step at `due_ms`. `key` and `serial` are the last key of a limit and
    the last task or workflow that it has examined; `serial` is None until it has seen all keys.
    `next_ms` is when another sweep is needed, or 0."""

    due_ms: int
    key: KeyName | None = None
    serial: int | None = None
    next_ms: int = 0


class BudgetSweepTables:
    """`sweeps` has at most one row. `candidates` is empty between sweeps."""

    __slots__ = ("candidates", "sweeps")

    def __init__(self) -> None:
        self.sweeps: Table[int, Sweep] = Table(
            "budget_sweeps", _encode_sweep, _decode_sweep, place=670
        )
        self.candidates: Table[Candidate, bool] = Table(
            "budget_candidates", _encode_candidate, _decode_candidate, place=671
        )

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.sweeps, self.candidates]

    @property
    def size(self) -> int:
        """The bytes of the candidates."""
        return self.candidates.size * _CANDIDATE_BYTES

    def get(self) -> Sweep | None:
        """Return the sweep that is running or planned."""
        return self.sweeps.get(_KEY)

    def put(self, ctx: Context, sweep: Sweep | None) -> None:
        """Replace the sweep and its timer."""
        if self.sweeps.size:
            self.sweeps.remove(_KEY)
            ctx.timers.disarm(BUDGET_SWEEP_TIMER, _KEY)
        if sweep is not None:
            self.sweeps.insert(_KEY, sweep)
            ctx.timers.arm(BUDGET_SWEEP_TIMER, _KEY, sweep.due_ms)


def _encode_sweep(_: int, sweep: Sweep) -> Row:
    key = None if sweep.key is None else (*sweep.key[0], *sweep.key[1:])
    return (sweep.due_ms, key, sweep.serial, sweep.next_ms)


def _decode_sweep(row: GivenRow) -> tuple[int, Sweep]:
    due_ms, key, serial, next_ms = row
    name = None if key is None else ((key[0], key[1]), key[2], key[3])
    return _KEY, Sweep(due_ms, name, serial, next_ms)


def _encode_candidate(candidate: Candidate, _: bool) -> Row:
    return candidate


def _decode_candidate(row: GivenRow) -> tuple[Candidate, bool]:
    return (row[0], row[1], row[2], row[3]), True
