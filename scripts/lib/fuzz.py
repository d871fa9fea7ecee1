"""`scripts/fuzz`: runs the targets of `scripts.lib.fuzz_targets` for a while.

With atheris (`pip install atheris`), the bytes follow the code that they reach. Without it, they
are random changes of valid ones. What has found a fault is kept in out/fuzz/ and shown."""

from __future__ import annotations

import argparse
import hashlib
import importlib.util
import math
import random
import sys
import time
import traceback
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

OUT: Final = Path("out/fuzz")
_HAS_ATHERIS: Final = importlib.util.find_spec("atheris") is not None
_MAX_BYTES: Final = 4_096


def main() -> int:
    """Run the targets that the command line names. Return the exit code."""
    parser = argparse.ArgumentParser(prog="scripts/fuzz", description=__doc__)
    parser.add_argument("targets", nargs="*", metavar="TARGET", help="default: all")
    parser.add_argument("--seconds", type=int, default=60, help="for each target")
    parser.add_argument("--seed", type=int, default=0, help="of the random changes")
    given = parser.parse_args()
    if _HAS_ATHERIS:
        from scripts.lib import fuzz_atheris
    from scripts.lib.fuzz_targets import TARGETS  # atheris must come first

    unknown = set(given.targets) - TARGETS.keys()
    if unknown:
        parser.error(f"no target {', '.join(sorted(unknown))}; there are {', '.join(TARGETS)}")
    failed = 0
    for name in given.targets or TARGETS:
        if _HAS_ATHERIS:
            count, fault = fuzz_atheris.run(name, given.seconds, OUT)
        else:
            target = TARGETS[name]
            until = time.monotonic() + given.seconds
            runs, fault = mutate(target.run, list(target.seeds()), given.seed, until)
            count = f"{runs} inputs"
        failed += fault is not None
        _report(name, count, fault)
    return 1 if failed else 0


def mutate(
    run: Callable[[bytes], object],
    seeds: Sequence[bytes],
    seed: int,
    until: float = math.inf,
    max_runs: float = math.inf,
) -> tuple[int, str | None]:
    """Feed changed seeds until a time of `time.monotonic`, or `max_runs` times. Return how many,
    and the first fault."""
    chance, runs = random.Random(seed), 0
    while runs < max_runs and time.monotonic() < until:
        data = changed(chance, chance.choice(seeds))
        runs += 1
        try:
            run(data)
        except Exception:
            OUT.mkdir(parents=True, exist_ok=True)
            kept = OUT / f"crash-{hashlib.sha256(data).hexdigest()[:16]}"
            kept.write_bytes(data)
            return runs, f"{kept}\n{traceback.format_exc()}"
    return runs, None


def changed(chance: random.Random, seed: bytes) -> bytes:
    """Return a few random changes of some bytes."""
    data = bytearray(seed)
    for _ in range(chance.randint(1, 6)):
        place = chance.randint(0, len(data))
        match chance.randint(0, 3):
            case 0 if place < len(data):
                data[place] = chance.randrange(256)
            case 1:
                data[place:place] = chance.randbytes(chance.randint(1, 8))
            case 2:
                del data[place : place + chance.randint(1, 8)]
            case _:
                data[place:place] = data[: chance.randint(0, 64)]
    return bytes(data[:_MAX_BYTES])


def _report(name: str, runs: str, fault: str | None) -> None:
    print(f"{name:<12}{runs}: {'sound' if fault is None else 'FAULT'}", flush=True)
    if fault is not None:
        print(fault, file=sys.stderr)


if __name__ == "__main__":
    sys.exit(main())
