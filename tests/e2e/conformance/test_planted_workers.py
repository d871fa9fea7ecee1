"""Every check of the conformance suite catches a planted bug, and describes it. The SDKs pass a
sample of the checks on the same cluster."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
import pytest_asyncio

from chaos.conformance.checks import CHECKS
from chaos.conformance.suite import Outcome, Status, open_trial, run_check, run_suite
from chaos.conformance.trial import Trial
from chaos.conformance.worker import WorkerUnderTest
from tests.support.conformance_bugs import BUGS, IN_THREADS, Bug
from tests.support.conformance_sdks import sdk_worker
from tests.support.grpc_stubs import worker_environment
from tests.support.typescript import needs_typescript

pytestmark = [
    pytest.mark.integration,
    pytest.mark.asyncio(loop_scope="module"),
]
HANG_S = 20
# Each of these restarts a process. The worker of the gRPC guide, which starts fastest, runs those
# that it claims in test_shipped_workers.py.
RESTARTING = {
    *("crash", "killed-leader", "drain", "step-replay", "effect-replay", "interrupted-effect"),
    *("skipped-approval", "replaced-effect"),
}


@pytest.fixture(scope="module")
def stubs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("stubs")
    worker_environment(folder)
    return folder


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def shared(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Trial]:
    async with open_trial("false", tmp_path_factory.mktemp("cluster"), 60) as trial:
        yield trial


async def outcome_with(bug: Bug, shared: Trial, folder: Path, stubs: Path) -> Outcome:
    command = bug.plant(folder, stubs)
    worker = WorkerUnderTest(command, shared.cluster, shared.client, shared.ledger.address)
    trial = replace(shared, worker=worker, timeout_s=HANG_S if bug.hangs else shared.timeout_s)
    try:
        return await run_check(trial, next(one for one in CHECKS if one.name == bug.check))
    finally:
        await worker.kill()


@pytest.mark.slow
@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug.name)
async def test_a_bug_is_caught(bug: Bug, shared: Trial, tmp_path: Path, stubs: Path) -> None:
    outcome = await outcome_with(bug, shared, tmp_path, stubs)
    assert outcome.status is Status.FAILED, outcome
    assert bug.matches(outcome.expected, outcome.happened), outcome


@pytest.mark.slow
@pytest.mark.parametrize("check", ["parallel-tasks", "claimed-again"])
async def test_threads_alone_are_no_bug(
    check: str, shared: Trial, tmp_path: Path, stubs: Path
) -> None:
    outcome = await outcome_with(Bug("none", check, "", IN_THREADS), shared, tmp_path, stubs)
    assert outcome.status is Status.PASSED, outcome


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sdk", "restarting"),
    [
        ("python", "replaced-effect"),
        pytest.param("typescript", "skipped-approval", marks=needs_typescript),
    ],
)
async def test_an_sdk_passes_a_sample_of_the_checks(
    sdk: str, restarting: str, shared: Trial
) -> None:
    left_out = RESTARTING - {restarting}
    sample = [one for one in CHECKS if not one.short_lease and one.name not in left_out]
    worker = WorkerUnderTest(sdk_worker(sdk), shared.cluster, shared.client, shared.ledger.address)
    try:
        outcomes = await run_suite(replace(shared, worker=worker), sample, print)
    finally:
        await worker.kill()
    assert [one.check for one in outcomes if one.status is Status.PASSED] == sample
