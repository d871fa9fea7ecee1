"""A lock passes on only when its work has stopped. Real workers run real shell scripts, which keep
a ledger of their own: see `tests/support/deploy_app.py`."""

import asyncio
import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from coord.client import Client, TaskSpec, TaskState
from tests.support.agent_processes import AgentProcess, agent
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.integration,
    pytest.mark.slow,
    pytest.mark.timeout(300),
    pytest.mark.skipif(sys.platform != "linux", reason="needs /proc"),
]

IN_COROUTINES = [f"deploy {one}" for one in ("thread", "nested", "pooled", "shell", "fed")]
UNKILLABLE = ["deploy session", "deploy killed", "plain_apart session"]
AWAITED = [*IN_COROUTINES, "deploy effect", "plain step"]
STOPPED = ["deploy exec", "plain exec"]
IN_ORDER, CUT_SHORT = ["start", "end", "next"], ["start", "next"]
WAITS = "waiting for work to stop"


class Deploys:
    """A case is a task type, a way of starting the script and, optionally, an event."""

    def __init__(self, client, folder):
        self.client, self.folder = client, folder
        shutil.copy(Path(__file__).parents[1] / "support/deploy_app.py", folder)
        self.env = os.environ | {"COORD_ENDPOINTS": client.endpoints[0]}
        self.env["AGENTNODE_WORKSPACE_DIR"] = str(folder / "workspaces")

    @contextlib.asynccontextmanager
    async def worker(self, *options, lease_ms=3_600_000):
        """By default, leases outlast the test, so only a confirmation lets a lock pass on."""
        options += ("--slots=50", f"--lease-ttl-ms={lease_ms}", "--drain-timeout-ms=0")
        async with agent(self.folder, "run", "deploy_app.py", *options, env=self.env) as one:
            await eventually(lambda: "leases are renewed" in one.log)
            yield one

    @contextlib.contextmanager
    def server(self):
        command, log = [sys.executable, "deploy_app.py"], self.folder / "server.log"
        with log.open("w") as out:
            env = self.env | {"PYTHONUNBUFFERED": "1"}
            process = subprocess.Popen(command, cwd=self.folder, env=env, stdout=out, stderr=out)
        with process:
            try:
                yield AgentProcess(process, log)
            finally:
                process.kill()

    def place(self, case):
        return self.folder / case.replace(" ", "-")

    def ledger(self, case):
        path = self.place(case) / "ledger"
        return path.read_text().split() if path.exists() else []

    async def submit(self, case, like=None, **options):
        kind, way, *event = (like or case).split()
        self.place(case).mkdir(exist_ok=True)
        payload = {"folder": str(self.place(case)), "way": way, "event": "".join(event)}
        spec = TaskSpec("default", json.dumps(payload).encode(), type=kind, **options)
        return (await self.client.tasks.submit_many([spec]))[0].task_id

    async def start(self, cases, **options):
        ids = [await self.submit(case, **options) for case in cases]
        await eventually(lambda: all(map(self.ledger, cases)))
        return ids

    async def successors(self, cases):
        """Submit the next holders, and return once each has asked for its lock."""
        ids = [await self.submit(case, "deploy thread") for case in cases]
        for one in ids:
            while (await self.client.tasks.get(one)).state in (TaskState.READY, TaskState.CLAIMED):  # noqa: ASYNC110
                await asyncio.sleep(0.05)
        return ids

    def go(self, cases):
        for case in cases:
            (self.place(case) / "go").touch()

    async def completed(self, ids):
        tasks = await self.client.tasks.wait(ids, timeout_ms=90_000)
        assert [one.state for one in tasks] == [TaskState.COMPLETED] * len(ids)
        return tasks

    async def call(self, kind):
        (task,) = await self.client.tasks.submit_many([TaskSpec("default", b"{}", type=kind)])
        return json.loads((await self.completed([task.task_id]))[0].result)

    def check(self, cases, expected):
        assert {one: self.ledger(one) for one in cases} == dict.fromkeys(cases, expected)


@pytest.fixture
async def deploys(tmp_path):
    async with local_node() as node, Client(node.address) as client:
        yield Deploys(client, tmp_path)
    for first in tmp_path.glob("*/first"):
        first.with_name("go").touch()


async def test_a_cancelled_run_keeps_its_lock_until_its_script_has_ended(deploys):
    awaited = [*AWAITED, *UNKILLABLE, "apart thread", "deploy thread waits", "parent thread"]
    stopped = [*STOPPED, "plain_apart step", "parent exec"]
    async with deploys.worker() as worker:
        for one in await deploys.start(awaited + stopped):
            await deploys.client.tasks.cancel(one)
        following = await deploys.successors(awaited)
        await deploys.completed(await deploys.successors(stopped))
        await eventually(lambda: worker.log.count(WAITS) >= len(awaited))
        deploys.go(awaited)
        await deploys.completed(following)
    deploys.check(awaited, IN_ORDER)
    deploys.check(stopped, CUT_SHORT)


async def test_the_retry_of_a_timed_out_attempt_waits_for_longer_than_a_lease(deploys):
    async with deploys.worker(lease_ms=6_000) as worker:
        ids = await deploys.start(AWAITED + STOPPED, attempt_timeout_ms=8_000)
        await eventually(lambda: worker.log.count(WAITS) >= len(AWAITED))
        (later,) = await deploys.client.tasks.submit_many(
            [TaskSpec("default", b"{}", type="unblock", delay_ms=7_000)]
        )
        await deploys.completed([later.task_id])  # by now, a lease has passed in cluster time
        deploys.check(AWAITED, ["start"])
        deploys.go(AWAITED)
        await deploys.completed(ids)
    deploys.check(AWAITED, IN_ORDER)
    deploys.check(STOPPED, CUT_SHORT)


@pytest.mark.parametrize("loop", ["uvloop", "asyncio"])
async def test_a_block_that_the_handler_leaves_waits_for_its_steps(deploys, loop):
    cases = [*(f"{one} race" for one in IN_COROUTINES), "deploy thread caught", "deploy impatient"]
    deploys.env["AGENTNODE_LOOP"] = loop
    async with deploys.worker():
        ids = await deploys.start([*cases, "deploy exec race"])
        ids += await deploys.successors(cases)
        await deploys.completed(await deploys.successors(["deploy exec race"]))
        deploys.go(cases)
        await deploys.completed(ids)
    deploys.check(cases, IN_ORDER)
    deploys.check(["deploy exec race"], CUT_SHORT)


async def test_a_drained_worker_ends_its_work_and_loses_no_lease(deploys):
    cases = [*AWAITED, *STOPPED, "apart killed"]
    async with deploys.worker() as first:
        ids = await deploys.start(cases)
        await deploys.start(["deploy thread fails"], max_attempts=1)
        (cancelled,) = await deploys.start(["deploy thread cancelled"])
        await deploys.client.tasks.cancel(cancelled)
        ids += await deploys.successors(["deploy thread cancelled", "deploy thread fails"])
        async with deploys.worker():
            first.signal(signal.SIGTERM)
            assert await first.wait(60) == 0
            tasks = await deploys.completed(ids)
    assert {(one.attempt, one.lost_leases, one.last_error) for one in tasks} == {(1, 0, "")}
    deploys.check([*cases, "deploy thread cancelled"], CUT_SHORT)
    assert set(deploys.ledger("deploy thread fails")) == {"start", "next"}


@pytest.mark.parametrize(
    "case",
    ["deploy session", pytest.param("deploy killed", marks=[pytest.mark.long, pytest.mark.gate])],
)
async def test_a_drained_worker_waits_for_work_that_its_exit_would_not_end(deploys, case):
    async with deploys.worker() as first:
        ids = await deploys.start([case])
        daemons = [psutil.Process(await deploys.call("daemon"))] if "session" in case else []
        first.signal(signal.SIGTERM)
        await eventually(lambda: "shutdown waits for running work" in first.log)
        async with deploys.worker():
            await deploys.call("unblock")
            deploys.go([case])
            await deploys.completed(ids)
    deploys.check([case], IN_ORDER)
    for one in daemons:
        assert one.status() != psutil.STATUS_ZOMBIE
        one.kill()


async def test_an_embedded_worker_waits_at_its_shutdown(deploys):
    with deploys.server() as server:
        ids = await deploys.start(AWAITED + STOPPED)
        server.signal(signal.SIGTERM)
        async with deploys.worker():
            await deploys.completed(ids[-len(STOPPED) :])
            await eventually(lambda: "shutdown waits for running work" in server.log)
            deploys.go(AWAITED)
            await deploys.completed(ids)
        assert await server.wait() == 0
    deploys.check(AWAITED[:-1], IN_ORDER)
    deploys.check(["plain step"], ["start", "end"])  # its outcome was still recorded
    deploys.check(STOPPED, CUT_SHORT)


async def test_a_crash_ends_the_commands_of_exec(deploys):
    cases = [*STOPPED, "apart exec"]
    async with deploys.worker() as first:
        ids = await deploys.start(cases)
        async with deploys.worker():
            first.signal(signal.SIGKILL)
            await deploys.completed(ids)
    deploys.check(cases, CUT_SHORT)


async def test_a_crash_of_an_embedded_worker_ends_them_too(deploys):
    with deploys.server():
        ids = await deploys.start(STOPPED)
    with deploys.server():
        await deploys.completed(ids)
    deploys.check(STOPPED, CUT_SHORT)


async def test_a_command_that_dies_with_its_service_is_not_recorded(deploys):
    async with deploys.worker() as first:
        ids = await deploys.start(STOPPED)
        for one in psutil.Process(first.pid).children(recursive=True):  # as systemd does
            with contextlib.suppress(psutil.NoSuchProcess):
                one.terminate()
        await deploys.completed(ids)
    deploys.check(STOPPED, CUT_SHORT)


async def test_after_the_limit_the_lock_passes_on_with_an_error(deploys):
    cases = ["deploy thread", "plain step", "apart thread", "deploy thread race"]
    async with deploys.worker("--stop-timeout-ms=500") as worker:
        ids = await deploys.start(cases)
        for one in ids[:-1]:
            await deploys.client.tasks.cancel(one)
        await deploys.completed([ids[-1], *await deploys.successors(cases)])
        deploys.check(cases, ["start", "overlap", "next"])  # so the ledger does notice an overlap
        deploys.go(cases)
    errors = [(await deploys.client.tasks.get(one)).stop_error for one in ids]
    step, limit = "step 'blocking'", " was still running after 0.5 s"
    assert [one.partition(limit)[0] for one in errors] == [step, "the handler", step, step]
    assert worker.log.count(limit) >= len(cases)


async def test_an_interrupted_command_does_not_overwrite_the_fallback(deploys):
    async with deploys.worker():
        ids = await deploys.start(["fall_back thread"])
        ids += await deploys.start(["fall_back shell"])
        await deploys.completed(ids[1:])
        deploys.go(["fall_back thread"])
        assert [json.loads(one.result) for one in await deploys.completed(ids)] == [
            "fallback\n"
        ] * 2
    deploys.check(["fall_back thread"], IN_ORDER)
    deploys.check(["fall_back shell"], CUT_SHORT)


async def test_a_handler_can_stop_the_thread_that_its_workspace_waits_for(deploys):
    async with deploys.worker():
        (task,) = await deploys.completed(await deploys.start(["cooperate thread"]))
    assert json.loads(task.result) == "True"


async def test_daemons_and_shared_servers_are_neither_awaited_nor_killed(deploys):
    async with deploys.worker():
        await deploys.client.tasks.cancel(*await deploys.start(["share cat"]))
        (second,) = await deploys.completed([await deploys.submit("share cat")])
        assert json.loads(second.result)
        attached, *daemons = await deploys.call("servers")
        daemons = [psutil.Process(pid) for pid in [*daemons, await deploys.call("lazy")]]
        await eventually(lambda: not os.path.exists(f"/proc/{attached}/exe"))
    states = [one.status() for one in daemons]
    for one in daemons:
        one.kill()
    assert psutil.STATUS_ZOMBIE not in states


@pytest.mark.parametrize("is_embedded", [False, True])
async def test_the_threads_of_one_run_do_not_stall_another(deploys, is_embedded):
    async with contextlib.AsyncExitStack() as stack:
        if is_embedded:
            stack.enter_context(deploys.server())
        else:
            await stack.enter_async_context(deploys.worker())
        ids = await deploys.start(["hog a", "hog b", "hog c"])
        await deploys.call("unblock")
        assert all(json.loads(one.result) for one in await deploys.completed(ids))
