"""Run cases by name, such as child+budget+crash, or else a whole covering array."""

import argparse
import asyncio
import sys

import structlog

from tests.combination.cases import covering
from tests.combination.verdict import judge


def main() -> int:
    parser = argparse.ArgumentParser("python -m tests.combination", description=__doc__)
    parser.add_argument("cases", nargs="*", metavar="ORIGIN+FEATURE...+EVENT")
    parser.add_argument("--size", type=int, default=2, help="2 covers pairs, and 3 triples")
    parser.add_argument("--only", nargs="+", default=[], metavar="PART+...", help="select cases")
    parser.add_argument("--copies", type=int, default=1, help="repeat the orders for more tenants")
    parser.add_argument("--logs", action="store_true", help="show the logs of the workers")
    options = parser.parse_args()
    if not options.logs:
        structlog.configure(processors=[], logger_factory=structlog.ReturnLoggerFactory())
    failed = False
    for case in options.cases or covering(options.size):
        names = case.split("+")
        if options.only and not any(set(one.split("+")) <= set(names) for one in options.only):
            continue
        try:
            verdict = asyncio.run(judge(case, options.copies))
        except Exception as error:
            if options.cases:
                raise
            print(f"{case}: FAILED\n  {error!r}")
            failed = True
        else:
            print(verdict.report() if options.cases else verdict.summary(), flush=True)
            failed |= not verdict.passed
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
