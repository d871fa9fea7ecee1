"""Lives through the years of many seeds, and counts the situations that they reach."""

from __future__ import annotations

import argparse
import sys
from collections import Counter

from tests.support.backup_year.world import BrokenRuleError
from tests.support.backup_year.year import live_a_year


def main() -> int:
    parser = argparse.ArgumentParser("python -m tests.support.backup_year", description=__doc__)
    parser.add_argument("seeds", help="one seed, or FIRST:END")
    parser.add_argument("--diary", action="store_true", help="print every event and stored file")
    options = parser.parse_args()
    first, _, end = options.seeds.partition(":")
    reached: Counter[str] = Counter()
    failures = 0
    for seed in range(int(first), int(end or int(first) + 1)):
        diary: list[str] = []
        try:
            reached += live_a_year(seed, diary=diary).reached
            verdict = "ok"
        except BrokenRuleError as violation:
            failures += 1
            verdict = f"{diary[-1][:14]}: {violation}"
        print(*(diary if options.diary else ()), f"seed {seed}: {verdict}", sep="\n", flush=True)
    for situation, count in sorted(reached.items()):
        print(f"{count:8}  {situation}")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
