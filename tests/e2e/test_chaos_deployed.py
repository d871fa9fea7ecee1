"""`chaos run --cluster` against a cluster that the test has started."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from chaos.testbed.cluster import ClusterUnderTest
from tests.support.chaos_clusters import running
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow]


@asynccontextmanager
async def chaos(
    cluster: ClusterUnderTest, out: Path, *options: str, token: str = ""
) -> AsyncIterator[asyncio.subprocess.Process]:
    credentials = cluster.workers.credentials_file
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "coord.cli"),
        *(("--credentials", str(credentials)) if credentials and not token else ()),
        *(("--token", token) if token else ()),
        *("chaos", "run", "--cluster", cluster.endpoints, "--out", str(out), *options),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )
    try:
        yield process
    finally:
        if process.returncode is None:
            process.kill()
            await process.communicate()


async def ended(process: asyncio.subprocess.Process) -> tuple[int | None, str, str]:
    out, err = await asyncio.wait_for(process.communicate(), 150)
    return process.returncode, out.decode(), err.decode()


async def contents(cluster: ClusterUnderTest, namespace: str = "") -> list[object]:
    """All keys, and the names in one namespace."""
    async with (
        cluster.client("test", use_session=False) as everyone,
        cluster.client("test", namespace=namespace, use_session=False) as client,
    ):
        return [
            *(one.key for one in await everyone.kv.get_prefix("")),
            *(one.queue for one in await client.queues.list()),
            *await client.topics.list(),
            *await client.schedules.list(),
            *await client.limits.list(),
            *await client.locks.list(),
            *await client.sessions.list(),
        ]


async def test_it_asks_first_tests_that_cluster_and_leaves_only_other_data(tmp_path: Path) -> None:
    out = tmp_path / "out"
    async with running(tmp_path / "cluster", 1) as cluster:
        async with cluster.client("user") as client:
            first = await client.kv.put("chaos-probe", "mine")
            await client.tasks.submit("chaos")
        async with chaos(cluster, out) as process:
            code, _, err = await ended(process)
        assert (code, "pass --yes" in err, out.exists()) == (2, True, False), err

        options = ("--yes", "--duration", "3", "-o", "json", "--fault-command", "echo $CHAOS_FAULT")
        async with chaos(cluster, out, "--seed", "1", *options) as process:
            code, printed, err = await ended(process)
        assert code == 0, printed + err
        results = json.loads(printed)
        assert results["cluster"]["endpoints"] == cluster.endpoints
        assert set(results["workloads"]) == {"register", "locks", "tasks"}
        checks = {"load succeeded", "write after heal", "no call hung", "fault command"}
        assert set(results["promises"]) == checks
        assert (out / "logs" / "fault-command.log").read_text().startswith("1\n")
        assert await contents(cluster, results["cluster"]["namespace"]) == [b"chaos-probe"]
        assert await contents(cluster) == [b"chaos-probe", "chaos"]
        async with cluster.client("user") as client:
            kept = await client.kv.get("chaos-probe")
        assert kept is not None
        assert (kept.value, kept.mod_revision) == (b"mine", first)


@pytest.mark.long
@pytest.mark.parametrize("interrupts", [1, 2])
async def test_it_cleans_up_after_ctrl_c(tmp_path: Path, interrupts: int) -> None:
    out, began = tmp_path / "out", tmp_path / "began"
    hold_s = 5 if interrupts == 1 else 600
    fault = f"trap 'echo undone; exit' TERM; touch {began}; sleep {hold_s}; echo undone"
    options = ("--yes", "--duration", "600", "--workload", "all", "--fault-command", fault)
    async with running(tmp_path / "cluster", 1, secure=True) as cluster:
        async with chaos(cluster, out, *options, "--rate", "10", "--clients", "3") as process:
            await eventually(began.exists, timeout_s=90)
            for number in (signal.SIGINT, signal.SIGTERM)[:interrupts]:
                process.send_signal(number)
            code, printed, err = await ended(process)
        assert code != 1, printed + err
        assert (out / "report.html").exists() is (interrupts == 1), printed + err
        assert (out / "logs" / "fault-command.log").read_text().endswith("undone\n")
        namespace = err.partition("namespace ")[2].split()[0]
        assert await contents(cluster, namespace) == []


@pytest.mark.long
async def test_a_token_needs_the_right_to_clean_up(tmp_path: Path) -> None:
    async with running(tmp_path / "cluster", 1, secure=True) as cluster:
        tokens = {}
        async with cluster.client("admin") as client:
            for role in ("worker", "operator"):
                await client.auth.put_user(role, [f"{role}@*"])
                tokens[role] = (await client.auth.create_token(role)).text
        options = ("--yes", "--duration", "3")
        async with chaos(cluster, tmp_path / "a", *options, token=tokens["worker"]) as process:
            code, _, err = await ended(process)
        assert (code, "operator@*" in err) == (2, True), err
        async with chaos(cluster, tmp_path / "b", *options, token=tokens["operator"]) as process:
            code, printed, err = await ended(process)
        assert code == 0, printed + err
        assert f"at {cluster.endpoints}, with 1 node" in printed
        assert "no leader change" in printed
        assert await contents(cluster) == []


@pytest.mark.long
async def test_a_failing_fault_command_ends_the_run_and_its_daemon_stays(tmp_path: Path) -> None:
    pid_file = tmp_path / "pid"
    fault = f"sleep 300 & echo $! > {pid_file}; echo ssh failed; exit 255"
    options = ("--yes", "--duration", "600", "--fault-command", fault)
    async with (
        running(tmp_path / "cluster", 1) as cluster,
        chaos(cluster, tmp_path / "out", *options) as process,
    ):
        code, printed, _ = await ended(process)
    os.kill(int(pid_file.read_text()), signal.SIGKILL)  # raises if it was stopped
    assert code == 2
    assert "exited with code 255, so its fault may still be in effect" in printed
