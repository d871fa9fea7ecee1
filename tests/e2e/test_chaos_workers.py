"""`chaos run --worker` with a user's worker, load and check as real processes."""

from __future__ import annotations

import asyncio
import shlex
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path

import psutil
import pytest

from coord.client import TaskState
from tests.e2e.test_chaos_run import ChaosRun
from tests.support.chaos_clusters import running

pytestmark = [pytest.mark.integration, pytest.mark.slow]
PYTHON = shlex.quote(sys.executable)
SHOP = f"{PYTHON} -m tests.support.chaos_shop"
# The trailing command keeps the shell from replacing itself with the worker.
WORKER = (
    f"{PYTHON} -m agentnode run tests.support.chaos_shop --slots 8 --lease-ttl-ms 1500; exit $?"
)


def shop(tmp_path: Path, task: str, *options: str) -> ChaosRun:
    commands = ("--worker", WORKER, "--load", f"{SHOP} {task}", "--check", f"{SHOP} check")
    return ChaosRun(tmp_path, *commands, "--seed", "1", "--nodes", "1", *options)


def processes_of(run: ChaosRun) -> list[psutil.Process]:
    found = psutil.process_iter(["environ"])
    return [one for one in found if (one.info["environ"] or {}).get("TMPDIR") == str(run.temporary)]


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 90
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.1)


def verdicts(run: ChaosRun) -> dict[str, object]:
    """The checks that did not pass."""
    promises = run.results()["promises"]
    return {name: one["valid"] for name, one in promises.items() if one["valid"] is not True}


def test_a_payment_in_a_plain_step_is_invalid(tmp_path: Path) -> None:
    faults = ("--nemesis", "agent-partition:all", "--hold", "3:3", "--duration", "4")
    run = shop(tmp_path, "plain_step", *faults)
    code, printed = run.wait()
    assert (code, verdicts(run)["check command"]) == (1, False), printed
    assert "was paid 2 times" in printed
    report = (run.out / "report.html").read_text(encoding="utf-8")
    for part in ("worker-2: cut off", "was paid 2 times", "chaos_shop plain_step"):
        assert part in report
    assert not processes_of(run)
    assert run.nothing_is_left()


@pytest.mark.long
def test_a_correct_worker_survives_every_default_fault(tmp_path: Path) -> None:
    options = ("--nodes", "3", "--secure", "--hold", "2.5:3", "--quiet", "1:2", "--duration", "25")
    run = shop(tmp_path, "correct", *options, "--workload", "tasks")
    code, printed = run.wait(180)
    assert code == 0, printed
    results = run.results()
    kinds = {fault["name"].partition(":")[0] for fault in results["faults"]}
    assert kinds == {"agent-kill", "agent-zombie", "agent-partition", "kill", "partition"}
    assert results["promises"]["faults hit work"]["lost_leases"] > 0
    assert results["promises"]["tasks ran"]["completed"] == 100


def test_parked_dead_and_stuck_runs_are_reported(tmp_path: Path) -> None:
    options = ("--nemesis", "none", "--duration", "1", "--drain", "12", "--check", "true")
    run = shop(tmp_path, "unlucky", *options, "--replicas", "1")
    code, printed = run.wait()
    assert (code, verdicts(run)) == (
        1,
        {"no run parked": False, "no run dead": False, "no run stuck": False},
    ), printed
    assert "card <b>expired</b>" in printed
    assert "never" in printed
    assert "<b>expired" not in (run.out / "report.html").read_text(encoding="utf-8")


@pytest.mark.long
@pytest.mark.parametrize(
    ("load", "complaint"),
    [
        ("echo no such file; exit 3", "--load exited with code 3; its last output: no such file"),
        ("sleep 600 & sleep 600", "--load did not exit within --drain"),
        ("true", "no task completed"),
    ],
)
def test_a_load_that_does_no_work_has_no_verdict(tmp_path: Path, load: str, complaint: str) -> None:
    options = ("--nemesis", "none", "--duration", "1", "--drain", "2", "--check", "true")
    run = shop(tmp_path, "correct", *options, "--load", load)
    code, printed = run.wait()
    assert (code, complaint in printed) == (2, True), printed
    assert ("check command" in run.results()["promises"]) is (load == "true")
    assert not processes_of(run)


def test_a_worker_that_cannot_start_ends_the_run(tmp_path: Path) -> None:
    run = ChaosRun(tmp_path, "--nodes", "1", "--worker", "echo no module; exit 4")
    code, printed = run.wait()
    assert code == 2
    assert "exited with code 4 while starting; its last output: no module" in printed
    assert run.nothing_is_left()


@pytest.mark.long
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_nothing_stays_frozen_if_the_harness_is_stopped(tmp_path: Path, number: int) -> None:
    run = shop(tmp_path, "correct", "--nemesis", "agent-zombie:all", "--duration", "600")

    def keepers() -> list[str]:
        found = (one for one in processes_of(run) if "lease_keeper" in " ".join(one.cmdline()))
        return [one.status() for one in found]

    try:
        until(lambda: keepers() == [psutil.STATUS_STOPPED] * 2)
    finally:
        run.process.send_signal(number)
    code, printed = run.wait()
    assert code == (2 if number == signal.SIGINT else -signal.SIGKILL), printed
    until(lambda: not processes_of(run))


async def test_a_cut_reaches_a_worker_that_has_learned_other_addresses(tmp_path: Path) -> None:
    async with running(tmp_path) as cluster, cluster.client("test", timeout_ms=60_000) as client:
        leader = await cluster.leader()
        follower = cluster.address(next(one for one in cluster.node_ids if one != leader))
        command = f"{PYTHON} -m agentnode exec --queues q --lease-ttl-ms 1500 -- sleep 600"
        name = cluster.workers.add(command, {"COORD_ENDPOINTS": follower})
        await cluster.until_workers_connect()
        task_id = (await client.tasks.submit("q")).task_id

        async def becomes(state: TaskState, lost_leases: int) -> None:
            async with asyncio.timeout(60):
                while True:
                    task = await client.tasks.get(task_id)
                    if (task.state, task.lost_leases) == (state, lost_leases):
                        return
                    await asyncio.sleep(0.1)

        await becomes(TaskState.CLAIMED, 0)
        cluster.workers.cut(name)
        await becomes(TaskState.READY, 1)
        cluster.workers.reconnect(name)
        await becomes(TaskState.CLAIMED, 1)
