"""docs/guides/grpc.md and its worker, against a real cluster."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from coord.client import Client
from coord.localcluster import LocalCluster
from scripts.lib.gen_proto import COMPILER, ROOT
from tests.support.grpc_stubs import NO_COMPILER, worker_environment
from tests.support.pages import Page
from tests.support.waiting import eventually

PAGE = Page("guides/grpc.md")
needs_compiler = pytest.mark.skipif(bool(NO_COMPILER), reason=NO_COMPILER)

# Each task reports its step and its effect, and the first one then waits to be let through.
PROGRAM = """
import sys, worker

def job(run, number):
    run.step("think", lambda: print("step", number, flush=True))
    run.once("pay", lambda: print("effect", number, flush=True))
    if number == 0:
        sys.stdin.readline()
    with run.lock("failover") as fence:
        run.step("put", lambda: run.put("failover/last", str(number), fence))
    if number == 1 and run.task.attempt == 1:
        raise OSError("try again")
    return number

worker.serve(sys.argv[1].split(","), "failover", {"job": job})
"""


@pytest.mark.slow
@pytest.mark.integration
@needs_compiler
@pytest.mark.skipif(
    not (shutil.which("grpcurl") and shutil.which("jq")), reason="needs grpcurl, jq"
)
def test_the_snippets_print_what_their_comments_say(cluster: LocalCluster, tmp_path: Path) -> None:
    """The fixture stands in for the first block, and the pinned compiler for pip."""
    start, install = PAGE.block("scripts/cluster up"), PAGE.block("pip install")
    script = "".join(block for block in PAGE.blocks("bash") if block not in (start, install))
    script = "trap 'kill $(jobs -p) 2>/dev/null || true' EXIT\n" + script
    environment = {
        "COORD_ENDPOINTS": ",".join(cluster.endpoints),
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "PYTHONPATH": str(COMPILER),
        "PYTHONSAFEPATH": "1",
        "PYTHONDONTWRITEBYTECODE": "1",
        "TMPDIR": str(tmp_path),
    }
    ended = subprocess.run(
        ["bash", "-eu", "-c", script],
        cwd=ROOT,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert ended.returncode == 0, ended.stdout + ended.stderr
    assert ended.stdout.splitlines() == re.findall(r"^# (.*)", script, re.MULTILINE)


@pytest.mark.slow
@pytest.mark.integration
@needs_compiler
async def test_the_worker_survives_a_leader_kill(
    default_cluster: LocalCluster, tmp_path: Path
) -> None:
    cluster, log = default_cluster, tmp_path / "log"
    leader = await asyncio.to_thread(cluster.wait_for_leader)
    at = cluster.node_ids.index(leader)
    endpoints = [*cluster.endpoints[at:], *cluster.endpoints[:at]]
    (tmp_path / "program.py").write_text(PROGRAM)
    environment = {**os.environ, **await asyncio.to_thread(worker_environment, tmp_path)}
    async with Client(cluster.endpoints, timeout_ms=60_000) as client:
        ids = [
            (await client.tasks.submit("failover", b"%d" % n, type="job")).task_id for n in range(3)
        ]
        with log.open("w") as out:
            worker = await asyncio.create_subprocess_exec(
                *(sys.executable, tmp_path / "program.py", ",".join(endpoints)),
                stdin=subprocess.PIPE,
                stdout=out,
                env=environment,
            )
        try:
            await eventually(lambda: "effect 0" in log.read_text(), timeout_s=60)
            await asyncio.to_thread(cluster.kill, leader)
            assert worker.stdin is not None
            worker.stdin.close()
            assert [await client.tasks.result(one, 60_000) for one in ids] == [b"0", b"1", b"2"]
            worker.terminate()
            assert await worker.wait() == 0
        finally:
            if worker.returncode is None:
                worker.kill()
                await worker.wait()
        assert [(await client.tasks.get(one)).attempt for one in ids] == [1, 2, 1]
    calls = [line for line in log.read_text().splitlines() if "OSError" not in line]
    assert calls == [f"{kind} {n}" for n in range(3) for kind in ("step", "effect")]
