"""The overview's counts of what waits for a person, and the lists that they link to."""

from __future__ import annotations

import pytest

from agentnode import Agent, Context, Node, PermanentError
from coord.client import Client, Rule, TaskFailedError, TaskSpec
from coord.client.diagnosis.attention import count_attention
from coord.core.topics.queries import topic_step
from coord.node.rpc.services.tasks import search
from coord.node.rpc.services.topics import mailboxes
from tests.support.blobs import checked_state
from tests.support.dashboard import Dashboard, dashboard
from tests.support.parking import parked_run, worker

NOTHING = dict.fromkeys(
    ["Pending decisions", "Parked tasks", "Dead tasks", "Failed workflows", "Held mailboxes"], 0
)
agent = Agent()


@agent.task()
async def ask(ctx: Context, timeout_ms: int = 3_600_000) -> str:
    return await ctx.approve("reply", "text", timeout_ms=timeout_ms)


@agent.task()
async def fail() -> None:
    raise PermanentError("down")


@agent.workflow()
def failing() -> Node[None]:
    return fail.node()


@agent.workflow()
def asking() -> Node[None]:
    return fail.options(on_exhausted="ask").node()


@agent.mailbox("account")
async def account(ctx: Context) -> None:
    await ctx.reply(await ctx.receive_message(), "booked")
    await ctx.receive_message()
    raise PermanentError("refused")


async def counts(d: Dashboard) -> dict[str, int]:
    """Return the counts by label, after checking that each link lists as many rows."""
    page, found = await d.get("/"), {}
    for stat in page.all("div.stats")[0].all("div.stat"):
        (label,), (count,) = stat.texts("a"), stat.texts("strong")
        found[label] = int(count)
        assert len((await d.get(page.link(label))).all("tbody tr")) == found[label], label
    checked_state(d.cluster)
    return found


async def hold_mailbox(client: Client) -> None:
    await client.mailboxes.request("account/ann", 1)
    with pytest.raises(TaskFailedError):
        await client.mailboxes.request("account/ann", 2)


async def test_each_count_and_its_list_are_right_behind_a_backlog() -> None:
    async with dashboard() as d, worker() as parking:
        client = d.cluster.client
        d.cluster.work(agent)
        assert await counts(d) == NOTHING
        parked = await parked_run(parking)
        decided, cancelled, _ = await ask.submit(), await ask.submit(), await ask.submit(60_000)
        await failing.start()
        stuck = await asking.start()
        await hold_mailbox(client)
        await client.mailboxes.send("unread", 1)
        await client.tasks.submit_many([TaskSpec(f"backlog{n % 70}") for n in range(2_100)])
        await d.cluster.advance(1)
        assert await counts(d) == {
            "Pending decisions": 4,
            "Parked tasks": 1,
            "Dead tasks": 3,
            "Failed workflows": 1,
            "Held mailboxes": 1,
        }
        assert "held" in (await d.get("mailbox", name="account/ann")).texts("span.badge")
        async with Client(namespace="other") as other:
            assert set((await count_attention(other)).values()) == {0}

        await decided.decide("reply")
        await cancelled.cancel()
        await stuck.cancel()
        await client.tasks.resolve(parked, keep=True)
        await client.mailboxes.discard_dead_letters("account/ann")
        await d.cluster.advance(60)  # the third request times out
        left = {label for label, count in (await counts(d)).items() if count}
        assert left == {"Dead tasks", "Failed workflows"}


async def test_a_user_gets_only_counts_of_what_they_may_read() -> None:
    async with dashboard(roles=["worker", "submitter"]) as d:
        auth = d.cluster.client.auth
        d.cluster.work(agent)
        await ask.submit()
        await asking.start()
        await failing.start()
        await d.cluster.advance(1)
        rights = {"queue:default": 1, "queue:other": 0, "workflow:asking": 1, "workflow:failing": 0}
        for number, (rule, pending) in enumerate(rights.items()):
            await auth.put_role(f"role{number}", Rule.parse(f"read {rule}"))
            await d.log_in_as(f"role{number}", user=f"user{number}")
            assert await counts(d) == {"Pending decisions": pending}


async def test_one_step_of_a_search_reaches_dead_and_parked_tasks(monkeypatch) -> None:
    monkeypatch.setattr(search, "MAX_STEPS", 1)
    async with dashboard() as d, worker() as parking:
        tasks = d.cluster.client.tasks
        d.cluster.work(agent)
        parked, dead = await parked_run(parking), await fail.submit()
        await tasks.submit_many([TaskSpec(f"backlog{n % 70}") for n in range(2_100)])
        await d.cluster.advance(1)
        assert dead.task_id in (await d.get((await d.get("/")).link("Dead tasks"))).text
        assert [one.task_id for one in (await tasks.search(parked=True)).tasks] == [parked]


async def test_held_mailboxes_are_found_on_a_node_that_ignores_the_filter(monkeypatch) -> None:
    monkeypatch.setattr(mailboxes, "topic_step", lambda *a, held: topic_step(*a, held=False))
    async with dashboard() as d:
        client = d.cluster.client
        d.cluster.work(agent)
        await client.mailboxes.send("a", 1)
        await hold_mailbox(client)
        found = await client.mailboxes.list(held=True, limit=1)
        assert [one.name for one in found] == ["account/ann"]
