"""What `ctx.workspace` costs in time, stored bytes and memory. `bench.apps.workspace_app` has the
handlers."""

from __future__ import annotations

import json
import shutil
import sys
from collections.abc import Mapping

from bench.errors import BenchError
from bench.harness.bench import Bench, Metrics, client
from bench.harness.workspace import need_disk
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System

NAME = "workspace"
IDLE = "a step that changes nothing, relative to a walk"
EDIT = "bytes stored for an edit, relative to an average file"
RESTORE = "a restore, relative to unpacking a tar.zst"
LATER_RESTORE = "a restore after many steps, relative to one step"
MEMORY = "peak memory with a file four times as large"
STORE_DEPENDENCIES = "storing node_modules, relative to npm ci"
RESTORE_DEPENDENCIES = "restoring node_modules, relative to npm ci"
_APP = [sys.executable, "-m", "bench.apps.workspace_app"]
_COPIES = 10  # the logs and stores of three nodes, and the worker's directories
_TIMEOUT_S = 1_800.0


def _part(bench: Bench, system: System, **part: object) -> dict[str, Metrics]:
    """Measure in a new process, whose peak memory is that of this part alone."""
    directory, job = bench.new_directory(NAME), bench.job(system, NAME)
    environment = {"AGENTNODE_WORKSPACE_DIR": str(directory / "leases")}
    with client(_APP, directory / "worker.log", environment) as app:
        part["directory"] = str(directory)
        app.send(
            json.dumps({"endpoints": job.connect["endpoints"], "name": job.name, "part": part})
        )
        rows: dict[str, Metrics] = app.expect("rows", _TIMEOUT_S)
    return rows


def _measure(bench: Bench, system: System) -> Mapping[str, Metrics]:
    if not shutil.which("zstd"):
        raise BenchError("the baseline needs the `zstd` command: install it")
    timing, large_bytes = bench.timing, bench.timing.blob_bytes // 2
    need_disk(bench.directory, _COPIES * large_bytes)
    dependencies = _measure_dependencies(bench, system)
    with bench.fresh(system.another()) as own:
        rows = _part(bench, own, files=timing.workspace_files, steps=timing.workspace_steps)
        smaller, larger = (
            _part(bench, own, megabytes=size // 1_000_000)["memory"]["worker_mb"]
            for size in (large_bytes // 4, large_bytes)
        )
    return {
        IDLE: rows["idle"],
        EDIT: rows["edit"],
        RESTORE: rows["restore"],
        LATER_RESTORE: rows["later_restore"],
        MEMORY: {"of_baseline": larger / smaller, "worker_mb": larger},
        **dependencies,
    }


def _measure_dependencies(bench: Bench, system: System) -> Mapping[str, Metrics]:
    if not bench.timing.workspace_package:
        return {}
    if not shutil.which("npm"):
        raise BenchError("the baseline needs the `npm` command: install Node.js")
    with bench.fresh(system.another()) as own:
        rows = _part(bench, own, package=bench.timing.workspace_package)
    return {STORE_DEPENDENCIES: rows["store"], RESTORE_DEPENDENCIES: rows["restore"]}


SCENARIO = Scenario(
    NAME,
    "A workspace with a source tree",
    "of_baseline",
    "times the baseline",
    ("time_ms", "baseline_ms", "stored_bytes", "median_bytes", "worker_mb"),
    (Point(NAME, _measure, frozenset({"cycle"}), own=True, only=frozenset({"coord"}), once=True),),
    higher_is_better=False,
)
