"""Annotations whose names are not among a module's globals at run time."""

import importlib.util
import sys
from decimal import Decimal

import pytest

from coord.client import TaskFailedError

SOURCE = """
from dataclasses import dataclass
from typing import TYPE_CHECKING

from agentnode import Agent, Registry

if TYPE_CHECKING:
    from collections.abc import Sequence
    from decimal import Decimal as Money

    from only_stubs import Database

    import agentnode as sdk

agent, registry, ran = Agent(), Registry(), []

def prices(text: str, database: Database | None = None) -> Sequence[Money]:
    import decimal
    return [decimal.Decimal(one) for one in text.split()]

def connect() -> Database:
    ran.append("connect")

def increment(count: Database) -> int:
    return count + 1

@agent.task()
async def total(ctx: sdk.Context, tip: Money) -> Money:
    found = await ctx.step(prices, "0.1 0.2")
    await ctx.sleep(60_000)
    return sum(found, tip)

@agent.task()
async def local_class(ctx: sdk.Context) -> bool:
    @dataclass
    class Row:
        size: int

    def read() -> list[Row]:
        return [Row(3)]

    rows = await ctx.step(read)
    await ctx.sleep(60_000)
    return rows == [Row(3)]

@agent.task()
async def count(ctx: sdk.Context) -> int:
    return await ctx.board.named("b").update("count", increment, default=0)

@agent.task()
async def unknown(ctx: sdk.Context) -> None:
    await ctx.once(connect, key="connect")

@registry.task("double")
async def double(number: int, ctx: Database) -> int:
    return 2 * number
"""
HEADERS = {"strings": "from __future__ import annotations", "deferred": ""}


@pytest.fixture(params=HEADERS)
def app(request, tmp_path, monkeypatch):
    path = tmp_path / "annotated_app.py"
    path.write_text(HEADERS[request.param] + SOURCE)
    spec = importlib.util.spec_from_file_location(path.stem, path)
    module = importlib.util.module_from_spec(spec)
    monkeypatch.setitem(sys.modules, path.stem, module)
    spec.loader.exec_module(module)
    return module


async def test_values_keep_types_that_are_not_global_names(cluster, app):
    cluster.work(app.agent)
    assert await (await app.total.submit(Decimal(1))).result() == Decimal("1.3")
    assert await (await app.local_class.submit()).result() is True
    assert await (await app.count.submit()).result() == 1


async def test_an_unknown_result_type_is_refused_before_the_call_runs(cluster, app):
    cluster.work(app.agent)
    with pytest.raises(TaskFailedError, match=r"'Database' is not defined.*only_stubs.*top level"):
        await (await app.unknown.submit()).result()
    assert app.ran == []


async def test_a_registry_does_not_need_the_type_of_the_context(cluster, app):
    cluster.work(app.registry)
    handle = await cluster.client.tasks.submit("default", b"21", type="double")
    assert await cluster.client.tasks.result(handle.task_id) == b"42"
