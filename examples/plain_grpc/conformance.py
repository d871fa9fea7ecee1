"""The handlers of the conformance suite for worker.py: see docs/reference/conformance.md.

chaos conformance --worker 'PYTHONPATH=stubs python conformance.py'
"""

# mypy: disable-error-code="import-not-found"
from __future__ import annotations

import json
import os
import socket
import time
from typing import Any

from worker import PermanentError, Run, serve


def report(run: Run, point: str, value: Any = None) -> Any:
    """Report to the suite's ledger, and return its answer."""
    task = run.task
    line = {"task_id": task.task_id, "token": task.fencing_token, "point": point, "value": value}
    host, port = os.environ["CONFORMANCE_LEDGER"].split(":")
    with socket.create_connection((host, int(port))) as ledger, ledger.makefile() as lines:
        ledger.sendall(json.dumps(line).encode() + b"\n")
        answer = json.loads(lines.readline())
    if "error" in answer:
        raise RuntimeError(answer["error"])
    return answer["value"]


def parts(run: Run, _: Any) -> list[str]:
    return [
        *("tasks", "leases", "failover", "blocking"),
        *("cancellation", "draining", "steps", "effects", "locks", "stopping"),
    ]


def echo(run: Run, value: Any) -> Any:
    return value


def work(run: Run, _: Any) -> Any:
    return report(run, "work", run.task.attempt)


def refuse(run: Run, message: str) -> None:
    raise PermanentError(message)


def block(run: Run, path: str) -> Any:
    answer = report(run, "block")
    while not os.path.exists(path):
        time.sleep(0.02)
    return answer


def patient(run: Run, _: Any) -> None:
    report(run, "started")
    run.lost.wait()
    report(run, "cancelled")


def steps(run: Run, _: Any) -> list[Any]:
    return [run.step("step", lambda n=n: report(run, "step", n)) for n in (1, 2, 3)]


def effect(run: Run, _: Any) -> Any:
    report(run, "before")
    try:
        outcome = run.once("effect", lambda: report(run, "effect"))
    except PermanentError:
        outcome = "unknown"
    report(run, "after", outcome)
    return outcome


def locked(run: Run, name: str) -> Any:
    with run.lock(name) as fence:
        read = run.step("read", lambda: report(run, "read"))
        token = str(fence["fencing_token"])
        written = run.step("write", lambda: report(run, "write", [read, token]))
    return report(run, "after", written)


def stubborn(run: Run, name: str) -> Any:
    with run.lock(name):
        return run.step("stubborn", lambda: report(run, "stubborn"))


if __name__ == "__main__":
    handlers = parts, echo, work, refuse, block, patient, steps, effect, locked, stubborn
    serve(
        os.environ["COORD_ENDPOINTS"].split(","),
        "conformance",
        {one.__name__: one for one in handlers},
        lease_ms=int(os.environ["CONFORMANCE_LEASE_MS"]),
    )
