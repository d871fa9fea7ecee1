"""The counts of the `counts` scenario, with the functions behind them."""

from __future__ import annotations

import argparse
import sys
from collections import Counter

from bench.counts.measure import WORKS, counted
from bench.harness.workspace import Place


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.counts", description=__doc__)
    parser.add_argument("works", nargs="*", help=f"any of {', '.join(WORKS)} (default: all)")
    parser.add_argument("--top", type=int, default=0, help="list this many functions per process")
    parser.add_argument("--cpu", action="store_true", help="also measure the CPU time")
    parser.add_argument("--system-calls", action="store_true", help="count them with strace")
    parser.add_argument("--base-port", type=int, help="the first port of the cluster")
    options = parser.parse_args()
    if unknown := set(options.works) - WORKS.keys():
        parser.error(f"unknown work {min(unknown)!r}: choose from {', '.join(WORKS)}")
    with Place() as place, counted(place.path, options.base_port) as running:
        for name in options.works or WORKS:
            counts = running.count(WORKS[name])
            times = running.cpu_us(WORKS[name]) if options.cpu else {}
            traced = running.system_calls(WORKS[name]) if options.system_calls else {}
            for role, one in counts.items():
                figures = one.figures() | {"cpu_us": times.get(role, 0)}
                lines = [f"{name}, {role}: {_listed(figures)}"]
                if traced:
                    lines.append(f"  system calls: {_listed(traced[role])}")
                for function, count in Counter(one.functions).most_common(options.top):
                    lines.append(f"  {count:8.2f}  {function}")
                sys.stdout.write("\n".join(lines) + "\n")


def _listed(figures: dict[str, float]) -> str:
    return ", ".join(f"{key} {value:.2f}" for key, value in figures.items() if value >= 0.005)


if __name__ == "__main__":
    main()
