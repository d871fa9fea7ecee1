"""Run three nodes, two workers, `coord web` and a client under ever-new names. Check that their
memory levels off, and that no lock stays held."""

from __future__ import annotations

import argparse
import dataclasses
import json
import signal
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from bench.errors import BenchError
from bench.harness.workspace import ROOT
from bench.soak import verdict
from bench.soak.activities import PERIODS_S
from bench.soak.run import Deployment
from bench.soak.verdict import Sample
from bench.sustained.memory import MB
from bench.systems.checkout import check_checkout
from coord.localcluster import LocalClusterError, free_base_port

_RESTART_AT_S = 20
_SAMPLE_EVERY_S = 5
_PROGRESS_EVERY_S = 60


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.soak",
        description=__doc__,
        epilog="Exit code 1: the soak has failed; 2: wrong usage, or it could not run.",
    )
    parser.add_argument("directory", type=Path, help="a new directory for data, logs and samples")
    parser.add_argument("--minutes", type=float, default=60, help="the duration (default: 60)")
    parser.add_argument(
        "--checkout", type=Path, default=ROOT, help="run the product from another checkout"
    )
    parser.add_argument("--base-port", type=int, help="the first port of the cluster")
    options = parser.parse_args(arguments)
    if not options.minutes >= 3:
        parser.error("--minutes must be at least 3, so that the restart ends in the first half")
    if options.directory.exists():
        parser.error(f"{options.directory} exists: choose a new directory")
    return options


def _say(line: str) -> None:
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def _progress(sample: Sample) -> str:
    sizes = " ".join(f"{name}={size / MB:.1f}" for name, size in sample.memory_bytes.items())
    return (
        f"{sample.at_s / 60:4.1f} min: {sum(sample.done.values())} rounds, "
        f"{sum(sample.failed.values())} failed, leader {sample.leader}; "
        f"MB: state={sample.state_bytes / MB:.1f} {sizes}"
    )


def _watch(deployment: Deployment, seconds: float, file: Path) -> list[Sample]:
    began, samples, progress_s = time.monotonic(), [], 0.0
    time.sleep(_RESTART_AT_S)
    _say("Restarting all nodes")
    deployment.restart_nodes()
    with file.open("w", buffering=1) as output:
        while True:
            samples.append(sample := deployment.sample(began))
            output.write(json.dumps(dataclasses.asdict(sample)) + "\n")
            if sample.at_s >= progress_s:
                _say(_progress(sample))
                progress_s = sample.at_s + _PROGRESS_EVERY_S
            if sample.at_s >= seconds:
                return samples
            time.sleep(_SAMPLE_EVERY_S)


def soak(checkout: Path, directory: Path, seconds: float, base_port: int) -> list[str]:
    """Run a soak, print its figures, and return its problems."""
    check_checkout(checkout)
    directory.mkdir(parents=True)
    deployment = Deployment(checkout, directory, base_port)
    _say(f"Starting the processes from {checkout}")
    with deployment.running():
        samples = _watch(deployment, seconds, directory / "samples.jsonl")
        left = deployment.ask("finish")
    _say(_progress(samples[-1]))
    _say(f"\n{'Process':18}{'Middle, MB':>12}{'End, MB':>12}{'Growth':>10}")
    for name, one in verdict.growth(samples).items():
        _say(f"{name:18}{one.middle_bytes / MB:12.1f}{one.end_bytes / MB:12.1f}{one.share:+10.1%}")
    periods_s = {activity.__name__: period_s for activity, period_s in PERIODS_S.items()}
    return verdict.problems(samples, periods_s, left["held"], left["wrong"])


def main(arguments: Sequence[str]) -> int:
    options = parse(arguments)
    try:
        problems = soak(
            options.checkout.resolve(),
            options.directory.resolve(),
            options.minutes * 60,
            options.base_port or free_base_port(3),
        )
    except (BenchError, LocalClusterError) as error:
        sys.stderr.write(f"error: {error}\n")
        return 2
    for problem in problems:
        _say(f"FAILED: {problem}")
    if not problems:
        _say(f"PASSED: no process grew by more than {verdict.MAX_GROWTH:.0%}, and no lock is held")
    return 1 if problems else 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # ends the other processes too
    sys.exit(main(sys.argv[1:]))
