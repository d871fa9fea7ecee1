"""The TypeScript transport uses one cluster, whatever its endpoints lead to."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from coord.client.kv import RANGE
from tests.support.client import fake_cluster
from tests.support.fake_identities import report, two_clusters
from tests.support.typescript import NODE, SDK, needs_typescript

pytestmark = [needs_typescript, pytest.mark.slow]

# It makes one read for each line of its input.
READS = """
import { createInterface } from "node:readline";
import { accessOf } from "./dist/credentials.js";
import * as pb from "./dist/protocol.js";
import { Transport } from "./dist/transport.js";
const transport = new Transport(accessOf({ endpoints: process.argv[1] }), 60_000, 60_000);
for await (const line of createInterface(process.stdin)) {
  const options = { timeoutMs: Number(line) };
  const read = transport.call(pb.KV.method.range, { key: Buffer.from("k") }, options);
  console.log(await read.then(() => "ok", (error) => `${error.reason}: ${error.message}`));
}
transport.close();
"""


@asynccontextmanager
async def reader_of(*nodes):
    command = NODE, "--input-type=module", "-e", READS, ",".join(one.address for one in nodes)
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        *command, cwd=SDK, env={}, stdin=pipe, stdout=pipe
    )

    async def read(timeout_ms=60_000):
        process.stdin.write(b"%d\n" % timeout_ms)
        return (await process.stdout.readline()).decode().strip()

    try:
        yield read
    finally:
        process.kill()
        await process.communicate()


@pytest.mark.parametrize(
    "other", [{"name": "staging"}, {"history_id": "b"}, {"epoch": "e1", "is_old": True}], ids=str
)
async def test_calls_fail_if_two_clusters_have_leaders(other):
    async with two_clusters(**other) as ([ours], [theirs]), reader_of(ours, theirs) as read:
        said = await read()
        assert said.startswith("MIXED_CLUSTERS: ")
        assert ours.address in said
        assert theirs.address in said
        assert await read() == said


async def test_a_deposed_leader_and_a_rebuilt_node_are_no_second_cluster():
    async with fake_cluster(3) as nodes, reader_of(*nodes) as read:
        report(nodes, epoch="e1", term=2)
        report(nodes[1:2], epoch="e1", role="leader")
        report(nodes[2:], history_id="", role="learner")
        assert await read() == "ok"


async def test_a_running_client_keeps_its_cluster_also_through_a_restore():
    async with (
        two_clusters(name="staging") as ([ours], [theirs]),
        reader_of(ours, theirs) as read,
    ):
        theirs.leads = False
        assert await read() == "ok"
        theirs.leads = True
        await ours.stop()
        assert 'but this client uses cluster "prod"' in await read(1_500)
        report([ours], epoch="e1", history_id="b")
        await ours.start()
        assert await read() == "ok"
        assert (ours.count(RANGE), theirs.count(RANGE)) == (2, 0)
