"""Recorded inputs with handlers in processes, and with nodes on disks."""

import pytest

from coord.client import Client, JournalState, JournalWrite
from coord.client.runs.input_reading import read_inputs
from coord.client.runs.inputs import StepInputs, compress
from tests.support.agent_processes import agent
from tests.support.backup_files import restore_into
from tests.support.disk_nodes import DiskNodes
from tests.support.rpc import local_node
from tests.support.waiting import eventually
from tests.unit.agentnode.replay.test_record_inputs import noise

pytestmark = [pytest.mark.integration, pytest.mark.slow]

APP = """
from pathlib import Path
from agentnode import Agent, TaskContext

agent = Agent(record_inputs=True)


@agent.task(process=True)
def work(ctx: TaskContext) -> None:
    ctx.step(len, list(range(1000)))
    if not Path("failed").exists():
        Path("failed").touch()
        raise OSError("try again")
    ctx.step(len, list(range(1001)))
"""


async def test_a_retry_in_a_process_builds_on_an_earlier_input(tmp_path):
    (tmp_path / "app.py").write_text(APP)
    async with (
        local_node() as node,
        Client(node.address) as client,
        agent(tmp_path, "run", "app.py", "--endpoints", node.address),
    ):
        task_id = (await client.tasks.submit("default", b"", type="work")).task_id
        await client.tasks.result(task_id, timeout_ms=60_000)
        entries = await client.journal.read(task_id)
    assert StepInputs(entries).of(len(entries)).value == {"obj": list(range(1001))}
    assert entries[-1].input_bytes < 100


async def test_kept_and_dropped_inputs_survive_a_restart_and_a_restore(tmp_path):
    prompts, ids, outcome = [noise(at, 150_000) for at in range(3)], [], b"compressed" * 2_000

    async def check(client):
        *kept, dropped = [(await read_inputs(client, one)).of(1) for one in ids]
        assert [one.value["prompt"] for one in kept] == prompts[:2]
        assert dropped.problem == "the space for inputs was used up"
        assert (await client.journal.read(ids[2]))[0].outcome == outcome

    async with DiskNodes(tmp_path) as nodes:
        await nodes.serving()
        async with nodes.client() as client:
            await client.cluster.set_disk_quota(1 << 20)
            claimed = []
            for prompt in prompts:
                ids.append((await client.tasks.submit("q", b"", retention_ms=1)).task_id)
                claimed += await client.tasks.claim(["q"], lease_ttl_ms=600_000)
                stored, _ = compress(b'{"prompt":"%b"}' % prompt.encode(), None)
                item = JournalWrite(JournalState.STEP, "ask", outcome, input=stored)
                await client.journal.write(claimed[-1], [item])
            await client.tasks.complete(claimed[0])  # only the history keeps this one
            await eventually(lambda: len(nodes.nodes["n1"].server.backend.state.tasks) == 2)
            await check(client)
            backup = await client.backups.create(tmp_path / "backups", history=True)
        for is_restored in False, True:
            await nodes.stop()
            if is_restored:
                restore_into(nodes, backup.path)
            await nodes.serving()
            async with nodes.client() as client:
                await check(client)
