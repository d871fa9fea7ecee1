"""What `agent.serve` does with a run after an edit of its source. Each deploy imports the same
file again."""

import asyncio
import json
import os
import sys
from contextlib import asynccontextmanager
from importlib.util import module_from_spec, spec_from_file_location

import pytest

from agentnode import Agent
from coord.client import Client
from coord.core.base.levels import SPARING_LEVEL
from tests.support import agent_processes
from tests.support.offline import checked, verdicts
from tests.support.releases import KEY
from tests.support.rpc import local_node

pytestmark = pytest.mark.slow

APP = """
from agentnode import Agent, Context, Retry, current_context

agent = Agent()
paid = []


class Till:
    def tax(self) -> int:
        return 0


UNIT = 1


def scaled(amount: int) -> int:
    return amount * UNIT


def list_price(item: str) -> int:
    return scaled(70)


def weigh() -> int:
    return 2


def label() -> int:
    return 3


async def pack() -> int:
    ctx = current_context()
    return await ctx.step(weigh) + await ctx.step(label)


@agent.task()
async def parcel(ctx: Context) -> int:
    return await ctx.step(weigh)


@agent.task(retry=Retry(1))
async def ship(ctx: Context) -> float:
    price = await ctx.step(list_price, "lamp") + await ctx.step(pack)
    await ctx.wait("go")
    return await ctx.once(pay, price, key="pay")


@agent.task()
async def forward(ctx: Context) -> float:
    price = await ctx.call(parcel)
    await ctx.wait("go")
    return await ctx.once(pay, price, key="pay")


def quote(item: str) -> int:
    return 5000


def reserve() -> str:
    return "held"


def pay(amount: int) -> float:
    paid.append(amount / 100)
    return paid[-1]


@agent.task()
async def postage() -> int:
    return 100


@agent.task(retry=Retry(1))
async def buy(ctx: Context) -> float:
    price = await ctx.step(quote, "lamp") + await ctx.step(Till().tax)
    await ctx.once(reserve, key="reserve", repeatable=True)
    await ctx.call(postage)
    await ctx.wait("go")
    amount = await ctx.once(pay, price, key="pay")
    await ctx.wait("end")
    return amount


@agent.task()
def threaded(ctx) -> float:
    price = ctx.step(quote, "lamp")
    ctx.wait("go")
    return ctx.once(pay, price, key="pay")


@agent.task(process=True)
async def apart(ctx: Context) -> int:
    price = await ctx.step(quote, "lamp")
    await ctx.wait("go")
    return price


@agent.mailbox("desk")
async def desk(ctx: Context) -> None:
    await ctx.receive()
    await ctx.step(pay, 100)
    ctx.restart()
"""
DOLLARS = {"return 5000": "return 50", " / 100": " / 1"}
HANDLER = {"return amount": "return -amount"}


class Shop:
    def __init__(self, client, path, monkeypatch):
        self.client, self.path, self.monkeypatch = client, path, monkeypatch

    def load(self, edits):
        source = APP
        for old, new in edits.items():
            assert old in source
            source = source.replace(old, new)
        self.path.write_text(source)
        self.app = module_from_spec(spec_from_file_location("served_shop", self.path))
        self.monkeypatch.setitem(sys.modules, "served_shop", self.app)
        exec(compile(source, str(self.path), "exec"), vars(self.app))
        return self.app.agent

    @asynccontextmanager
    async def served(self, edits=(), **options):
        agent = self.load(dict(edits))
        async with agent.connect(self.client), agent.serve(**options):
            yield

    async def start(self, kind="buy"):
        self.task_id = (await self.client.tasks.submit("default", b"", type=kind)).task_id
        return await self.rest()

    async def send(self, signal):
        await self.client.tasks.signal(self.task_id, signal)
        return await self.rest()

    async def keep(self):
        await self.client.tasks.resolve(self.task_id, keep=True)
        return await self.rest()

    async def rest(self, *, may_be_parked=True):
        """Return the run's result or error, why it is parked, or the signal that it waits for."""
        async with asyncio.timeout(60):
            while True:
                task = await self.client.tasks.get(self.task_id)
                if task.finished:
                    return json.loads(task.result) if task.result else task.last_error
                if task.parked and may_be_parked:
                    return task.parked
                if task.waits_for in (("go",), ("end",)):
                    return task.waits_for[0]
                await asyncio.sleep(0.01)


@pytest.fixture
async def shop(tmp_path, monkeypatch):
    async with local_node() as node, Client(node.address) as client:
        yield Shop(client, tmp_path / "served_shop.py", monkeypatch)


@pytest.mark.parametrize(
    ("kind", "edits", "named"),
    [
        ("buy", DOLLARS, "step 'quote"),
        ("buy", HANDLER, "the handler"),
        ("buy", {"return 0": "return 1"}, "tax"),
        ("buy", {'"held"': '"sold"'}, "effect 'reserve'"),
        ("buy", {"return 100": "return 1"}, "child 'postage'"),
        ("threaded", DOLLARS, "step 'quote"),
        ("apart", DOLLARS, "step 'quote"),
        ("ship", {"UNIT = 1": "UNIT = 100"}, "step 'list_price"),
        ("ship", {"amount * UNIT": "amount // UNIT"}, "step 'list_price"),
        ("ship", {"return 2": "return 20"}, "step 'pack"),
        ("forward", {"return 2": "return 20"}, "child 'parcel'"),
    ],
    ids=[
        "step",
        "handler",
        "method",
        "effect",
        "child",
        "thread",
        "process",
        "constant",
        "helper",
        "inner step",
        "step of a child",
    ],
)
async def test_an_edit_parks_the_run_before_it_does_anything_new(shop, kind, edits, named):
    async with shop.served():
        assert await shop.start(kind) == "go"
    async with shop.served(edits):
        reason = await shop.send("go")
    for part in named, "resolve --keep", "pin_releases=True", "pin_releases=False":
        assert part in reason
    assert not shop.app.paid


async def test_a_rollback_continues_the_run(shop):
    async with shop.served():
        await shop.start()
    async with shop.served(DOLLARS):
        assert "the source of" in await shop.send("go")
    async with shop.served():
        assert await shop.rest(may_be_parked=False) == "end"
    assert shop.app.paid == [50]


async def test_one_decision_accepts_all_edits_so_far_but_no_later_one(shop):
    edits = {"return 5000": "return 4000", '"held"': '"sold"', **HANDLER}
    async with shop.served():
        await shop.start()
    async with shop.served(edits):
        assert "the handler and of step 'quote" in await shop.send("go")
        assert await shop.keep() == "end"
    async with shop.served(edits | {"return 5000": "return 3000"}):
        assert "the source of step 'quote" in await shop.send("end")
        assert await shop.keep() == -50


async def test_a_decision_about_another_call_accepts_the_edit_of_the_handler(shop):
    async with shop.served():
        await shop.start()
    async with shop.served({'"lamp"': '"desk lamp"'}):
        assert "another value for" in await shop.send("go")
        assert await shop.keep() == "end"


async def test_other_edits_park_nothing(shop):
    edits = {
        "paid = []": "paid = []\nUNUSED = 1",
        "return 5000": '"""In cents."""\n    return (\n        5_000  # for any item\n    )',
        "item: str": "item: str | None",
        '"lamp"': "'lamp'",
        "Retry(1)": "Retry(2)",
        " / 100": " / 1_000",  # the run has not reached it
    }
    async with shop.served():
        await shop.start()
    async with shop.served(edits):
        assert await shop.send("go") == "end"
        assert await shop.send("end") == 5


@pytest.mark.parametrize("body", ["return 5000", 'return "held"'], ids=["step", "effect"])
async def test_the_fix_of_a_failed_call_parks_nothing_but_its_next_edit_does(shop, body):
    async with shop.served({body: 'raise ValueError("a bug")'}):
        assert "a bug" in await shop.start()
    async with shop.served():
        await shop.client.tasks.retry(shop.task_id)
        assert await shop.rest() == "go"
        assert await shop.send("go") == "end"
    async with shop.served({body: f"{body} * 2"}):
        assert "the source of" in await shop.send("end")


async def test_the_fix_of_a_failed_step_inside_another_parks_nothing(shop):
    async with shop.served({"return 3": 'raise ValueError("a bug")'}):
        assert "a bug" in await shop.start("ship")
    async with shop.served():
        await shop.client.tasks.retry(shop.task_id)
        assert await shop.rest() == "go"
        assert await shop.send("go") == 0.75


async def test_a_file_that_is_replaced_under_a_worker_does_not_hide_the_edit(shop):
    async with shop.served():
        shop.path.write_text(APP.replace("return 5000", "return 50"))
        await shop.start()
    async with shop.served(DOLLARS):
        assert "the source of" in await shop.send("go")


async def test_an_idle_mailbox_agent_takes_its_next_message_with_the_new_code(shop):
    async def converse():
        await shop.client.mailboxes.send("desk", "hello")
        async with asyncio.timeout(60):
            while True:
                for task in await shop.client.tasks.list("default"):
                    assert not task.parked
                    if shop.app.paid and task.waits_for:
                        return shop.app.paid
                await asyncio.sleep(0.01)

    async with shop.served():
        assert await converse() == [1]
    async with shop.served({"pay, 100": "pay, 200"}):
        assert await converse() == [2]


async def test_without_pinning_edited_code_continues_the_run(shop):
    async with shop.served():
        await shop.start()
    async with shop.served(DOLLARS, pin_releases=False):
        assert await shop.send("go") == "end"
    assert shop.app.paid == [5000]


async def test_a_worker_that_pins_does_not_continue_a_run_that_began_unpinned(shop):
    async with shop.served():
        await shop.start()
    shop.load(DOLLARS)
    env = os.environ | {"COORD_ENDPOINTS": shop.client.endpoints[0], "COORD_RELEASE_KEY": KEY}
    arguments = "run", shop.path.name, "--pin-releases"
    async with agent_processes.agent(shop.path.parent, *arguments, env=env):
        assert "the source of" in await shop.send("go")
        assert await shop.keep() == "end"


async def test_a_spared_run_is_not_compared(shop):
    async with local_node(level=SPARING_LEVEL - 1) as node, Client(node.address) as shop.client:
        async with shop.served():
            await shop.start()
        async with shop.served(HANDLER):
            assert await shop.send("go") == "end"


async def test_an_agent_with_a_version_is_not_compared(shop):
    version = {"Agent()": 'Agent(version="1")'}
    async with shop.served(version):
        await shop.start()
    async with shop.served(version | HANDLER):
        assert await shop.send("go") == "end"


async def test_a_check_predicts_the_parking_and_can_decide_in_advance(shop):
    async with shop.served():
        await shop.start()
    assert await verdicts(shop.client, shop.load({})) == {"continue": 1}
    report = await checked(shop.client, shop.load(DOLLARS | HANDLER), keep=True)
    assert (report.counts, [*report.plans]) == ({"parked": 1}, [shop.task_id])


def test_keep_releases_names_its_replacement():
    with pytest.raises(ValueError, match="Replace it with pin_releases=True"):
        Agent().serve(keep_releases=True)
