"""Stops programs at their durable calls, edits them, continues, and reports what went wrong."""

from __future__ import annotations

import argparse
import asyncio
import gc
import logging
import sys
import warnings
from collections import Counter, defaultdict
from collections.abc import AsyncIterator
from fnmatch import fnmatchcase

import structlog

from tests.edit_search.search import Search, Verdict, programs, run_case, sample
from tests.edit_search.source import remove_files


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("python -m tests.edit_search", description=__doc__)
    add = parser.add_argument
    add("what", nargs="?", default="300", help="a sample size, `all`, or the name of one case")
    add("--programs", nargs="+", default=["*"], help="patterns of program names, such as corpus.*")
    add("--stops", nargs="+", default=[], choices=["crash", "suspend", "fail"], help="with `all`")
    add("--seed", type=int, default=0, help="of the sample")
    add("--show", type=int, default=1, help="how many cases of each kind of fault to print in full")
    options = parser.parse_args()
    if not (options.what.isdigit() or options.what == "all" or options.what.count("/") == 3):
        parser.error(f"{options.what} is not a number, `all` or PROGRAM/ANSWER/STOP/EDIT")
    options.programs = [
        program
        for name, program in programs().items()
        if any(fnmatchcase(name, pattern) for pattern in options.programs)
    ]
    if not options.programs:
        parser.error(f"no program matches. The programs are {', '.join(programs())}")
    return options


async def _verdicts(options: argparse.Namespace) -> AsyncIterator[Verdict]:
    if options.what != "all":
        async for verdict in sample(options.programs, int(options.what), options.seed):
            yield verdict
        return
    for program in options.programs:
        print(f"searching {program.name}", file=sys.stderr, flush=True)
        async for verdict in Search(program).everything(options.stops):
            yield verdict


async def _main(options: argparse.Namespace) -> bool:
    if "/" in options.what:
        print(verdict := await run_case(options.what))
        return bool(verdict.faults)
    endings: Counter[str] = Counter()
    by_kind: dict[str, list[Verdict]] = defaultdict(list)
    async for verdict in _verdicts(options):
        endings["rolled back" if verdict.ledger.was_parked else verdict.ledger.ending] += 1
        for fault in verdict.faults:
            by_kind[fault.kind].append(verdict)
            print(f"{fault.kind} {verdict.case}", flush=True)
    for kind, verdicts in by_kind.items():
        print(f"\n==== {kind}: {len(verdicts)} cases")
        for verdict in verdicts[: options.show]:
            print(f"\n{verdict}")
    counts = {kind: len(verdicts) for kind, verdicts in by_kind.items()}
    print(f"\n{endings.total()} cases: {dict(endings)}\nfaults: {counts or 'none'}")
    return bool(by_kind)


if __name__ == "__main__":
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    logging.getLogger("asyncio").setLevel(logging.CRITICAL)
    warnings.simplefilter("ignore")  # edits leave coroutines unawaited
    arguments = _options()
    gc.freeze()
    gc.set_threshold(50_000)
    try:
        sys.exit(asyncio.run(_main(arguments)))
    finally:
        remove_files()
