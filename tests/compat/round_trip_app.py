"""The application of `test_round_trip.py`. It uses only what the last release offers.

A worker runs the handlers. `python app.py COUNT` is the client: it writes keys, takes locks and
keeps COUNT orders in flight until SIGTERM. With a COUNT of 0, it finishes all orders and exits.
Neither catches an error. `round_trip_ledger.py` describes the ledger that both append to."""

import asyncio
import json
import os
import random
import secrets
import signal
import sys
import time
from pathlib import Path

from agentnode import Agent, Context, TaskLockGrant
from coord.client import Client

agent = Agent(queue="upgraded", strict=True)
LEDGER = Path(os.environ["WORLD"]) / "ledger"
PAUSE_S = 0.1


def note(event: str, subject: str, detail: object = None) -> None:
    with LEDGER.open("a") as ledger:
        ledger.write(json.dumps([event, subject, time.time_ns() // 10**6, detail]) + "\n")


async def send(kind: str, name: str) -> str:
    """Return a new mark. One in eight is padded, so that the nodes store it outside their state."""
    mark = f"<{kind} {name} {secrets.token_hex(4)}>"
    note("sent", mark)
    return mark + (secrets.token_hex(2_500) if mark.endswith(("0>", "1>")) else "")


def acknowledged(value: str, detail: object = None) -> str:
    mark = value[: value.index(">") + 1]
    note("acknowledged", mark, detail)
    return mark


async def use(lock: str, fencing_token: int) -> None:
    note("entered", lock, fencing_token)
    await asyncio.sleep(0.01)
    note("left", lock, fencing_token)


async def pick(name: str, grant: TaskLockGrant) -> str:
    await use(grant.name, grant.fencing_token)
    return await send("pick", name)


@agent.task()
async def order(ctx: Context, name: str, request: str) -> str:
    """A finished run has no journal, so the result repeats its marks."""
    marks = [request, acknowledged(await ctx.step(send, "quote", name))]
    marks.append(acknowledged(await ctx.once(send, "deposit", name, key="deposit")))
    marks.append((await ctx.wait("ship"))[:100])
    async with ctx.lock(f"shelf-{name[0]}") as grant:
        marks.append(acknowledged(await ctx.step(pick, name, grant)))
    marks.append(acknowledged(await ctx.once(send, "balance", name, key="balance")))
    return await ctx.step(send, "result", name) + "".join(marks)


@agent.task()
async def guard(ctx: Context) -> None:
    async with ctx.lock("vault"):
        await ctx.wait("leave")


class Shop:
    """`open` has the task IDs of the orders that have not been shipped, by name."""

    def __init__(self, client: Client, count: int) -> None:
        self.client, self.count = client, count
        self.stopping = asyncio.Event()
        self.open: dict[str, str] = {}
        for line in LEDGER.read_text().split("\n")[:-1]:
            event, mark, _, task_id = json.loads(line)
            if event == "acknowledged" and mark.startswith("<submit "):
                self.open[mark.split()[1]] = task_id
            elif event == "acknowledged" and mark.startswith("<signal "):
                del self.open[mark.split()[1]]

    async def submit(self) -> None:
        name = secrets.token_hex(6)
        request = await send("submit", name)
        payload = json.dumps({"name": name, "request": request}).encode()
        task = await self.client.tasks.submit(
            "upgraded", payload, type="order", retention_ms=86_400_000
        )
        acknowledged(request, task.task_id)
        self.open[name] = task.task_id

    async def ship(self) -> None:
        """Choose at random, so that orders begin and end in every pair of phases."""
        task_id = self.open.pop(name := random.choice([*self.open]))
        await self.client.tasks.signal(task_id, "ship", value := await send("signal", name))
        acknowledged(value)
        acknowledged(json.loads(await self.client.tasks.result(task_id, 240_000)))

    async def reach_count(self) -> None:
        while len(self.open) < self.count:
            await self.submit()
        while self.open and not self.count:
            await self.ship()

    async def trade(self) -> None:
        while not self.stopping.is_set():
            await asyncio.gather(self.submit(), self.ship(), asyncio.sleep(4 * PAUSE_S))

    async def write(self, holder: str) -> None:
        while not self.stopping.is_set():
            grant = await self.client.locks.acquire("keys", holder=holder, wait_ms=240_000)
            await use("keys", grant.fencing_token)
            value = await send("put", key := secrets.token_hex(6))
            await self.client.kv.put(f"writes/{key}", value, fence=grant.fence)
            acknowledged(value)
            await self.client.locks.release(grant)
            await asyncio.sleep(PAUSE_S)


async def main(count: int) -> None:
    async with Client(timeout_ms=120_000, session_ttl_ms=120_000) as client:
        shop = Shop(client, count)
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, shop.stopping.set)
        await asyncio.gather(*(shop.reach_count() for _ in range(16)))
        if count:
            await asyncio.gather(shop.trade(), shop.trade(), shop.write("a"), shop.write("b"))


if __name__ == "__main__":
    asyncio.run(main(int(sys.argv[1])))
