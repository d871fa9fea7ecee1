"""The command line of scripts/check-model."""

from __future__ import annotations

import argparse
import json
import sys
import tempfile
from dataclasses import asdict
from pathlib import Path

from scripts.lib.check_model.searches import COUNTEREXAMPLES, LONG, RULES, SHORT, Search
from scripts.lib.check_model.verifier import Result, Verifier, VerifierError

_ROW = "{:<24}{:>6}{:>8}{:>7}{:>11}{:>11}{:>10}  {:<13}{:>11}{:>8}  {}"
_HEADER = _ROW.format(
    "START",
    "TERMS",
    "CHANGES",
    "WRITES",
    "LOST DISKS",
    "BOOTSTRAPS",
    "OLD DISKS",
    "WITHOUT",
    "STATES",
    "TIME",
    "RESULT",
)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="scripts/check-model",
        description="Check the model of elections, membership changes and rebuilds with Spin. It "
        "must pass with all rules, and give a counterexample without any one of them.",
        epilog="Exit codes: 0 passed, 1 a search failed or was incomplete, 2 nothing could be run.",
    )
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--long", action="store_true", help="use the release gate's larger bounds")
    which.add_argument(
        "--without",
        choices=RULES,
        metavar="RULE",
        help=f"only show the counterexample without this rule: {', '.join(RULES)}",
    )
    parser.add_argument(
        "-o", "--output", choices=("table", "json"), default="table", help="output format"
    )
    return parser


def _print_row(result: Result, *, with_steps: bool) -> None:
    bounds = result.search.bounds
    verdict = f"violates {result.violated}, as expected" if result.violated else "passed"
    row = _ROW.format(
        bounds.start,
        bounds.max_term,
        bounds.max_changes,
        bounds.max_writes,
        bounds.max_lost_disks,
        bounds.max_bootstraps,
        bounds.max_old_disks,
        result.search.without or "-",
        f"{result.states:,}",
        f"{result.duration_s:.1f} s",
        f"FAILED: {result.failure}" if result.failure else verdict,
    )
    steps = result.steps if with_steps or result.failure else ()
    print(row, *steps, sep="\n    ", flush=True)


def _as_json(result: Result) -> dict[str, object]:
    return {
        "bounds": asdict(result.search.bounds),
        "without": result.search.without,
        "states": result.states,
        "duration_s": round(result.duration_s, 2),
        "violated": result.violated,
        "steps": result.steps,
        "failure": result.failure,
    }


def main(arguments: list[str] | None = None) -> int:
    options = _parser().parse_args(arguments)
    if options.without:
        searches = [search for search in COUNTEREXAMPLES if search.without == options.without]
    else:
        searches = [*COUNTEREXAMPLES, *map(Search, LONG if options.long else SHORT)]
    # Optimizing takes gcc longer than the short searches would gain.
    memory_mb, optimization = (3_000, 2) if options.long else (1_000, 1)
    is_table = options.output == "table"
    results = []
    with tempfile.TemporaryDirectory(prefix="check-model-") as folder:
        try:
            verifier = Verifier(Path(folder), memory_mb=memory_mb, optimization=optimization)
        except VerifierError as error:
            print(f"check-model: {error}", file=sys.stderr)
            if not is_table:
                print(json.dumps({"passed": False, "error": str(error), "searches": []}))
            return 2
        if is_table:
            print(_HEADER)
        for search in searches:
            results.append(verifier.run(search))
            if is_table:
                _print_row(results[-1], with_steps=bool(options.without))
    passed = not any(result.failure for result in results)
    if is_table:
        print(f"check-model: {'passed' if passed else 'FAILED'}")
    else:
        print(json.dumps({"passed": passed, "searches": list(map(_as_json, results))}, indent=2))
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
