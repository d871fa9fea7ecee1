"""Many runs stay right through a crash and then a deploy, although they share a semaphore.

A run collects quotes concurrently, each under a permit. It charges, waits for a signal and ships,
and refunds if shipping keeps failing. The second release adds a supplier behind `ctx.patched`."""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass

import pytest
from pydantic import SecretStr

from agentnode import Agent, Context, Retry, current_context, days, gather, minutes
from coord.core.invariants import check_state
from coord.testing import LocalCluster
from tests.support.offline import checked

SUPPLIERS = {"acme": 7, "globex": 3}  # with the seconds that a quote takes
ADDED_SUPPLIER = {"initech": 5}
TRIES = 3


class World:
    """What the services have seen. The lists are by order."""

    def clear(self) -> None:
        self.quotes = defaultdict(list)
        self.shipping_keys = defaultdict(list)
        self.ledger = defaultdict(list)


world = World()


@dataclass
class Shop:
    api_key: SecretStr

    async def quote(self, order: int, supplier: str, seconds: int) -> str:
        await asyncio.sleep(seconds)
        world.quotes[order].append(offer := f"{supplier} {len(world.quotes[order])}")
        return offer

    async def book(self, order: int, action: str, offers: list[str]) -> None:
        entry = action, offers, current_context().idempotency_key
        if entry not in world.ledger[order]:
            world.ledger[order].append(entry)

    async def ship(self, order: int, offers: list[str]) -> None:
        """Fail once for every order, and always for every third."""
        world.shipping_keys[order].append(current_context().idempotency_key)
        if order % 3 == 0 or len(world.shipping_keys[order]) == 1:
            raise ConnectionError("the carrier is down")
        await self.book(order, "shipped", offers)


def release(name: str, semaphore: asyncio.Semaphore):
    """Each release also rotates the API key."""
    agent = Agent(queue="shop")
    shop = Shop(SecretStr(f"key of the {name} release"))

    @agent.task(retention_ms=days(1))
    async def buy(ctx: Context, order: int) -> tuple[str, list[str]]:
        async def quote(supplier: str, seconds: int) -> str:
            async with semaphore:
                return await ctx.step(shop.quote, order, supplier, seconds)

        suppliers = dict(SUPPLIERS)
        if name == "second" and await ctx.patched("initech"):
            suppliers |= ADDED_SUPPLIER
        offers = await asyncio.gather(*(quote(*one) for one in suppliers.items()))
        await ctx.once(shop.book, order, "charged", offers, key="charge", repeatable=True)
        await ctx.wait("packed")
        try:
            with ctx.retrying(Retry(TRIES, backoff_initial_ms=minutes(20))):
                await ctx.step(shop.ship, order, offers)
        except ConnectionError:
            await ctx.once(shop.book, order, "refunded", offers, key="refund", repeatable=True)
            return "refunded", offers
        return "shipped", offers

    return agent, buy


async def until(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(3_600):
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(1)


@pytest.mark.slow
@pytest.mark.timeout(1_800)
@pytest.mark.parametrize("runs", [12, pytest.param(1_000, marks=pytest.mark.long)])
async def test_runs_that_share_a_semaphore_survive_a_crash_and_a_deploy(runs):
    world.clear()
    permits, capacity = max(2, runs // 50), {"workers": 2, "slots": runs // 2}
    semaphore = asyncio.Semaphore(permits)
    first, buy = release("first", semaphore)
    second, _ = release("second", asyncio.Semaphore(permits))
    async with LocalCluster() as cluster:
        client, workers = cluster.client, cluster.work(first, name="first", **capacity)
        handles = await buy.map(range(runs))
        held_back = handles[1::2]
        for handle in handles[::2]:
            await handle.signal("packed")

        async def assert_all_in_flight() -> None:
            """Some runs queue for a permit, some back off, and some wait for their signal."""
            tasks = await client.tasks.list("shop", limit=runs)
            assert Counter(task.finished for task in tasks) == {False: runs}
            assert semaphore.locked()
            assert world.shipping_keys

        await until(lambda: len(world.shipping_keys) >= runs // 20 + 1)
        await assert_all_in_flight()
        workers.kill()
        await cluster.lose_leader(3)

        quoted = sum(map(len, world.quotes.values()))
        await until(lambda: sum(map(len, world.quotes.values())) > quoted + permits)
        await assert_all_in_flight()
        report = await checked(client, second)
        assert report.is_safe, report.groups
        cluster.work(second, name="second", **capacity)
        await workers.stop()

        for handle in held_back:
            await handle.signal("packed")
        await cluster.advance(hours=2)
        tasks = await client.tasks.list("shop", limit=runs)
        assert Counter(task.parked or task.state.name for task in tasks) == {"COMPLETED": runs}
        results = await gather(*handles)
        check_state(cluster._server.state_machine.state)

    for order, (ending, offers) in enumerate(results):
        assert ending == ("shipped" if order % 3 else "refunded")
        assert [one[:2] for one in world.ledger[order]] == [("charged", offers), (ending, offers)]
        keys = world.shipping_keys[order]
        assert keys == keys[:1] * (2 if order % 3 else TRIES)
        # Only a quote that the crash or the deploy interrupted before its record is repeated.
        assert set(offers) <= set(world.quotes[order])
    repeated = sum(map(len, world.quotes.values())) - sum(len(offers) for _, offers in results)
    assert repeated <= 2 * permits
    assert {len(offers) for _, offers in results} == {2, 3}
