"""docs/guides/grpc.md and its workers, against a real cluster."""

from __future__ import annotations

import asyncio
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import patch

import grpc
import pytest

from coord.client import Client
from coord.common.pointers import CHUNK_BYTES, parse, pointer_to
from coord.localcluster import LocalCluster, free_base_port
from tests.support.faults import STEADY
from tests.support.grpc_stubs import EXAMPLE, copy_example, worker_environment
from tests.support.pages import Page
from tests.support.rpc import local_node
from tests.support.typescript import NODE, SDK, needs_typescript
from tests.support.waiting import eventually

PAGE = Page("guides/grpc.md")
CONTRACT = Page("reference/worker-contract.md")

# Each task reports its step and its effect, and the first one then waits to be let through.
PROGRAM = """
import os, sys, worker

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

worker.serve(os.environ["COORD_ENDPOINTS"].split(","), "failover", {"job": job})
"""

# The first task waits to be let through, and the second one fails once.
NODE_PROGRAM = """
import { text } from "node:stream/consumers";
import { serve } from "./worker.mjs";

await serve("node-failover", {
  async job(number, signal, task) {
    if (number === 1 && task.attempt === 1) throw new Error("try again");
    console.log("effect", number);
    if (number === 0) await text(process.stdin);
    return number;
  },
});
"""

# Prints the bytes of payload in a reply to Wait, or the error's code and reason.
WAITING_PROGRAM = """
import { call } from "./worker.mjs";

for (const ids of process.argv.slice(2)) {
  await call("Tasks/Wait", { task_ids: ids.split(",") }).then(
    ({ tasks }) => console.log(tasks.reduce((sum, task) => sum + task.spec.payload.length, 0)),
    (error) => console.log(error.code, error.reason),
  );
}
"""


@pytest.fixture
def example(tmp_path: Path) -> Path:
    """The TypeScript SDK's lock file pins both packages that the guide installs."""
    return copy_example(tmp_path, SDK / "node_modules")


@pytest.fixture
def cluster_script(tmp_path: Path) -> Iterator[None]:
    """Write a `scripts/cluster` that installs nothing. Its cluster has a dead node, and no
    elections, which `grpcurl` would not retry."""
    cluster = LocalCluster(tmp_path / "cluster", base_port=free_base_port(3), settings=STEADY)
    names = "PYTHONPATH", "PYTHONPYCACHEPREFIX"
    variables = [f"{name}={os.environ.get(name, '')}" for name in names]
    local = shlex.join(["env", *variables, sys.executable, "-m", "coord.cli", "local"])
    local += f' "$@" --dir {shlex.quote(str(cluster.directory))}'
    (script := tmp_path / "scripts/cluster").parent.mkdir()
    script.write_text(f'#!/bin/sh\nif [ "$1" = up ]; then {local} --no-web >&2; else {local}; fi\n')
    script.chmod(0o755)
    try:
        cluster.up()
        cluster.kill(min(set(cluster.node_ids) - {cluster.wait_for_leader()}))
        yield
    finally:
        cluster.down(grace_ms=0, wipe=True)


def test_the_page_shows_the_whole_node_worker() -> None:
    handlers, *parts = PAGE.blocks("js")
    assert handlers == (EXAMPLE / "count.mjs").read_text()
    assert "\n".join(parts) == (EXAMPLE / "worker.mjs").read_text().partition("\n\n")[2]


def test_the_page_installs_the_versions_that_are_tested() -> None:
    pinned = json.loads((SDK / "package-lock.json").read_text())["packages"]
    wanted = dict(re.findall(r"(@grpc/[\w-]+)@(\S+)", PAGE.block("npm install")))
    assert len(wanted) == 2
    for name, version in wanted.items():
        assert pinned[f"node_modules/{name}"]["version"].startswith(f"{version}.")


@pytest.mark.slow
@pytest.mark.integration
@needs_typescript
@pytest.mark.skipif(
    not (shutil.which("grpcurl") and shutil.which("jq")), reason="needs grpcurl, jq"
)
@pytest.mark.usefixtures("example", "cluster_script")
def test_the_snippets_print_what_their_comments_say(tmp_path: Path) -> None:
    """The reader leaves a task and a lease behind, and then starts again.
    Pinned packages stand in for npm and pip."""
    installs = PAGE.block("npm install"), PAGE.block("pip install")
    start, rpc, submit, claim, *rest = (one for one in PAGE.blocks("bash") if one not in installs)
    script = "".join([start, rpc, submit, submit, claim, submit, claim, *rest])
    script = script.replace("/tmp/grpc-worker/bin/python", shlex.quote(sys.executable))
    environment = {
        "PATH": f"{Path(NODE).parent}{os.pathsep}{os.environ['PATH']}",
        "PYTHONSAFEPATH": "1",
        "TMPDIR": str(tmp_path),
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    ended = subprocess.run(
        ["bash", "-eu", "-c", "trap 'kill $(jobs -p) 2>/dev/null || true' EXIT\n" + script],
        cwd=tmp_path,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert ended.returncode == 0, ended.stdout + ended.stderr
    assert ended.stdout.splitlines() == re.findall(r"^# (.*)", script, re.MULTILINE)


@pytest.mark.slow
@pytest.mark.integration
@needs_typescript
async def test_the_node_worker_receives_the_largest_reply_to_wait(
    cluster: LocalCluster, example: Path
) -> None:
    size = 1_000_000
    async with Client(cluster.endpoints, timeout_ms=60_000) as client:
        ids = [(await client.tasks.submit("large", bytes(size))).task_id for _ in range(9)]
    (example / "program.mjs").write_text(WAITING_PROGRAM)

    async def wait(*counts: int) -> list[str]:
        command = [NODE, example / "program.mjs", *(",".join(ids[:count]) for count in counts)]
        environment = {"COORD_ENDPOINTS": ",".join(cluster.endpoints)}
        printed = await asyncio.to_thread(subprocess.check_output, command, env=environment)
        return printed.decode().splitlines()

    exhausted = grpc.StatusCode.RESOURCE_EXHAUSTED.value[0]
    assert await wait(8, 9) == [str(8 * size), f"{exhausted} MESSAGE_TOO_LARGE"]
    worker = example / "worker.mjs"
    worker.write_text(re.sub(r".*max_receive_message_length.*", "", worker.read_text()))
    assert await wait(5) == [f"{exhausted} undefined"]


@pytest.mark.integration
async def test_the_documented_ping_interval_is_that_of_the_node() -> None:
    with patch.object(grpc.aio, "server", wraps=grpc.aio.server) as server:
        async with local_node():
            options = dict(server.call_args.kwargs["options"])
    minimum_ms = options["grpc.http2.min_ping_interval_without_data_ms"]
    assert f"at least {minimum_ms / 1_000:g} s between pings" in CONTRACT.text
    assert f"pings more often than every {minimum_ms / 1_000:g} s" in PAGE.text
    assert int(re.findall(r'keepalive_time_ms": (\w+)', PAGE.text)[0]) > minimum_ms
    assert options["grpc.keepalive_permit_without_calls"]
    assert "grpc.http2.max_ping_strikes" not in options  # the contract describes the default


async def run_through_a_leader_kill(
    cluster: LocalCluster, queue: str, program: Path, environment: dict[str, str]
) -> list[str]:
    """Give a worker three tasks, and kill the leader that it is connected to during the first.
    Return the lines that it has printed."""
    log = program.with_name("log")
    leader = await asyncio.to_thread(cluster.wait_for_leader)
    at = cluster.node_ids.index(leader)
    endpoints = ",".join([*cluster.endpoints[at:], *cluster.endpoints[:at]])
    async with Client(cluster.endpoints, timeout_ms=60_000) as client:
        ids = [(await client.tasks.submit(queue, b"%d" % n, type="job")).task_id for n in range(3)]
        with log.open("w") as out:
            worker = await asyncio.create_subprocess_exec(
                *(sys.executable if program.suffix == ".py" else NODE, program),
                stdin=subprocess.PIPE,
                stdout=out,
                env={**environment, "COORD_ENDPOINTS": endpoints},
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
    return log.read_text().splitlines()


@pytest.mark.slow
@pytest.mark.integration
@needs_typescript
async def test_the_node_worker_survives_a_leader_kill(
    default_cluster: LocalCluster, example: Path
) -> None:
    (program := example / "program.mjs").write_text(NODE_PROGRAM)
    printed = await run_through_a_leader_kill(default_cluster, "node-failover", program, {})
    assert sorted(printed) == ["effect 0", "effect 1", "effect 2"]


@pytest.mark.slow
@pytest.mark.integration
async def test_the_python_worker_survives_a_leader_kill(
    default_cluster: LocalCluster, tmp_path: Path
) -> None:
    (program := tmp_path / "program.py").write_text(PROGRAM)
    environment = {**os.environ, **await asyncio.to_thread(worker_environment, tmp_path)}
    printed = await run_through_a_leader_kill(default_cluster, "failover", program, environment)
    calls = [line for line in printed if "OSError" not in line]
    assert calls == [f"{kind} {n}" for n in range(3) for kind in ("step", "effect")]


def test_the_contract_describes_a_pointer() -> None:
    section = Page("reference/worker-contract.md", "Large values").text
    rows = re.findall(r"^\| (\d+).(\d+) \|", section, re.MULTILINE)
    pointer = pointer_to(bytes(range(32)), 2_000_000)
    marker, digest, size = (pointer[int(first) : int(last) + 1] for first, last in rows)
    assert f"`{marker.hex()}`" in section
    assert (digest.hex(), int.from_bytes(size, "big")) == parse(pointer)
    assert f"{CHUNK_BYTES // 1024} KiB" in section
