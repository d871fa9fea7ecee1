"""Run the programs on the current code, and print where it does worse than the last release."""

from __future__ import annotations

import argparse
import sys
import tempfile
from fnmatch import fnmatchcase
from pathlib import Path

from tests.compat.released_programs import comparison
from tests.compat.released_programs.program import PROGRAMS
from tests.compat.released_programs.runner import QUICK_STRIDE, run_quietly
from tests.support.old_build import LAST_COMMIT, extract, why_missing


def main() -> int:
    parser = argparse.ArgumentParser(
        "python -m tests.compat.released_programs", description=__doc__
    )
    add = parser.add_argument
    add(
        "names",
        nargs="*",
        metavar="NAME",
        help="a program, a pattern such as 'time_*', or a module of programs",
    )
    add("--quick", action="store_true", help="run only the faults that CI runs")
    add("-v", "--verbose", action="store_true", help="print every run that is not right")
    add("--record", action="store_true", help="run the release instead, and update record.json")
    options = parser.parse_args()
    if unknown := [pattern for pattern in options.names if not _select([pattern])]:
        parser.error(f"no program matches {', '.join(unknown)}")
    names = _select(options.names or ["*"])
    if options.record:
        if why := why_missing(LAST_COMMIT):
            parser.error(why)
        _record(names, options.verbose)
        return 0
    if unrecorded := [name for name in names if name not in comparison.read_record()]:
        parser.error(f"the record lacks {', '.join(unrecorded)}: run with --record first")
    return _compare(names, QUICK_STRIDE if options.quick else 1, options.verbose)


def _select(patterns: list[str]) -> list[str]:
    return [
        name
        for name, program in PROGRAMS.items()
        if any(fnmatchcase(name, pattern) or program.topic == pattern for pattern in patterns)
    ]


def _record(names: list[str], verbose: bool) -> None:
    record = comparison.read_record()
    with tempfile.TemporaryDirectory() as folder:
        results = comparison.run_on(extract(LAST_COMMIT, Path(folder)), names)
    for name, outcomes in results.items():
        record[name] = comparison.summarize(outcomes)
        if verbose:
            _print_outcomes(name, outcomes)
    comparison.write_record(record)


def _compare(names: list[str], stride: int, verbose: bool) -> int:
    record, runs, regressed = comparison.read_record(), 0, 0
    for name in names:
        outcomes = run_quietly(name, stride)
        found = comparison.regressions(outcomes, record[name], comparison.breaks_of(name))
        runs, regressed = runs + len(outcomes), regressed + bool(found)
        if verbose:
            _print_outcomes(name, outcomes)
        if found:
            print(f"{name}: {len(found)} of {len(outcomes)} runs have regressed")
            print(
                *(f"  {line}" for line in found[: None if len(names) == 1 else 1]),
                sep="\n",
                flush=True,
            )
    print(f"{regressed} of {len(names)} programs have regressed ({runs} runs)")
    return int(regressed > 0)


def _print_outcomes(title: str, outcomes: comparison.Outcomes) -> None:
    others = {fault: one for fault, one in outcomes.items() if one.verdict != "right"}
    print(f"{title}: {len(outcomes) - len(others)} of {len(outcomes)} runs are right")
    for fault, outcome in others.items():
        print(f"  {fault}: {outcome.verdict}: {outcome.detail}")


if __name__ == "__main__":
    sys.exit(main())
