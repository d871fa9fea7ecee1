"""The client process of a job.

It reads the job from standard input. It writes a line to standard output when the measured part
begins, and one with the outcome or an error at the end. Its connections stay open until standard
input ends, so that the servers can still be observed with them.
"""

from __future__ import annotations

import asyncio
import json
import sys

import uvloop

from bench.drivers import make_driver
from bench.harness.job import Job, Outcome
from bench.harness.load import Operation, closed_loop, counted, open_loop
from bench.harness.windows import windowed_loop


def say(**message: object) -> None:
    sys.stdout.write(json.dumps(message) + "\n")
    sys.stdout.flush()


def _begun() -> None:
    say(phase="measuring")


async def _load(operation: Operation, job: Job) -> Outcome:
    if job.count:
        return await counted(operation, job.callers, job.count, _begun)
    if job.rate:
        return await open_loop(operation, job.rate, job.warmup_s, job.duration_s, job.seed, _begun)
    return await closed_loop(operation, job.callers, job.warmup_s, job.duration_s, _begun)


async def perform(job: Job) -> None:
    """Connect, run the load, report the outcome, and disconnect."""
    driver = make_driver(job.driver)
    try:
        await driver.open(job)
        operation = driver.operation(job)
        if job.window_s:
            await windowed_loop(operation, job, _begun, lambda figures: say(window=figures))
        else:
            say(outcome=(await _load(operation, job)).to_dict())
        await asyncio.to_thread(sys.stdin.read)
    finally:
        await driver.close()


def main() -> int:
    job = Job.from_json(sys.stdin.readline())
    try:
        uvloop.run(perform(job))
    except Exception as error:  # any error has to reach the process that waits for the outcome
        say(error=f"{type(error).__name__}: {error}")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
