"""The record of how the programs end on the last release, and its comparison with the current code.

For each program, `record.json` has the verdict of the run without a fault, under "none", and of
each fault that changes this verdict. A crash point that the release does not have counts as one
that changes nothing, so a renamed or added point is still checked.

`breaks.json` lists the programs that the strict rules treat differently on purpose. Each may stop,
but only with an error that contains the words under which it is listed. Those under "runs twice"
have the one silent change: two calls with one key both run.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.compat.released_programs.program import PROGRAMS
from tests.compat.released_programs.runner import Outcome
from tests.support.old_build import ROOT, Build

RECORD = Path(__file__).with_name("record.json")
BREAKS: dict[str, list[str]] = json.loads(RECORD.with_name("breaks.json").read_text())
RUNS_TWICE = "runs twice"

Outcomes = Mapping[str, Outcome]  # by fault
Summary = dict[str, str]  # verdicts by fault

_FROM_BEST_TO_WORST = ("right", "stopped", "wrong")
_ONE_MORE_CALL = re.compile(r"unexpected in the ledger: \['[^']*'\]")

# The checkout comes last on the path, so that it supplies the programs but not the product.
_RUN = (
    f"import sys; sys.path.append({str(ROOT)!r}); "
    "from tests.compat.released_programs.runner import main; main()"
)


def run_on(build: Build, names: Sequence[str]) -> dict[str, Outcomes]:
    """Run programs through all faults on a release, in a process of its own."""
    report = json.loads(build.run("-c", _RUN, *names, timeout_s=1_800).splitlines()[-1])
    assert Path(report["build"]).is_relative_to(build.root), f"imported {report['build']}"
    return {
        name: {fault: Outcome(*outcome) for fault, outcome in outcomes.items()}
        for name, outcomes in report["outcomes"].items()
    }


def summarize(outcomes: Outcomes) -> Summary:
    """Return the record's entry for the outcomes of one program."""
    usual = outcomes["none"].verdict
    others = {fault: one.verdict for fault, one in outcomes.items() if one.verdict != usual}
    return {"none": usual, **dict(sorted(others.items()))}


def read_record() -> dict[str, Summary]:
    """Return the summaries by program."""
    return json.loads(RECORD.read_text())


def write_record(record: Mapping[str, Summary]) -> None:
    """Write the summaries of the programs that still exist, one to a line."""
    names = sorted(record.keys() & PROGRAMS.keys())
    lines = [f'  "{name}": {json.dumps(record[name])}' for name in names]
    RECORD.write_text("{\n" + ",\n".join(lines) + "\n}\n")


def breaks_of(name: str) -> list[str]:
    """Return the words under which `breaks.json` lists a program."""
    return [words for words, names in BREAKS.items() if name in names]


def regressions(outcomes: Outcomes, summary: Summary, breaks: Sequence[str] = ()) -> list[str]:
    """Describe each fault under which a program ends worse than it did on the release. For
    `breaks`, see `breaks_of`."""
    rank = _FROM_BEST_TO_WORST.index
    return [
        f"{fault}: {before} on the release, now {outcome.verdict}: {outcome.detail}"
        for fault, outcome in outcomes.items()
        if rank(outcome.verdict) > rank(before := summary.get(fault, summary["none"]))
        and not any(_is_intended(outcome, words) for words in breaks)
    ]


def _is_intended(outcome: Outcome, words: str) -> bool:
    if words == RUNS_TWICE:
        return _ONE_MORE_CALL.fullmatch(outcome.detail) is not None
    return outcome.verdict == "stopped" and words in outcome.errors
