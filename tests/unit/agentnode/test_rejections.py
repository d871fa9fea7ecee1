"""`agentnode check` finds in the source what the replay rules reject, and a run agrees."""

import runpy
import textwrap

import pytest

from agentnode.offline.text import check_json, check_text
from coord.client import TaskState
from tests.support.offline import checked

PRELUDE = """
import asyncio, functools, logging, queue
from dataclasses import dataclass, field
from agentnode import *
agent = Agent()
seen, log = [], logging.Logger("app")

@agent.task()
async def child(text: str = "") -> None: ...

@agent.workflow()
def flow():
    return child.node()

async def fetch(text="") -> str:
    return text

async def collect(items):
    items.append(1)  # collect

async def remember(item):
    seen.append(item)

async def copied(items: list):
    items = list(items)
    items.append(1)

async def configure(logger: logging.Logger):
    logger.level = 10
    logger.filters.append(print)

async def fill(table: dict[str, int], other):
    table["a"] = 1  # fill

async def attempt():
    return current_context().attempt

async def helper(context):
    return context.attempt  # helper

class Cart:
    def __init__(self):
        self.items, self.count = [], 0
        self.log = logging.Logger("cart")
        self.jobs = None

    async def add(self):
        self.count += 1  # add

    async def connect(self):
        self.log.level = 10
        self.jobs = queue.Queue()

@service
class Shop(Cart):
    async def buy(self):
        self.count += 1
        self.items.append(1)

async def restock(shop: Shop):
    shop.items.append(1)

@agent.task(retry=Retry(1))
async def work(ctx: Context, flag: bool = True) -> None:
"""
# The body, the comment on the line that is reported, and whether the scan is certain.
REJECTED = [
    ("await ctx.step(lambda: fetch())  # here", "here", True),
    ("f = lambda: fetch()\nif flag: await ctx.step(f)  # here", "here", True),
    ("await ctx.step(asyncio.to_thread, lambda: 1)  # here", "here", True),
    ("async def f(): await ctx.step(lambda: fetch())  # here\nawait ctx.step(f)", "here", True),
    ("if await ctx.patched('a'): await ctx.step(lambda: fetch())  # here", "here", False),
    ("await ctx.sleep(1)\nif ctx.attempt > 1: return  # here", "here", True),
    ("await ctx.sleep(await helper(ctx))", "helper", True),
    ("ctx.save_checkpoint(1)  # here\nawait ctx.sleep(1)", "here", True),
    ("if flag: ctx.checkpoint_json()  # here\nif flag: await ctx.step(fetch)", "here", False),
    ("items = []\nawait ctx.step(collect, items)", "collect", True),
    ("await ctx.once(functools.partial(collect, items=[]), key='k')", "collect", True),
    ("await ctx.step(collect, sorted('a'))", "collect", False),
    ("await ctx.step(fill, {}, 1)", "fill", False),
    ("cart = Cart()\nawait ctx.step(cart.add)", "add", True),
    ("got = []\nasync def f(): got.append(1)  # here\nawait ctx.step(f)", "here", True),
    ("n = 0\nasync def f():\n nonlocal n\n n += 1  # here\nawait ctx.step(f)", "here", True),
    ("await child.submit()  # here", "here", True),
    ("await child.options(priority=1).map(['a'])  # here", "here", True),
    ("await flow.start()  # here", "here", True),
]
ACCEPTED = [
    "await ctx.step(lambda: fetch(), key='a')\nawait ctx.once('b', lambda: fetch())",
    "await ctx.step(attempt)\nawait ctx.step(lambda: helper(ctx), key='a')",
    "ctx.save_checkpoint(ctx.checkpoint_json(0) + ctx.attempt)",
    "async def f(): ctx.save_checkpoint(1)\nawait ctx.step(f)",
    "await ctx.step(remember, 1)\nawait ctx.step(copied, [])\nawait ctx.step(configure, log)",
    "await ctx.step(Cart().connect)",
    "shop = Shop()\nawait ctx.step(shop.buy)\nawait ctx.step(shop.add)",
    "await ctx.step(restock, Shop())",
    "log.info('attempt %d', ctx.attempt)\nif ctx.attempt > 1: log.info('again')",
    "async def f():\n got = []\n got.append(1)\nawait ctx.step(f)\nawait collect([])",
    "await child.options(idempotency_key='k').submit()\nawait flow.start(id='a')",
    "async def f(): await child.submit()\nawait ctx.step(f)\nawait ctx.start(child)",
]


def load(folder, body):
    file = folder / "app.py"
    file.write_text(PRELUDE + textwrap.indent(body, "    ") + "\n")
    return runpy.run_path(str(file)), file


async def is_stopped(cluster, module):
    cluster.work(module["agent"])
    handle = await module["work"].submit()
    await cluster.advance(5)
    task = await cluster.client.tasks.get(handle.task_id)
    assert task.parked or "ReplayError" in task.last_error or task.state is TaskState.COMPLETED
    return task.state is not TaskState.COMPLETED


@pytest.mark.slow
@pytest.mark.parametrize(("body", "mark", "is_certain"), REJECTED)
async def test_rejected_code_is_reported_with_its_line(cluster, tmp_path, body, mark, is_certain):
    await cluster.client.tasks.submit("default", type="child")
    module, file = load(tmp_path, body)
    lines = enumerate(file.read_text().splitlines(), 1)
    (line,) = [number for number, text in lines if text.endswith(f"# {mark}")]
    report = await checked(cluster.client, module["agent"])
    (text,) = report.errors + report.warnings
    assert text.startswith(f"{file}:{line}: ")
    assert report.is_safe is not is_certain
    assert text in check_text(report, ["default"], "app.py")
    assert check_json(report, ["default"])["warnings" if report.is_safe else "errors"] == [text]
    assert await is_stopped(cluster, module)


@pytest.mark.slow
@pytest.mark.parametrize("body", ACCEPTED)
async def test_accepted_code_is_not_reported(cluster, tmp_path, body):
    module, _ = load(tmp_path, body)
    assert not await is_stopped(cluster, module)
    report = await checked(cluster.client, module["agent"])
    assert report.errors + report.warnings == []


@pytest.mark.parametrize(
    ("declaration", "remedy"),
    [
        ('subscribe("orders", queue="shop")', "subscription='bill@shop'"),
        ("schedule(every_ms=60_000)", "name='bill'"),
    ],
)
def test_an_unnamed_declaration_is_refused_with_the_name_of_its_data(tmp_path, declaration, remedy):
    _, file = load(tmp_path, "pass")
    handler = f"@agent.{declaration}\nasync def bill(order: int = 0) -> None: ...\n"
    file.write_text(file.read_text() + handler)
    with pytest.raises(TypeError, match=remedy):
        runpy.run_path(str(file))


@pytest.mark.slow
async def test_a_changed_attribute_is_reported_with_its_remedy(cluster, tmp_path):
    await cluster.client.tasks.submit("default", type="child")
    module, _ = load(tmp_path, "await ctx.step(Cart().add)")
    (text,) = (await checked(cluster.client, module["agent"])).errors
    assert "The change is to self.count. If Cart is a client or a service" in text
