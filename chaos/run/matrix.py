"""A matrix of runs: every nemesis against every workload, within a time budget.

Each cell of the matrix is one `chaos run` with a process and a directory of its own. Its result is
one line in `matrix.jsonl`. Cells that have a line are not run again, so a matrix that was stopped
continues where it was. A cell that is repeated on request keeps the worst of its verdicts.

The order is drawn from the seed and spread evenly, so that a short budget covers a bit of
everything. Each cell's seed is drawn from the seed and the cell's name, so that it does not depend
on the order. Several runs can go on side by side: they share nothing but the machine.
"""

from __future__ import annotations

import json
import random
import re
import signal
import subprocess
import sys
import time
from collections import Counter, deque
from collections.abc import Callable, Generator, Hashable, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any, Self

from chaos.histories.verdicts import Verdict, worst

LINES = "matrix.jsonl"
CELLS = "cells"
AROUND_S = 10.0  # for start, aftermath and checkers of a cell; an estimate for the budget
PATIENCE_S = 150.0  # beyond its duration; a cell that takes longer is a failure of the harness
LOOK_EVERY_S = 0.1


@dataclass(frozen=True, slots=True)
class Cell:
    """One run. `workloads` and `nemesis` have the form that `chaos run` takes."""

    nodes: int
    network: str
    nemesis: str
    workloads: str
    duration_s: float
    secure: bool = False

    @property
    def name(self) -> str:
        words = ["secure"] if self.secure else []
        words += [self.network, str(self.nodes), self.nemesis, self.workloads]
        return re.sub(r"[^a-z0-9.-]+", "_", "_".join([*words, f"{self.duration_s:g}s"]))

    def seed(self, seed: int) -> int:
        return random.Random(f"{seed}/{self.name}").getrandbits(31)


@dataclass(frozen=True, slots=True)
class CellResult:
    """The result of a cell. `valid` is also "unknown" if the run broke down; `trouble` then says
    how. `attempt` counts the runs of the cell."""

    cell: Cell
    seed: int
    valid: Verdict
    took_s: float
    replay: str = ""
    calls: int = 0
    faults: int = 0
    longest_write_gap_ms: int = 0
    anomalies: tuple[str, ...] = field(default=())
    trouble: str = ""
    attempt: int = 1

    @property
    def folder(self) -> str:
        return _folder(self.cell, self.attempt)


def _folder(cell: Cell, attempt: int) -> str:
    """Return the folder of a run within that of the matrix. A repeat overwrites no evidence."""
    return f"{CELLS}/{cell.name}" + (f".{attempt}" if attempt > 1 else "")


def order(cells: Sequence[Cell], seed: int) -> list[Cell]:
    """Return the cells in the order in which to run them.

    Every nemesis meets every workload once before any pair meets again, and until then the nemeses
    take turns.
    """
    drawn = sorted(cells, key=lambda cell: cell.name)
    random.Random(f"{seed}/order").shuffle(drawn)
    turns = _in_turns(drawn, lambda cell: cell.nemesis)
    return _in_turns(turns, lambda cell: (cell.nemesis, cell.workloads))


def _in_turns(cells: Sequence[Cell], group: Callable[[Cell], Hashable]) -> list[Cell]:
    """Return the first cell of each group, then the second of each, and so on."""
    seen: Counter[Hashable] = Counter()
    turn: dict[Cell, int] = {}
    for cell in cells:
        turn[cell] = seen[group(cell)]
        seen[group(cell)] += 1
    return sorted(cells, key=turn.__getitem__)


def load(out: Path) -> list[CellResult]:
    """Return the results so far. An incomplete last line does not count."""
    path = out / LINES
    if not path.exists():
        return []
    lines = path.read_text(encoding="utf-8").split("\n")[:-1]
    return [_from_json(json.loads(line)) for line in lines if line]


def worst_per_cell(results: Sequence[CellResult]) -> list[CellResult]:
    """Return the result that counts for each cell: the first one with its worst verdict."""
    found: dict[Cell, CellResult] = {}
    for result in results:
        before = found.setdefault(result.cell, result)
        if worst((before.valid, result.valid)) != before.valid:
            found[result.cell] = result
    return list(found.values())


def run_cells(
    cells: Sequence[Cell],
    out: Path,
    seed: int,
    budget_s: float,
    *,
    jobs: int = 1,
    again: bool = False,
) -> Generator[CellResult]:
    """Run the cells that have no result yet, `jobs` at a time, until the budget is used up.

    Each result is stored at once. With `again`, cells that were not valid are run once more with
    the same seed. When the generator is closed, or ended by KeyboardInterrupt, it first waits until
    the runs under way have stopped in an orderly way.
    """
    out.mkdir(parents=True, exist_ok=True)
    before = load(out)
    attempts = Counter(one.cell for one in before)
    done = {one.cell for one in worst_per_cell(before) if one.valid is True or not again}
    left = deque(cell for cell in cells if cell not in done)
    ends_at = time.monotonic() + budget_s
    under_way: list[_Process] = []
    try:
        while True:
            while left and len(under_way) < jobs:
                if time.monotonic() + left[0].duration_s + AROUND_S > ends_at:
                    left.clear()
                else:
                    cell = left.popleft()
                    under_way.append(_Process.start(cell, out, seed, attempts[cell] + 1))
            if not under_way:
                return
            time.sleep(LOOK_EVERY_S)
            for process in [one for one in under_way if one.ended()]:
                under_way.remove(process)
                result = process.result()
                with (out / LINES).open("a", encoding="utf-8") as lines:
                    lines.write(json.dumps(asdict(result)) + "\n")
                yield result
    finally:
        for process in under_way:
            process.interrupt()
        for process in under_way:
            process.popen.wait()


@dataclass(slots=True)
class _Process:
    """The process that runs a cell."""

    cell: Cell
    seed: int
    attempt: int
    directory: Path
    popen: subprocess.Popen[bytes]
    started: float

    @classmethod
    def start(cls, cell: Cell, out: Path, matrix_seed: int, attempt: int) -> Self:
        directory, seed = out / _folder(cell, attempt), cell.seed(matrix_seed)
        directory.mkdir(parents=True, exist_ok=True)
        command = [
            *(sys.executable, "-m", "chaos", "run", "--out", str(directory)),
            *("--nodes", str(cell.nodes), "--network", cell.network, "--nemesis", cell.nemesis),
            *("--workload", cell.workloads, "--duration", f"{cell.duration_s:g}"),
            *("--seed", str(seed), "--quiet", "0.5:2"),
            *(["--secure"] if cell.secure else []),
        ]
        (directory / "results.json").unlink(missing_ok=True)
        with (directory / "run.log").open("wb") as log:
            # A session of its own, so that an interrupt reaches the process only from here, and
            # only once.
            popen = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)
        return cls(cell, seed, attempt, directory, popen, time.monotonic())

    @property
    def took_s(self) -> float:
        return time.monotonic() - self.started

    def ended(self) -> bool:
        """Return whether the process has ended. Kill it if it takes too long."""
        if self.popen.poll() is None and self.took_s > self.cell.duration_s + PATIENCE_S:
            self.popen.kill()
            self.popen.wait()
        return self.popen.returncode is not None

    def interrupt(self) -> None:
        """Ask the run to heal its cluster and stop."""
        self.popen.send_signal(signal.SIGINT)

    def result(self) -> CellResult:
        took_s, code = round(self.took_s, 1), self.popen.returncode
        found = read_result(self.cell, self.seed, self.directory, took_s, code)
        return replace(found, attempt=self.attempt)


def read_result(cell: Cell, seed: int, directory: Path, took_s: float, code: int) -> CellResult:
    """Read the result that a run left in its directory."""
    try:
        found: dict[str, Any] = json.loads((directory / "results.json").read_text("utf-8"))
    except OSError, ValueError:
        trouble = f"no results, exit code {code}; see {CELLS}/{directory.name}/run.log"
        return CellResult(cell, seed, "unknown", took_s, trouble=trouble)
    judged = {**found["workloads"], **found["promises"]}
    return CellResult(
        cell=cell,
        seed=seed,
        valid=found["valid"],
        took_s=took_s,
        replay=found["replay"],
        calls=sum(one["ops"] for one in found["workloads"].values()),
        faults=len(found["faults"]),
        longest_write_gap_ms=found["longest_write_gap_ms"],
        anomalies=tuple(f"{n}: {line}" for n, one in judged.items() for line in one["anomalies"]),
    )


def _from_json(raw: dict[str, Any]) -> CellResult:
    cell = Cell(**raw.pop("cell"))
    return CellResult(cell, anomalies=tuple(raw.pop("anomalies")), **raw)
