"""The budgets of function calls for the basic operations, and their comparison with a measurement.

`budgets.toml` has the total of each work and role, and the reason for its last change.
`functions.tsv` splits those totals by function. It only serves to explain a failed check.
"""

from __future__ import annotations

import csv
import json
import re
import sys
import tomllib
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import Final, Literal

from bench.counts.measure import WORKS, Counted
from bench.counts.shapes import ROLE
from bench.harness.workspace import ROOT

FOLDER: Final = Path(__file__).parent
BUDGETED: Final = ("write", "lock", "task", "batch", "step")
# docs/contributing/cpu-profile.md has the measured spread from which these two follow.
NOISE_PERCENT: Final = 1.0  # a larger difference from a budget comes from a change of the code
TOLERANCE_PERCENT: Final = 2.0  # the check fails above this
PYTHON: Final = f"{sys.version_info.major}.{sys.version_info.minor}"
# The libraries that run during the counted work, and whose version the project's ranges leave open.
_LIBRARIES: Final = ("grpcio", "msgpack", "protobuf", "pydantic", "uvloop")
_LISTED_FUNCTIONS: Final = 10
_UPDATE: Final = 'python -m bench.counts --update "REASON"'
_HEADER: Final = f"""\
# Function calls for one unit of work. See docs/contributing/cpu-profile.md.
# To change a budget, do not edit it. Run: {_UPDATE}
"""

Key = tuple[str, str]  # a work and a role
Functions = Mapping[str, float]  # calls for one unit of work, by function
Verdict = Literal["over", "near", "ok", "under"]


@dataclass(frozen=True, slots=True)
class Budget:
    """The calls of one role for one unit of a work, when the budget was last set for `reason`."""

    calls: float
    reason: str
    functions: Functions


@dataclass(frozen=True, slots=True)
class Growth:
    """The calls of one function, in the budget and in the measurement."""

    function: str
    budget: float
    calls: float


@dataclass(frozen=True, slots=True)
class Finding:
    """A measurement compared with its budget. `grown` starts with the largest increase."""

    work: str
    role: str
    budget: float
    calls: float
    change_percent: float
    verdict: Verdict
    grown: Sequence[Growth]


@dataclass(frozen=True, slots=True)
class Budgets:
    """All budgets. They apply only to one minor version of Python."""

    python: str
    entries: Mapping[Key, Budget]

    def compare(self, measured: Mapping[Key, Functions]) -> list[Finding]:
        return [_compare(key, self.entries[key], functions) for key, functions in measured.items()]

    def updated(self, measured: Mapping[Key, Functions], reason: str) -> Budgets:
        """Return these budgets, with the measured counts where they differ by more than noise."""
        entries = dict(self.entries)
        for key, functions in measured.items():
            if key not in entries or _compare(key, entries[key], functions).verdict != "ok":
                entries[key] = Budget(round(sum(functions.values()), 1), reason, functions)
        return Budgets(self.python, entries)

    def mismatch(self) -> str | None:
        """Return why this environment's counts cannot be compared with the budgets, if so."""
        differences = [] if self.python == PYTHON else [f"Python {PYTHON} instead of {self.python}"]
        constraints = (ROOT / "constraints.txt").read_text(encoding="utf-8")
        pinned = dict(re.findall(r"^([\w-]+)==(\S+)", constraints, re.MULTILINE))
        differences += [
            f"{name} {metadata.version(name)} instead of {pinned[name]}"
            for name in _LIBRARIES
            if metadata.version(name) != pinned[name]
        ]
        if not differences:
            return None
        return (
            f"The call budgets do not apply here: this environment has {', '.join(differences)}. "
            f"Use Python {self.python} with the versions in constraints.txt, as CI does."
        )


def measure(running: Counted, works: Sequence[str] = BUDGETED) -> dict[Key, Functions]:
    """Count the works. A function's count includes its calls of built-in functions."""
    measured: dict[Key, Functions] = {}
    for work in works:
        counts = running.count(WORKS[work])
        for role in WORKS[work].roles:
            measured[work, role] = functions = defaultdict[str, float](float)
            for name, calls in counts[role].functions.items():
                functions[name.removesuffix(">C")] += calls
    return measured


def _compare(key: Key, budget: Budget, functions: Functions) -> Finding:
    calls = sum(functions.values())
    change = (calls / budget.calls - 1) * 100
    verdict: Verdict = "ok"
    if change > NOISE_PERCENT:
        verdict = "over" if change > TOLERANCE_PERCENT else "near"
    elif change < -NOISE_PERCENT:
        verdict = "under"
    changes = [
        Growth(name, round(budget.functions.get(name, 0), 2), round(now, 2))
        for name, now in functions.items()
    ]
    grown = [one for one in changes if one.calls > one.budget and change > NOISE_PERCENT]
    grown.sort(key=lambda one: one.budget - one.calls)
    return Finding(
        *key, budget.calls, round(calls, 1), round(change, 2), verdict, grown[:_LISTED_FUNCTIONS]
    )


def describe(findings: Sequence[Finding]) -> str:
    """Return a line for each budget, the functions that grew, and what to do about them."""
    remarks = {"over": "OVER BUDGET", "near": "near the limit", "ok": "", "under": "under budget"}
    lines = []
    for one in findings:
        lines.append(
            f"{f'{one.work}, {one.role}:':17}{one.calls:9,.1f} calls, budget {one.budget:8,.1f} "
            f"{one.change_percent:+z6.1f}%  {remarks[one.verdict]}".rstrip()
        )
        lines += [
            f"  {grown.calls - grown.budget:+10.2f}  {grown.function} "
            f"({grown.budget:g} -> {grown.calls:g})"
            for grown in one.grown
        ]
    verdicts = [one.verdict for one in findings]
    lines.append("")
    if over := verdicts.count("over"):
        lines.append(
            f"{over} of {len(findings)} budgets exceeded by more than {TOLERANCE_PERCENT:g}%. "
            "Remove the added calls. If they are worth their cost, run\n"
            f"  {_UPDATE}\nand commit bench/counts/ with the reason in the commit message."
        )
    else:
        lines.append(f"All {len(findings)} budgets are met, within {TOLERANCE_PERCENT:g}%.")
    if "under" in verdicts:
        lines.append(f"Lower the budgets that have slack, or it hides later growth: {_UPDATE}")
    return "\n".join(lines)


def load(folder: Path) -> Budgets:
    totals = tomllib.loads((folder / "budgets.toml").read_text(encoding="utf-8"))
    with (folder / "functions.tsv").open(encoding="utf-8", newline="") as file:
        rows = list(csv.DictReader(file, delimiter="\t"))
    python = totals.pop("python")
    entries = {}
    for work, roles in totals.items():
        for role, entry in roles.items():
            column = f"{work}.{role}"
            functions = {row["function"]: float(row[column]) for row in rows if row.get(column)}
            entries[work, role] = Budget(entry["calls"], entry["reason"], functions)
    return Budgets(python, entries)


def save(budgets: Budgets, folder: Path) -> None:
    lines = [f'{_HEADER}python = "{budgets.python}"']
    for work in dict.fromkeys(work for work, _ in budgets.entries):
        label = WORKS[work].label if work in WORKS else "one round of a long run"
        lines.append(f"\n[{work}]  # {label}")
        for role in WORKS[work].roles if work in WORKS else (ROLE,):
            budget = budgets.entries[work, role]
            reason = json.dumps(budget.reason, ensure_ascii=False)  # also a string in TOML
            lines.append(f"{role} = {{ calls = {budget.calls}, reason = {reason} }}")
    (folder / "budgets.toml").write_text("\n".join(lines) + "\n", encoding="utf-8")

    columns = [budget.functions for budget in budgets.entries.values()]
    rows = ["\t".join(["function", *map(".".join, budgets.entries)])]
    for name in sorted({name for column in columns for name in column}):
        counts = [round(column.get(name, 0), 2) for column in columns]
        if any(counts):
            rows.append("\t".join([name, *(f"{one:g}" if one else "" for one in counts)]).rstrip())
    (folder / "functions.tsv").write_text("\n".join(rows) + "\n", encoding="utf-8")
