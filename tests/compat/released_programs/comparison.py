"""The record of what the releases get right, and its comparison with the current code.

For each program and release, `record.json` has one of two lists of faults:

    "all except"    The run without a fault is right, and so are all others but these.
    "only"          The run without a fault is not right, but these are.

The first form also covers crash points that the release does not have, so a renamed or added point
is still checked.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.compat.released_programs.corrections import CORRECTED
from tests.compat.released_programs.program import PROGRAMS
from tests.compat.released_programs.runner import Outcome
from tests.support.old_build import ROOT, Build

COMMITS = ("1a8ec2bd", "7790d73a", "c3f079b5", "f16c0d98", "003ef9ed", "9004cdcd")
RECORD = Path(__file__).with_name("record.json")

Outcomes = Mapping[str, Outcome]  # by fault
Summary = dict[str, list[str]]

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
    """Return the record's entry for the outcomes of one program on one release."""
    right = [fault for fault, outcome in outcomes.items() if outcome.verdict == "right"]
    if "none" in right:
        return {"all except": sorted(outcomes.keys() - right)}
    return {"only": sorted(right)}


def read_record() -> dict[str, dict[str, Summary]]:
    """Return the summaries by program and commit."""
    return json.loads(RECORD.read_text())


def write_record(record: Mapping[str, Mapping[str, Summary]]) -> None:
    """Write the summaries of the programs that still exist, one to a line."""
    entries = []
    for name in sorted(record.keys() & PROGRAMS.keys()):
        lines = [f'    "{commit}": {json.dumps(record[name][commit])}' for commit in COMMITS]
        entries.append(f'  "{name}": {{\n' + ",\n".join(lines) + "\n  }")
    RECORD.write_text("{\n" + ",\n".join(entries) + "\n}\n")


def right_on(summaries: Mapping[str, Summary], fault: str) -> list[str]:
    """Return the releases on which a program was right under this fault."""
    return [
        commit
        for commit, summary in summaries.items()
        if (fault in summary["only"] if "only" in summary else fault not in summary["all except"])
    ]


def regressions(name: str, outcomes: Outcomes, summaries: Mapping[str, Summary]) -> list[str]:
    """Describe each fault under which a program was right on a release, and no longer is."""
    allowed = ("right", CORRECTED.get(name))
    return [
        f"{fault}: right on {' and '.join(commits)}, now {outcome.verdict}: {outcome.detail}"
        for fault, outcome in outcomes.items()
        if outcome.verdict not in allowed and (commits := right_on(summaries, fault))
    ]
