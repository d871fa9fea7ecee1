"""Recorded inputs together with quotas, mailboxes, access rules, erasure and upgrades."""

from __future__ import annotations

import asyncio

import pytest

from agentnode import Agent, Context
from coord.client import Client, NotFoundError, PermissionDeniedError
from coord.client.runs.input_reading import read_inputs
from tests.support.blobs import checked_state
from tests.support.deployments import checked_cluster
from tests.support.pages import Shell
from tests.unit.agentnode.replay.test_record_inputs import ask, noise, recorded

MIB = 1 << 20
agent = Agent(record_inputs=True)


@agent.task()
async def talk(ctx: Context, turns: int, size: int, waits: bool = False) -> None:
    for turn in range(turns):
        await ctx.step(ask, noise(turn, size))
        if waits and not turn:
            await ctx.wait("next")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("resource", "turns", "size"), [("disk", 15, 100_000), ("memory", 200, 700)]
)
async def test_inputs_take_nothing_from_the_quotas_of_the_cluster(
    resource: str, turns: int, size: int, capsys: pytest.CaptureFixture[str]
) -> None:
    async with checked_cluster() as cluster:
        option = "--disk" if resource == "disk" else ""
        await Shell(cluster.client.endpoints).run(f"coord quota set {option} 1MiB")
        cluster.work(agent)
        handle = await talk.submit(turns, size)
        await handle.result()
        first, *_, last = await recorded(cluster, handle.task_id)
        assert (first, last) == ({"prompt": noise(0, size)}, "the space for inputs was used up")
        assert "the space for inputs is used up" in capsys.readouterr().out
        assert MIB // 11 < checked_state(cluster).task_tables.input_sizes.total < MIB // 3
        memory, disk = (await cluster.client.cluster.quota()).usage
        assert (disk.bytes, sum(dict(memory.used_by).values())) == (0, memory.bytes)
        await cluster.advance(hours=1)
        handle = await talk.submit(1, size)
        await handle.result()
        assert await recorded(cluster, handle.task_id) == [first]


async def test_an_alarm_drops_inputs_and_later_ones_do_not_build_on_them() -> None:
    growing = Agent(record_inputs=True)
    prompts = ["".join(noise(part, 5_000) for part in range(count)) for count in (1, 2, 3)]

    @growing.task()
    async def converse(ctx: Context) -> None:
        for prompt in prompts:
            await ctx.step(ask, prompt)
            await asyncio.sleep(10)  # the same attempt continues

    async with checked_cluster() as cluster:
        client, shell = cluster.client, Shell(cluster.client.endpoints)
        for seed in range(3):
            await client.tasks.submit("backlog", noise(seed, 250_000).encode())
        cluster.work(growing)
        handle = await converse.submit()
        await cluster.advance(5)
        await shell.run("coord quota set --disk 1MiB")
        assert (await client.cluster.quota()).usage[1].alarm
        await cluster.advance(10)
        await shell.run("coord quota set --disk 1GiB")
        await handle.result()
        assert await recorded(cluster, handle.task_id) == [
            {"prompt": prompts[0]},
            "the space for inputs was used up",
            {"prompt": prompts[2]},
        ]


async def test_the_state_holds_the_conversation_of_a_mailbox_agent_once() -> None:
    chatting, said = Agent(record_inputs=True), [noise(turn) for turn in range(12)]

    @chatting.mailbox("chat")
    async def chat(ctx: Context, earlier: str = "") -> None:
        message = await ctx.receive_message(returns=str)
        for purpose in "plan", "answer":
            await ctx.step(ask, earlier + message.value, purpose)
        await ctx.reply(message, ctx.task_id)
        if message.value != said[-1]:
            ctx.restart(earlier + message.value)

    async with checked_cluster() as cluster:
        cluster.work(chatting)
        for text in said:
            task_id = (await cluster.client.mailboxes.request("chat", text)).json()
        await cluster.advance(5)
        assert [one["prompt"] for one in await recorded(cluster, task_id)] == ["".join(said)] * 2
        size = checked_state(cluster).task_tables.input_sizes.total
        assert size < 600 * len(said)
        assert (
            sum(one.input_bytes for one in (await cluster.client.history.get(task_id)).steps)
            == size
        )


async def test_only_readers_of_the_queue_see_inputs() -> None:
    async with checked_cluster(roles=["worker"]) as cluster:
        auth, tokens = cluster.client.auth, []
        for queue in "default", "other":
            await auth.put_role(f"of-{queue}", [f"read queue:{queue}"])
            await auth.put_user(queue, [f"of-{queue}"])
            tokens.append((await auth.create_token(queue)).text)
        cluster.work(agent)
        handle = await talk.submit(1, 5_000)
        await handle.result()
        async with Client(token=tokens[0]) as reader, Client(token=tokens[1]) as neighbor:
            for _ in "live", "purged":
                found = await read_inputs(reader, handle.task_id)
                assert found.of(1) == ({"prompt": noise(0, 5_000)}, "")
                with pytest.raises(PermissionDeniedError):
                    await read_inputs(neighbor, handle.task_id)
                await cluster.advance(hours=2)


async def test_erasure_removes_the_inputs_of_waiting_and_finished_runs() -> None:
    async with checked_cluster() as cluster:
        cluster.work(agent)
        hers = talk.options(labels={"user": "annika"})
        handles = [await hers.submit(2, 5_000, waits) for waits in (False, True)]
        await cluster.advance(120)
        assert checked_state(cluster).ctx.refs.count == 3
        await Shell(cluster.client.endpoints).run("coord erase --label user=annika --yes --wait")
        assert checked_state(cluster).ctx.refs.count == 0
        for handle in handles:
            with pytest.raises(NotFoundError):
                await read_inputs(cluster.client, handle.task_id)
