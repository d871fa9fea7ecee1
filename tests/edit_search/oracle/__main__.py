"""Runs generated programs through faults and edits, and has the oracle judge each run."""

from __future__ import annotations

import argparse
from collections import Counter
from collections.abc import Iterator

from tests.edit_search.oracle.edits import KINDS
from tests.edit_search.oracle.generator import FEATURES
from tests.edit_search.oracle.known_faults import KNOWN_FAULTS
from tests.edit_search.oracle.running import run_quietly
from tests.edit_search.oracle.search import draw, run
from tests.edit_search.oracle.shrinking import shrink
from tests.edit_search.oracle.trial import Case


def _seeds(text: str) -> range | None:
    first, _, end = text.partition(":")
    return None if text == "known" else range(int(first), int(end or int(first) + 1))


def _cases(options: argparse.Namespace) -> Iterator[tuple[str, Case]]:
    if options.seeds is None:
        yield from ((name, case) for name, (case, _) in KNOWN_FAULTS.items())
    for seed in options.seeds or ():
        case = draw(seed, options.without)
        yield f"{seed} ({case.edit})", case


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("python -m tests.edit_search.oracle", description=__doc__)
    add = parser.add_argument
    add("seeds", type=_seeds, help="a range such as 0:1000, one to print in full, or `known`")
    add("--shrink", action="store_true", help="print the smallest form of each faulty case")
    names = sorted({*FEATURES, *KINDS})
    add("--without", nargs="+", default=[], choices=names, help="features and edits to leave out")
    return parser.parse_args()


async def _main(options: argparse.Namespace) -> bool:
    endings: Counter[str] = Counter()
    kinds: Counter[str] = Counter()
    for name, case in _cases(options):
        verdict = await run(case)
        endings[verdict.ending + " after a stop" * verdict.has_stopped] += 1
        if options.shrink and verdict.faults:
            print(await shrink(verdict))
        elif len(options.seeds or ()) == 1:
            print(verdict)
        for fault in verdict.faults[:1]:
            kinds[fault.kind] += 1
            print(f"{name}: {fault.kind}: {fault.text[:200]}", flush=True)
    print(f"{endings.total()} cases: {dict(endings)}\nfaults: {dict(kinds) or 'none'}")
    return bool(kinds)


if __name__ == "__main__":
    run_quietly(_main(_options()))
