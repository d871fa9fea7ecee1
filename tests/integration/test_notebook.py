"""Cells run again in a real Jupyter kernel, while `agent.serve()` is active."""

import os

import pytest

from tests.support.pages import Page
from tests.support.rpc import local_node

pytestmark = [pytest.mark.integration, pytest.mark.timeout(180)]

HELPERS = """
import asyncio
from dataclasses import dataclass
from agentnode import Context, Retry

async def call(task, *args):
    return await (await task.submit(*args)).result()
"""
ANSWER = "@agent.task()\nasync def answer() -> int:\n    return {}\n"


@pytest.fixture
async def cell(tmp_path):
    """Return a function that runs a cell and returns its value or error as text."""
    from jupyter_client import AsyncKernelManager

    async def run(code):
        messages = []
        await client.execute_interactive(code, output_hook=messages.append, timeout=60)
        contents = {one["msg_type"]: one["content"] for one in messages}
        if error := contents.get("error"):
            return f"{error['ename']}: {error['evalue']}"
        return contents.get("execute_result", {}).get("data", {}).get("text/plain")

    manager = AsyncKernelManager(ip="127.0.0.1", connection_file=str(tmp_path / "kernel.json"))
    async with local_node() as node:
        env = {"COORD_ENDPOINTS": node.address, "IPYTHONDIR": str(tmp_path)}
        await manager.start_kernel(cwd=tmp_path, env=os.environ | env)
        client = manager.client()
        try:
            client.start_channels()
            await client.wait_for_ready(90)
            *start, stop = Page("guides/run-and-serve.md", "Notebooks").blocks("python")
            assert [await run(one) for one in start] == [None, None, "'Hello, Ada'", None]
            assert await run(HELPERS) is None
            yield run
            assert await run(stop) is None
            assert await run("sum('Worker' in repr(t) for t in asyncio.all_tasks())") == "0"
        finally:
            client.stop_channels()
            await manager.shutdown_kernel(now=True)


@pytest.mark.slow
async def test_a_cell_replaces_its_declarations(cell, tmp_path):
    for value in (1, 2, 2):
        assert await cell(ANSWER.format(value) + "await call(answer)") == str(value)
    assert "two handlers are named" in await cell(ANSWER.format(3) * 2)
    (tmp_path / "twice.py").write_text(
        "from agentnode import Agent\nagent = Agent()\n" + ANSWER.format(1) * 2
    )
    assert "two handlers are named" in await cell("import twice")

    for value in (1, 2):
        code = f"""
seen = asyncio.Queue()

@agent.mailbox("desk", queue="q{value}")
async def desk(ctx: Context) -> None:
    await ctx.receive()
    seen.put_nowait("desk{value}")

@agent.subscribe("orders", subscription="order")
async def order(number: int) -> None:
    seen.put_nowait("order{value}")

@agent.schedule(name="tick", every_ms=200, args=[{value}])
async def tick(number: int) -> None:
    seen.put_nowait(f"tick{{number}}")

@agent.workflow()
def flow():
    return greet.node("{value}")

await client.mailboxes.send("desk/{value}", "hi")
await client.topics.publish("orders", b"7")
wanted = {{"desk{value}", "order{value}", "tick{value}"}}
while wanted:
    wanted.discard(await seen.get())
await (await flow.start()).result()
"""
        assert await cell(code) == f"'Hello, {value}'"
    await cell("@agent.task(queue='new')\nasync def greet(name: str) -> int:\n    return 5")
    assert await cell("await (await flow.start()).result()") == "5"


@pytest.mark.long
async def test_running_and_parked_tasks_survive_a_rerun(cell):
    slow = """
@agent.task()
async def slow() -> str:
    started.release()
    await gate.wait()
    return "{}"
"""
    await cell("started, gate = asyncio.Semaphore(0), asyncio.Event()" + slow.format("old"))
    await cell("handles = await asyncio.gather(*[slow.submit() for _ in range(1000)])")
    await cell("for _ in range(100): await started.acquire()")
    await cell(slow.format("new"))
    await cell("gate.set()\nresults = await asyncio.gather(*[one.result() for one in handles])")
    assert await cell("results.count('old'), results.count('new')") == "(100, 900)"

    typed = "@agent.task()\nasync def typed(x: {}):\n    return x\n"
    await cell(typed.format("str") + "earlier = typed")
    await cell(typed.format("int") + "parked = await earlier.submit('a')")
    await cell("while not (await parked.info()).parked: await asyncio.sleep(0.05)")
    assert await cell(typed.format("str") + "await parked.result()") == "'a'"


@pytest.mark.long
async def test_redefined_classes_and_agents(cell):
    order = "@dataclass\nclass Order:\n    item: str\n"
    echo = "@agent.task()\nasync def echo(order: Order) -> Order:\n    return order\n"
    await cell(order + echo + "old = Order('tea')")
    await cell(order + "    count: int = 1")
    assert "Order was redefined" in await cell("await call(echo, Order('tea', 2))")
    assert await cell(echo + "await call(echo, Order('tea', 2)) == Order('tea', 2)") == "True"
    assert await cell("await call(echo, old)") == "Order(item='tea', count=1)"

    await cell(ANSWER.format(1))
    for value in (2, 3):
        code = "agent = Agent()\n" + ANSWER.format(value) + "await call(answer)"
        assert await cell(code) == str(value)


@pytest.mark.long
async def test_the_worker_follows_a_reloaded_module(cell, tmp_path):
    module, source = tmp_path / "shop.py", "from agentnode import Agent\nagent = Agent()\n" + ANSWER
    module.write_text(source.format(1))
    await cell("import importlib, shop\nawait worker.aclose()")
    await cell("await worker.enter_async_context(shop.agent.serve())")
    assert await cell("await call(shop.answer)") == "1"
    module.write_text(source.format(22))
    assert await cell("importlib.reload(shop)\nawait call(shop.answer)") == "22"
