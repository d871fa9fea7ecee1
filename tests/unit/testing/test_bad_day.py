"""Every kind of run survives worker kills, a lost leader, an edited prompt, a bad message and an
outage of three days, one after the other.

Each customer has three orders under one ordered key, with a bad message after the first. For each
order, a model drafts a letter, a person approves it, and a bank pays."""

from __future__ import annotations

import asyncio
import itertools
import json
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial

import pytest

from agentnode import Agent, Concurrency, Context, Node, PermanentError, Retry, days, key, service
from coord.client import OutputChunk, OutputEnd, TaskFailedError, TaskState
from coord.testing import LocalCluster

KINDS = ("task", "node", "child", "mailbox", "subscriber")
REMEDIES = ("rollback", "keep", "rerun")
BAD_TURN, LAST_TURN = -1, 2


@dataclass(frozen=True)
class Order:
    customer: str  # KIND-REMEDY-NUMBER
    turn: int

    @property
    def kind(self) -> str:
        return self.customer.partition("-")[0]


@service
class World:
    """The model and the bank, and all that was observed outside the cluster."""

    def __init__(self) -> None:
        self.model_responds, self.bank_responds = asyncio.Event(), asyncio.Event()
        self.bank_fails = False
        self.drafts: dict[Order, list[str]] = defaultdict(list)
        self.approved: dict[Order, str] = {}
        self.transfers: dict[Order, list[tuple[str, str]]] = defaultdict(list)  # key and letter
        self.task_ids: dict[Order, str] = {}
        self.served: set[Order] = set()
        self.out_of_order: list[Order] = []

    async def serve(self, ctx: Context, order: Order, write: Write) -> str:
        if order.turn == BAD_TURN:
            raise PermanentError("no such order")
        if order.turn and Order(order.customer, order.turn - 1) not in self.served:
            self.out_of_order.append(order)
        self.task_ids[order] = ctx.task_id

        async def model(prompt: str) -> str:
            text = f"{prompt} letter {len(self.drafts[order])} for {order}"  # differs on each call
            self.drafts[order].append(text)
            ctx.emit(text)
            await self.model_responds.wait()
            return text

        async def pay(letter: str) -> None:
            self.transfers[order].append((ctx.idempotency_key, letter))
            await self.bank_responds.wait()
            if self.bank_fails:
                raise ConnectionError("the bank has paid, but its response was lost")

        letter = await ctx.approve("letter", await write(ctx, model))
        await ctx.once(pay, letter, key="pay", repeatable=True)
        ctx.emit("paid")
        self.served.add(order)
        return letter


Model = Callable[[str], Awaitable[str]]
Write = Callable[[Context, Model], Awaitable[str]]


async def brief(ctx: Context, model: Model) -> str:
    return await ctx.step(model, "brief")


async def warm(ctx: Context, model: Model) -> str:
    return await ctx.step(model, "warm")


async def configured(prompt: str, ctx: Context, model: Model) -> str:
    return await ctx.step(model, prompt)


EDITS = {
    "code": (brief, warm),
    "setting": (partial(configured, "brief"), partial(configured, "warm")),
}


class Release:
    def __init__(self, world: World, write: Write) -> None:
        self.agent = agent = Agent()
        in_order = Concurrency(key("order.customer"), strategy="ordered")
        options = {"durable_output": True, "retry": Retry(2)}

        @agent.task(concurrency=in_order, **options)
        async def task(ctx: Context, order: Order) -> str:
            return await world.serve(ctx, order, write)

        @agent.task(**options)
        async def part(ctx: Context, order: Order) -> str:
            return await world.serve(ctx, order, write)

        @agent.workflow(concurrency=in_order)
        def workflow(order: Order) -> Node[str]:
            return part.node(order)

        @agent.task(concurrency=in_order, **options)
        async def parent(ctx: Context, order: Order) -> str:
            return await ctx.call(part, order)

        @agent.mailbox("desk", **options)
        async def desk(ctx: Context, letters: tuple[str, ...] = ()) -> tuple[str, ...]:
            order = await ctx.receive(returns=Order)
            letters = (*letters, await world.serve(ctx, order, write))
            if order.turn < LAST_TURN:
                ctx.restart(letters)
            return letters

        @agent.subscribe("orders", subscription="subscriber", **options)
        async def subscriber(ctx: Context, order: Order) -> str:
            return await world.serve(ctx, order, write)

        self.start = {"task": task.submit, "node": workflow.start, "child": parent.submit}


class Day:
    def __init__(self, cluster: LocalCluster, edit: str, copies: int) -> None:
        self.cluster, self.client, self.world = cluster, cluster.client, World()
        self.old, self.new = (Release(self.world, write) for write in EDITS[edit])
        names = itertools.product(KINDS, REMEDIES, map(str, range(copies)))
        self.customers = ["-".join(name) for name in names]
        self.handles = {}
        self.bad_requests = []
        self.work(self.old)

    def orders(self, turn: int, group: str = "") -> list[Order]:
        return [Order(one, turn) for one in self.customers if group in one]

    def work(self, release: Release) -> None:
        self.workers = self.cluster.work(release.agent, workers=2, slots=600)

    async def deploy(self, release: Release) -> None:
        await self.workers.stop()
        self.work(release)
        await self.cluster.advance(5)

    async def kill_workers_and_leader(self, then_responds: asyncio.Event) -> None:
        self.workers.kill()
        then_responds.set()
        await self.cluster.lose_leader(5)
        await self.cluster.advance(minutes=2)

    async def place(self, orders: Sequence[Order]) -> None:
        for order in orders:
            value, mailbox = "junk" if order.turn == BAD_TURN else order, f"desk/{order.customer}"
            if order.kind == "subscriber":
                await self.client.topics.publish("orders", value, key=order.customer)
            elif order.kind != "mailbox":
                self.handles[order] = await self.old.start[order.kind](order)
            elif order.turn == BAD_TURN:
                request = self.client.mailboxes.request(mailbox, value, wait_ms=days(1))
                self.bad_requests.append(asyncio.create_task(request))
            else:
                await self.client.mailboxes.send(mailbox, value)
        await self.cluster.advance(5)

    async def approve(self, orders: Sequence[Order], tone: str) -> None:
        tasks = self.client.tasks
        for order in orders:
            (request,) = await tasks.approvals(self.world.task_ids[order])
            self.world.approved[order] = await tasks.approval_content(request)
            assert self.world.approved[order].startswith(tone)
            await tasks.decide(
                request.task_id, "letter", approve=True, request_id=request.request_id
            )
        await self.cluster.advance(30)

    async def approve_and_park(self, orders: Sequence[Order]) -> None:
        await self.approve(orders, "brief")
        for order in orders:
            why = await self.client.tasks.explain(self.world.task_ids[order])
            assert "PARKED" in why.reasons, (order, why)
            assert order not in self.world.transfers

    async def resolve(self, orders: Sequence[Order], **remedy: bool) -> None:
        for order in orders:
            await self.client.tasks.resolve(self.world.task_ids[order], **remedy)
        await self.cluster.advance(30)

    async def retry(self, order: Order) -> None:
        task = await self.client.tasks.get(self.world.task_ids[order])
        assert (task.state, "response was lost" in task.last_error) == (TaskState.DEAD, True), order
        if order.kind == "node":
            await self.handles[order].redrive()
        else:
            await self.client.tasks.retry(task.task_id)
        if order.kind == "child":
            await self.client.tasks.retry(self.handles[order].task_id)

    async def run(self) -> None:
        world, orders = self.world, self.orders

        # The workers die while every first order is in its model call.
        for turn in 0, BAD_TURN, 1:
            await self.place(orders(turn))
        assert set(world.drafts) == set(orders(0))
        await self.kill_workers_and_leader(world.model_responds)
        assert {len(drafts) for drafts in world.drafts.values()} == {2}

        # An edited prompt is deployed and rolled back.
        world.bank_responds.set()
        await self.deploy(self.new)
        await self.approve_and_park(orders(0, "rollback"))
        await self.deploy(self.old)
        assert world.served == set(orders(0, "rollback"))

        # It is deployed again, and the workers die while the resolved runs are paying.
        resolved = orders(0, "keep") + orders(0, "rerun")
        await self.deploy(self.new)
        await self.approve_and_park(resolved)
        await self.cluster.lose_leader(5)
        world.bank_responds.clear()
        await self.resolve(orders(0, "keep"), keep=True)
        await self.resolve(orders(0, "rerun"), rerun=True)
        await self.approve(orders(0, "rerun"), "warm")
        await self.kill_workers_and_leader(world.bank_responds)
        assert {len(world.transfers[one]) for one in resolved} == {2}
        assert world.served == set(orders(0))
        await self.check_results(0)
        assert all(isinstance(one.exception(), TaskFailedError) for one in self.bad_requests)

        # The second orders die in an outage. Those that began during the rollback are kept first.
        world.bank_fails = True
        await self.approve_and_park(orders(1, "rollback"))
        await self.resolve(orders(1, "rollback"), keep=True)
        await self.approve(orders(1, "keep") + orders(1, "rerun"), "warm")
        await self.cluster.advance(days=3)
        world.bank_fails = False
        model_calls = sum(map(len, world.drafts.values()))
        for order in orders(1):
            await self.retry(order)
        await self.cluster.advance(30)
        assert sum(map(len, world.drafts.values())) == model_calls

        await self.place(orders(LAST_TURN))
        await self.approve(orders(LAST_TURN), "warm")
        await self.check_results(1, LAST_TURN)
        await self.check_dead_letters()
        self.check_payments()

    async def check_results(self, *turns: int) -> None:
        """Check that the results, the states and the output have only approved letters."""
        approved, outputs = self.world.approved, defaultdict(list)
        for order in itertools.chain(*map(self.orders, turns)):
            task_id = self.world.task_ids[order]
            outputs[task_id] += [approved[order], "paid"]
            if order in self.handles:
                assert await self.handles[order].result() == approved[order]
            elif order.kind == "subscriber":
                assert json.loads(await self.client.tasks.result(task_id)) == approved[order]
            elif order.turn == LAST_TURN:
                state = json.loads(await self.client.tasks.result(task_id))
                assert state == [approved[Order(order.customer, turn)] for turn in range(3)]
        for task_id, expected in outputs.items():
            *chunks, end = [event async for event in self.client.tasks.stream(task_id)]
            assert isinstance(end, OutputEnd)
            assert [
                one.value if isinstance(one, OutputChunk) else one for one in chunks
            ] == expected

    async def check_dead_letters(self) -> None:
        """Check that only the bad messages remain: a retry consumes its dead letter."""
        for order in self.orders(BAD_TURN, "mailbox"):
            (letter,) = await self.client.mailboxes.dead_letters(f"desk/{order.customer}")
            assert b"junk" in letter.value
        letters = await self.client.topics.dead_letters("orders", "subscriber", limit=1_000)
        senders = [one.customer for one in self.orders(BAD_TURN, "subscriber")]
        assert sorted(one.key for one in letters) == sorted(senders)

    def check_payments(self) -> None:
        world, keys = self.world, set()
        assert world.out_of_order == []
        for order, transfers in world.transfers.items():
            payment_key = transfers[0][0]
            assert set(transfers) == {(payment_key, world.approved[order])}, order
            keys.add(payment_key)
        assert len(keys) == len(world.served) == 3 * len(self.customers)


@pytest.mark.slow
@pytest.mark.parametrize("edit", ["code", "setting"])
async def test_a_bad_day(cluster: LocalCluster, edit: str) -> None:
    day = Day(cluster, edit, copies=1)
    await day.run()
    if edit == "code":  # only the kill and the rerun cost another model call
        for order, drafts in day.world.drafts.items():
            assert len(drafts) == 1 + (order.turn == 0) + (order in day.orders(0, "rerun")), order


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.timeout(1_800)
async def test_a_bad_day_with_a_thousand_runs_in_flight(cluster: LocalCluster) -> None:
    await Day(cluster, "code", copies=67).run()
