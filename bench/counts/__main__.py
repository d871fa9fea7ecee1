"""Count the function calls of the basic operations, or check them against their budgets."""

from __future__ import annotations

import argparse
import dataclasses
import json
import sys
from collections import Counter
from collections.abc import Sequence
from typing import Any

from bench.counts import budgets
from bench.counts.measure import WORKS, counted
from bench.counts.shapes import ROLE, SHAPES, count_shape
from bench.errors import BenchError
from bench.harness.workspace import Place
from coord.localcluster import LocalClusterError

_BUDGETED = (*budgets.BUDGETED, *SHAPES)
_EPILOG = (
    "Exit code 1: --check found a count above its budget; 2: wrong usage, a failed measurement, or "
    "the budgets do not apply to this Python or these libraries."
)


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.counts", description=__doc__, epilog=_EPILOG
    )
    parser.add_argument("works", nargs="*", help=f"any of {', '.join(WORKS)} (default: all)")
    parser.add_argument("--top", type=int, default=0, help="list this many functions per process")
    parser.add_argument("--cpu", action="store_true", help="also measure the CPU time")
    parser.add_argument("--system-calls", action="store_true", help="count system calls too")
    parser.add_argument("--base-port", type=int, help="the first port of the cluster")
    parser.add_argument("-o", "--output", choices=("text", "json"), default="text")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--check", action="store_true", help="compare the counts with their budgets")
    mode.add_argument(
        "--update", metavar="REASON", help="set the budgets that have changed, and record why"
    )
    options = parser.parse_args(arguments)
    has_budgets = options.check or options.update is not None
    works = [*WORKS, *SHAPES] if has_budgets else list(WORKS)
    if unknown := set(options.works) - set(works):
        parser.error(f"unknown work {min(unknown)!r}: choose from {', '.join(works)}")
    if has_budgets:
        if unbudgeted := set(options.works) - set(_BUDGETED):
            known = ", ".join(_BUDGETED)
            parser.error(f"work {min(unbudgeted)!r} has no budget: choose from {known}")
        if options.top or options.cpu or options.system_calls:
            parser.error("--check and --update cannot be used with --top, --cpu or --system-calls")
    if options.update is not None:
        options.update = " ".join(options.update.split())
        # A single word is probably the name of a work, or the placeholder.
        if " " not in options.update or not options.update.isprintable():
            parser.error("--update needs a sentence that says why the counts have changed")
    return options


def main(arguments: Sequence[str]) -> int:
    options = parse(arguments)
    try:
        if options.check:
            return _check(options)
        if options.update:
            _update(options)
        else:
            _show(options)
    except (BenchError, LocalClusterError, TimeoutError) as error:
        if options.output == "json":
            _print(options, {"error": str(error)}, "")
        sys.stderr.write(f"bench.counts: {error}\n")
        return 2
    return 0


def _check(options: argparse.Namespace) -> int:
    findings = _applicable_budgets().compare(_measure(options))
    passed = all(one.verdict != "over" for one in findings)
    document = {
        "passed": passed,
        "tolerance_percent": budgets.TOLERANCE_PERCENT,
        "budgets": [dataclasses.asdict(one) for one in findings],
    }
    _print(options, document, budgets.describe(findings))
    return 0 if passed else 1


def _update(options: argparse.Namespace) -> None:
    old = _applicable_budgets()
    new = old.updated(_measure(options), options.update)
    budgets.save(new, budgets.FOLDER)
    changes, lines = [], []
    for (work, role), budget in new.entries.items():
        if budget is not (before := old.entries.get((work, role))):
            was = before.calls if before else 0
            changes.append({"work": work, "role": role, "was": was, "budget": budget.calls})
            lines.append(f"{work}, {role}: {was:,.1f} -> {budget.calls:,.1f} calls")
    if changes:
        lines.append("Commit bench/counts/ with the reason in the commit message.")
    else:
        lines.append(f"No count differs from its budget by over {budgets.NOISE_PERCENT:g}%.")
    _print(options, {"changed": changes}, "\n".join(lines))


def _applicable_budgets() -> budgets.Budgets:
    found = budgets.load(budgets.FOLDER)
    if mismatch := found.mismatch():
        raise BenchError(mismatch)
    return found


def _measure(options: argparse.Namespace) -> dict[budgets.Key, budgets.Functions]:
    works, measured = options.works or _BUDGETED, dict[budgets.Key, budgets.Functions]()
    if on_processes := [one for one in works if one in WORKS]:
        with Place() as place, counted(place.path, options.base_port) as running:
            measured = budgets.measure(running, on_processes)
    return measured | {(one, ROLE): count_shape(one) for one in works if one in SHAPES}


def _show(options: argparse.Namespace) -> None:
    rows: list[dict[str, Any]] = []
    with Place() as place, counted(place.path, options.base_port) as running:
        for name in options.works or WORKS:
            counts = running.count(WORKS[name])
            times = running.cpu_us(WORKS[name]) if options.cpu else {}
            traced = running.system_calls(WORKS[name]) if options.system_calls else {}
            for role, one in counts.items():
                figures = one.figures() | ({"cpu_us": times[role]} if times else {})
                top = dict(Counter(one.functions).most_common(options.top))
                rows.append({"work": name, "role": role, **figures, "functions": top})
                lines = [f"{name}, {role}: {_listed(figures)}"]
                if traced:
                    rows[-1]["system_calls"] = traced[role]
                    lines.append(f"  system calls: {_listed(traced[role])}")
                lines += [f"  {count:8.2f}  {function}" for function, count in top.items()]
                if options.output == "text":
                    sys.stdout.write("\n".join(lines) + "\n")
    if options.output == "json":
        _print(options, {"counts": rows}, "")


def _print(options: argparse.Namespace, document: object, text: str) -> None:
    sys.stdout.write((json.dumps(document, indent=2) if options.output == "json" else text) + "\n")


def _listed(figures: dict[str, float]) -> str:
    return ", ".join(f"{key} {value:.2f}" for key, value in figures.items() if value >= 0.005)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
