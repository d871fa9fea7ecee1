"""TypeScript workers on three nodes with TLS, while workers and leaders fail."""

import asyncio
import json
import subprocess
from collections import Counter

import pytest

from coord.client import Client, TaskSpec
from coord.localcluster import LocalCluster, free_base_port
from coord.security.credentials import load_credentials
from tests.support.typescript import needs_typescript
from tests.support.waiting import eventually

pytestmark = [needs_typescript, pytest.mark.slow]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    directory = tmp_path_factory.mktemp("typescript") / "cluster"
    cluster = LocalCluster(directory, nodes=3, base_port=free_base_port(3), secure=True)
    try:
        cluster.up()
        yield cluster
    finally:
        cluster.down(grace_ms=0, wipe=True)


async def test_a_worker_needs_a_valid_token_of_this_cluster(cluster, workers, capfd):
    kind, fingerprint, secret = load_credentials(cluster.credentials_file).token.split(".")
    for token, message in [
        (f"{kind}.{'A' * len(fingerprint)}.{secret}", "belongs to a different cluster"),
        (f"{kind}.{fingerprint}.{'A' * len(secret)}", "UNAUTHENTICATED"),
    ]:
        worker = workers.start(",".join(cluster.endpoints), {"COORD_TOKEN": token})
        assert await asyncio.to_thread(subprocess.Popen.wait, worker, 60) == 1
        errors = capfd.readouterr().err
        assert message in errors
        assert token not in errors


@pytest.mark.parametrize(
    ("runs", "fault"), [(50, "pause"), pytest.param(1_000, "kill", marks=pytest.mark.long)]
)
async def test_runs_survive_the_loss_of_a_worker_and_the_leader(cluster, workers, runs, fault):
    await asyncio.to_thread(cluster.up)
    endpoints, file = ",".join(cluster.endpoints), cluster.credentials_file
    options = {"slots": runs, "leaseMs": 4_000}
    doomed = workers.start(endpoints, {"COORD_TOKEN": load_credentials(file).token}, **options)
    async with Client(endpoints, credentials=file) as client:
        specs = [TaskSpec(workers.queue, b"%d" % one, type="load") for one in range(runs)]
        ids = [task.task_id for task in await client.tasks.submit_many(specs)]
        await eventually(lambda: len(workers.ledger()) >= runs)
        doomed.kill()
        workers.start(endpoints, {"COORD_CREDENTIALS": str(file)}, **options)
        await eventually(lambda: len(workers.ledger()) >= 2 * runs)
        leader = await asyncio.to_thread(cluster.wait_for_leader)
        workers.open("load")
        await eventually(lambda: any(line.startswith("paid") for line in workers.ledger()))
        await asyncio.to_thread(getattr(cluster, fault), leader)
        tasks = await client.tasks.wait(ids, timeout_ms=120_000)
        await asyncio.to_thread(cluster.kill if fault == "pause" else cluster.start, leader)
    assert [json.loads(task.result) for task in tasks] == [45 * one for one in range(runs)]
    effects = Counter(line for line in workers.ledger() if not line.startswith("waiting"))
    assert effects == Counter(f"paid {one}" for one in range(runs))


async def test_a_stream_continues_after_a_failover(cluster, workers):
    await asyncio.to_thread(cluster.up)
    endpoints, file = ",".join(cluster.endpoints), cluster.credentials_file
    workers.start(endpoints, {"COORD_CREDENTIALS": str(file)})
    async with Client(endpoints, credentials=file) as client:
        talk = await client.tasks.submit(workers.queue, type="talk")
        payload = json.dumps(talk.task_id).encode()
        listen = await client.tasks.submit(workers.queue, payload, type="listen")
        await eventually(workers.ledger)
        await asyncio.to_thread(lambda: cluster.kill(cluster.wait_for_leader()))
        workers.open("talk")
        heard = await client.tasks.result(listen.task_id, timeout_ms=60_000)
    assert json.loads(heard) == ["before", "after"]
