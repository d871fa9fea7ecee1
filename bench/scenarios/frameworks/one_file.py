"""The time from `python app.py` to its first result, on the embedded store and on DBOS with SQLite.

DBOS is measured here if it is installed, because its system in `bench.systems` needs PostgreSQL."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Mapping
from importlib.util import find_spec
from pathlib import Path

import psutil

from bench.errors import BenchError
from bench.harness.bench import Bench, Metrics
from bench.harness.workspace import ROOT
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System

NAME = "one-file"
ROWS = ("first start", "later start")


def _measure(bench: Bench, system: System) -> Mapping[str, Metrics]:
    folder, found = bench.new_directory(NAME), {}
    for row in ROWS:
        found[row] = own = _start("coord", folder, row)
        if find_spec("dbos") is not None:
            peer = _start("dbos", folder, row)
            own["dbos_s"], own["dbos_mb"] = peer["result_s"], peer["memory_mb"]
            own["of_dbos"] = own["result_s"] / peer["result_s"]
    return found


def _start(product: str, folder: Path, run_id: str) -> dict[str, float]:
    argv = [sys.executable, str(ROOT / f"bench/apps/one_file_{product}.py"), run_id]
    env = {k: v for k, v in os.environ.items() if not k.startswith(("COORD_", "DBOS"))}
    env["XDG_CONFIG_HOME"] = str(folder)  # hides the file of `coord login`
    env.pop("PYTHONDONTWRITEBYTECODE", None)  # installed packages have cached bytecode
    began_s = time.monotonic()
    with subprocess.Popen(
        argv, cwd=folder, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as script:
        assert script.stdout is not None
        result, took_s = script.stdout.readline(), time.monotonic() - began_s
        if result != b"8\n":
            raise BenchError(f"the script for {product} printed {result!r} instead of 8")
        family = [parent := psutil.Process(script.pid), *parent.children(recursive=True)]
        memory = [one.memory_info() for one in family]
        rss = sum(one.rss for one in memory)
        # Each process's RSS includes the interpreter and its libraries, which are in memory once.
        mapped = [getattr(one, "shared", 0) for one in memory]
        return {
            "result_s": took_s,
            "cpu_s": sum(sum(one.cpu_times()[:2]) for one in family),
            "memory_mb": (rss - sum(mapped) + max(mapped)) / 1e6,
            "rss_sum_mb": rss / 1e6,
            "processes": len(family),
        }


SCENARIO = Scenario(
    NAME,
    "Time from the start of a script to its first result",
    "result_s",
    "s",
    ("dbos_s", "of_dbos", "cpu_s", "memory_mb", "rss_sum_mb", "dbos_mb", "processes"),
    (Point(NAME, _measure, frozenset(), own=True, only=frozenset({"coord"})),),
    higher_is_better=False,
)
