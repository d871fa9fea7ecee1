"""Workspaces on real worker processes that are killed, frozen and stopped."""

import asyncio
import json
import shlex
import sys

import pytest

from tests.e2e.test_chaos_run import ChaosRun
from tests.e2e.test_chaos_workers import verdicts
from tests.support.chaos_clusters import running

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.timeout(600)]
PYTHON = f"{shlex.quote(sys.executable)} -m"
TIMES = "--lease-ttl-ms 3000 --drain-timeout-ms 500"
WRITER = f"{PYTHON} agentnode run tests.support.frozen_writer {TIMES}"


def fixer(tmp_path, module, *options):
    return ChaosRun(
        tmp_path,
        *("--worker", f"{PYTHON} agentnode run {module} --slots 4 --lease-ttl-ms 5000"),
        *("--load", f"{PYTHON} examples.fixer.under_faults load"),
        *("--check", f"{PYTHON} examples.fixer.under_faults check"),
        *("--hold", "6:7", "--quiet", "5:8", "--drain", "180", *options),
    )


@pytest.mark.long
def test_the_example_delivers_the_same_tree_under_every_default_fault(tmp_path):
    run = fixer(tmp_path, "examples.fixer.coder", "--duration", "90")
    code, printed = run.wait(500)
    assert code == 0, printed
    kinds = {fault["name"].partition(":")[0] for fault in run.results()["faults"]}
    assert kinds == {"agent-kill", "agent-zombie", "agent-partition", "kill", "partition"}
    assert run.results()["promises"]["faults hit work"]["lost_leases"] > 0
    assert run.nothing_is_left()


@pytest.mark.long
def test_the_check_catches_a_folder_without_rollback(tmp_path):
    faults = ("--nodes", "1", "--nemesis", "agent-kill,agent-zombie", "--duration", "90")
    run = fixer(tmp_path, "tests.support.plain_folders", *faults)
    code, printed = run.wait(500)
    assert (code, verdicts(run).get("check command")) == (1, False), printed
    assert "differs from an undisturbed run" in printed


async def until(condition):
    async with asyncio.timeout(120):
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(0.05)


async def start_writing(client, gates):
    """Submit the task, and wait until the first worker is in its step."""
    task = await client.tasks.submit("writer", json.dumps(str(gates)).encode(), type="write")
    await until((gates / "worker-1.waits").exists)
    return task.task_id


async def test_a_worker_that_thaws_cannot_damage_its_successor_on_the_same_disk(tmp_path):
    async with running(tmp_path, 1) as cluster, cluster.client("test", timeout_ms=60_000) as client:
        workers = cluster.workers
        disk = workers.disk(first := workers.add(WRITER))
        task_id = await start_writing(client, tmp_path)
        await workers.pause(first)
        workers.add(WRITER, {"AGENTNODE_WORKSPACE_DIR": str(disk)})
        await until((tmp_path / "worker-2.waits").exists)
        assert len(list(disk.iterdir())) == 2

        (tmp_path / "worker-1.released").touch()
        workers.resume(first)
        await until((tmp_path / "worker-1.wrote").exists)
        await until(lambda: len(list(disk.iterdir())) == 1)  # it has cleaned up, too
        (tmp_path / "worker-2.released").touch()
        assert json.loads(await client.tasks.result(task_id)) == "begun\nworker-2\n"
        await until(lambda: not list(disk.iterdir()))


async def test_no_directory_is_left_after_a_kill_and_a_graceful_stop(tmp_path):
    async with running(tmp_path, 1) as cluster, cluster.client("test", timeout_ms=60_000) as client:
        workers = cluster.workers
        disk = workers.disk(name := workers.add(WRITER))
        await start_writing(client, tmp_path)
        await workers.kill(name)
        (leftover,) = disk.iterdir()
        (unrecorded := leftover / "files/unrecorded").touch()

        (tmp_path / "worker-1.waits").unlink()
        workers.start(name)
        await until((tmp_path / "worker-1.waits").exists)
        assert not unrecorded.exists()
        await until(lambda: list(disk.iterdir()) == [leftover])  # the run keeps its path

        workers.terminate(name)  # the step outlasts the drain timeout
        await until(lambda: workers.exit_code(name) is not None)
        assert list(disk.iterdir()) == []
