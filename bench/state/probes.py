"""The side of a benchmark that starts probed nodes (`bench.state.probed_node`) and asks them."""

from __future__ import annotations

import json
import os
import signal
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final, TypeVar

from coord.common.atomic_files import replacing

T = TypeVar("T")

# On both signals, the probe writes what it has measured so far to REPORT, beside the configuration.
BEGIN: Final = signal.SIGUSR1
END: Final = signal.SIGUSR2
REPORT: Final = "probe.json"
AT_ONCE: Final = "--at-once"


def probed_command(config: Path, checkout: Path | None = None) -> list[str]:
    """Return the command that runs a probed node, in any working directory."""
    root = str(checkout or Path(__file__).resolve().parents[2])
    run = "runpy.run_module('bench.state.probed_node', run_name='__main__')"
    code = f"import runpy, sys; sys.path.insert(0, {root!r}); {run}"
    return [sys.executable, "-c", code, str(config)]


def write_report(report: Path, figures: Mapping[str, Any]) -> None:
    """Write the answer for `ask_probe`, which sees all of it or nothing."""
    with replacing(report) as file:
        file.write(json.dumps(figures).encode())


def ask_probe(pid: int, folder: Path, what: signal.Signals) -> dict[str, Any]:
    """Begin or end a measurement of the node whose configuration is in `folder`. Return the figures
    up to now."""
    report = folder / REPORT
    report.unlink(missing_ok=True)
    os.kill(pid, what)
    wait_for("the probe", lambda: report.exists() or None, 60)
    found: dict[str, Any] = json.loads(report.read_text(encoding="utf-8"))
    return found


def wait_for(what: str, look: Callable[[], T | None], timeout_s: float) -> T:
    """Poll until `look` returns a value. TimeoutError names what did not appear."""
    began = time.monotonic()
    while (waited_s := time.monotonic() - began) < timeout_s:
        found = look()
        if found is not None:
            return found
        time.sleep(max(0.02, waited_s / 100))  # frequent polls would slow what they wait for
    raise TimeoutError(f"waited {timeout_s:.0f} s for {what}")
