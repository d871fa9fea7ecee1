"""Runs targets under atheris. Import this before coord, so that coord is instrumented.

libFuzzer ends its process after a run, and instrumenting is slow, so each target runs in a fork."""

from __future__ import annotations

import hashlib
import multiprocessing
import os
import sys
from pathlib import Path

import atheris

with atheris.instrument_imports(include=["coord", "cronsim"]):
    from scripts.lib.fuzz_targets import TARGETS


def run(name: str, seconds: int, out: Path) -> tuple[str, str | None]:
    """Fuzz one target. Return libFuzzer's count of inputs, and the end of its log after a fault."""
    corpus, log = out / name, out / f"{name}.log"
    corpus.mkdir(parents=True, exist_ok=True)
    for seed in TARGETS[name].seeds():
        Path(corpus, hashlib.sha256(seed).hexdigest()[:16]).write_bytes(seed)
    options = [f"-max_total_time={seconds}", f"-artifact_prefix={out}/", "-max_len=4096"]
    options += ["-timeout=30", str(corpus)]
    child = multiprocessing.get_context("fork").Process(target=_fuzz, args=(name, options, log))
    child.start()
    child.join()
    lines = log.read_text("utf-8", "replace").splitlines()
    runs = next((line for line in reversed(lines) if line.startswith("Done ")), "stopped early")
    return f"{runs} (atheris)", "\n".join(lines[-60:]) if child.exitcode else None


def _fuzz(name: str, options: list[str], log: Path) -> None:
    with log.open("wb") as file:
        os.dup2(file.fileno(), sys.stdout.fileno())
        os.dup2(file.fileno(), sys.stderr.fileno())
    atheris.Setup([sys.argv[0], *options], TARGETS[name].run)
    atheris.Fuzz()
