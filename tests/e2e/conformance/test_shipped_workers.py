"""`chaos conformance` as a user runs it, on the two SDKs and on the workers of the gRPC guide."""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from chaos.conformance.checks import CHECKS, PARTS
from tests.support.conformance_bugs import BUGS, Bug
from tests.support.conformance_sdks import sdk_worker
from tests.support.grpc_stubs import ROOT, copy_example, worker_environment
from tests.support.typescript import NODE, SDK, needs_typescript

pytestmark = pytest.mark.integration

PLAIN_PARTS = {
    *("tasks", "leases", "failover", "blocking"),
    *("cancellation", "draining", "steps", "effects", "locks", "stopping"),
}
# The checks that wait for a lease or a deadline to expire take half of the suite's time.
QUICK = {check.name for check in CHECKS if not check.short_lease}
WAITING = {check.name for check in CHECKS if check.short_lease}


def conformance(tmp_path: Path, worker: str, *options: str) -> subprocess.CompletedProcess[str]:
    (tmp_path / "tmp").mkdir()
    return subprocess.run(
        [sys.executable, "-m", "chaos", "conformance", "--worker", worker, *options],
        env={**os.environ, "TMPDIR": str(tmp_path / "tmp")},
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=230,
        check=False,
    )


def plain_worker(tmp_path: Path, bug: Bug | None = None) -> str:
    (stubs := tmp_path / "stubs").mkdir()
    worker_environment(stubs)
    return (bug or Bug("none", "", "")).plant(tmp_path, stubs)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sdk", "names"),
    [
        pytest.param("plain", QUICK, id="plain-quick", marks=pytest.mark.slow),
        pytest.param("plain", WAITING, id="plain-waiting", marks=pytest.mark.long),
        *(
            pytest.param(sdk, names, id=f"{sdk}-{name}", marks=[*marks, pytest.mark.long])
            for sdk, marks in (("python", []), ("typescript", [needs_typescript]))
            for name, names in (("quick", QUICK), ("waiting", WAITING))
        ),
    ],
)
def test_a_worker_passes_the_parts_that_it_claims(
    tmp_path: Path, sdk: str, names: set[str]
) -> None:
    """For the SDKs, CI runs the sample in test_planted_workers.py."""
    parts = PLAIN_PARTS if sdk == "plain" else set(PARTS)
    worker = plain_worker(tmp_path) if sdk == "plain" else sdk_worker(sdk)
    done = conformance(tmp_path, worker, "--only", ",".join(names), "-o", "json")
    assert done.returncode == 0, done.stdout + done.stderr
    found = json.loads(done.stdout)
    assert (found["valid"], found["logs"]) == (True, None)
    assert {one["name"]: one["status"] for one in found["checks"]} == {
        check.name: "passed" if check.part in parts and check.name in names else "not run"
        for check in CHECKS
    }
    assert os.listdir(tmp_path / "tmp") == []


@pytest.mark.long
@needs_typescript
def test_the_node_worker_passes_the_parts_that_it_claims(tmp_path: Path) -> None:
    script = copy_example(tmp_path, SDK / "node_modules") / "conformance.mjs"
    done = conformance(tmp_path, shlex.join([NODE, str(script)]), "-o", "json")
    assert done.returncode == 0, done.stdout + done.stderr
    passed = {one["name"] for one in json.loads(done.stdout)["checks"] if one["status"] == "passed"}
    parts = {"tasks", "leases", "failover", "cancellation", "draining"}
    assert passed == {check.name for check in CHECKS if check.part in parts}


@pytest.mark.long
def test_a_failure_names_its_rule_and_later_checks_still_run(tmp_path: Path) -> None:
    bug = next(one for one in BUGS if one.name == "a commit after a lost lease")
    done = conformance(tmp_path, plain_worker(tmp_path, bug), "--only", "stale-result,steps,sleep")
    lines = [" ".join(line.split()) for line in done.stdout.splitlines()]
    assert done.returncode == 1, done.stdout + done.stderr
    assert lines[0] == "leases/stale-result FAILED"
    assert lines[1].endswith("to stay with its new holder")
    assert lines[2] == "happened: the former holder has made it completed"
    assert lines[3].endswith("See docs/reference/worker-contract.md#leases")
    assert "sleeps/sleep not run: the worker does not claim this part" in lines
    assert lines[-2] == f"INVALID: 3 passed, 1 failed, {len(CHECKS) - 4} not run"
    assert (Path(lines[-1].split()[-1]) / "worker-1.log").exists()


@pytest.mark.long
def test_a_run_without_a_claimed_check_is_not_valid(tmp_path: Path) -> None:
    done = conformance(tmp_path, plain_worker(tmp_path), "--only", "approvals")
    assert done.returncode == 2
    assert done.stdout.splitlines()[-1] == f"unknown: {len(CHECKS)} not run"


@pytest.mark.long
def test_a_worker_that_exits_is_reported_with_its_output(tmp_path: Path) -> None:
    done = conformance(tmp_path, "echo no such module; exit 3")
    assert (done.returncode, done.stdout) == (2, "")
    assert "the worker exited with status 3: no such module" in done.stderr
    assert os.listdir(tmp_path / "tmp") == []
