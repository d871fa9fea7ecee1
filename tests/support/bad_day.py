"""The load and the check of the support desk's bad day, for `chaos run --worker`.

    python -m tests.support.bad_day load|check

The model server and PostgreSQL are each away for BAD_DAY_OUTAGE_S seconds, and the second half of
the first outage overlaps the second. The manager times the decisions so that refunds run into both.
One tenant exhausts its hard budget, which is raised once all other customers have their answers.

The test owns PostgreSQL, and keeps it stopped while the file BAD_DAY_DATABASE_AWAY exists.
"""

from __future__ import annotations

import asyncio
import json
import os
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from datetime import datetime
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit
from zoneinfo import ZoneInfo

import sqlalchemy as sa
from starlette.responses import JSONResponse

from coord.client import Client, LimitBudget
from examples.support import books, ledger, model, scripted_model, shop, under_faults, web

SMALL = "initech"  # the tenant that exhausts its budget
SMALL_BUDGET, BUDGET = 1_000, 50_000  # tokens; a conversation takes about 500
NANO_USD = 3_000, 15_000  # of an input token and an output token

# The orders of the other tenants. The manager rejects the refunds of 40 and 90.
DECIDED_WITHOUT_MODEL = 10, 40
DECIDED_WITHOUT_DATABASE = 30, 90, 100
LATER = 60, 31, 70, 61, 120, 130
OF_SMALL = 20, 50, 41, 80, 110


class Request(NamedTuple):
    """An item of the provider's bill, with the tenant's budget at that time."""

    tenant: str
    input: int
    output: int
    budget: int


class Month(NamedTuple):
    """What the cluster reports about a tenant. `billed` and `estimated` are charges to its plan."""

    calls: int  # without the unknown ones
    unknown_calls: int
    input: int
    output: int
    nano_usd: int
    billed: int
    estimated: int
    spent: int


class Provider:
    """The scripted model with a bill. It bills a request before it responds, as a real one does."""

    def __init__(self, delay_s: float = 0) -> None:
        self.bill: list[Request] = []
        self.budgets: dict[str, int] = {}
        self.is_overloaded, self.rejected = False, 0
        self._delay_s = delay_s
        self._app = scripted_model.create_app(delay_s / 10, self._charge)

    def _charge(self, tenant: str, read: int, written: int) -> None:
        self.bill.append(Request(tenant, read, written, self.budgets.get(tenant, BUDGET)))

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        async def send_later(message: Any) -> None:
            if message["type"] == "http.response.start":
                await asyncio.sleep(self._delay_s)
            await send(message)

        if scope["type"] == "http" and self.is_overloaded:
            self.rejected += 1
            await JSONResponse({"error": {"message": "unavailable"}}, 503)(scope, receive, send)
        else:
            await self._app(scope, receive, send_later)

    async def set_budget(self, client: Client, tenant: str, amount: int) -> None:
        self.budgets[tenant] = amount
        await client.limits.set_key_budget(model.PLAN, tenant, amount)

    @asynccontextmanager
    async def listening(self) -> AsyncIterator[None]:
        port = urlsplit(os.environ["OPENAI_BASE_URL"]).port
        with socket.create_server(("127.0.0.1", port)) as listener:
            server = web.server(self)
            serving = asyncio.create_task(server.serve([listener]))
            try:
                yield
            finally:
                server.should_exit = True
                await serving


# ---- the load


class Day:
    def __init__(self, client: Client, tasks: asyncio.TaskGroup) -> None:
        self.client, self.tasks = client, tasks
        self.provider = Provider(delay_s=1)  # so that faults interrupt requests
        self.outage_s = float(os.environ["BAD_DAY_OUTAGE_S"])
        self.held = {*DECIDED_WITHOUT_MODEL, *DECIDED_WITHOUT_DATABASE}
        self.conversations: dict[int, asyncio.Task[None]] = {}

    async def run(self) -> None:
        client, provider = self.client, self.provider
        plan = LimitBudget(BUDGET, per="month", timezone=os.environ["BAD_DAY_ZONE"], hard=True)
        await client.limits.set(model.PLAN, budget=plan, by="tenant")
        await provider.set_budget(client, SMALL, SMALL_BUDGET)
        manager = self.tasks.create_task(
            under_faults.manage(client, lambda order: order not in self.held)
        )
        async with provider.listening():
            self.admit(*self.held)
            await until(self.are_refunds_pending)
            note("the model answers 503")
            provider.is_overloaded = True
            self.held -= {*DECIDED_WITHOUT_MODEL}
            self.admit(*LATER[:3], *OF_SMALL)
            await asyncio.sleep(self.outage_s / 2)
        note("the model refuses connections")
        database = self.tasks.create_task(self.stop_database())
        await asyncio.sleep(self.outage_s / 2)
        provider.is_overloaded = False
        async with provider.listening():
            note(f"the model is back, after {provider.rejected} responses with status 503")
            assert provider.rejected, "no request met the outage"
            await database
            self.admit(*LATER[3:])
            await asyncio.gather(*(v for k, v in self.conversations.items() if k not in OF_SMALL))
            await until(self.is_exhausted)
            assert not all(self.conversations[order].done() for order in OF_SMALL)
            note(f"the other tenants are served, and {SMALL} gets a larger budget")
            await provider.set_budget(client, SMALL, BUDGET)
            await asyncio.gather(*self.conversations.values())
        manager.cancel()

    def admit(self, *orders: int) -> None:
        for order in orders:
            assert (shop.tenant_of(str(order)) == SMALL) == (order in OF_SMALL), order
            self.conversations[order] = self.tasks.create_task(under_faults.converse(order))

    async def stop_database(self) -> None:
        async def is_up() -> bool:
            try:
                await asyncio.to_thread(books.refunded_orders)
            except sa.exc.DBAPIError:
                return False
            return True

        async def is_down() -> bool:
            return not await is_up()

        away = Path(os.environ["BAD_DAY_DATABASE_AWAY"])
        await asyncio.to_thread(away.touch)
        await until(is_down)
        note("the database is away")
        self.held.clear()
        await asyncio.sleep(self.outage_s)
        approved = {one.order for one in ledger.read() if one.event == "approved"}
        assert approved & {*DECIDED_WITHOUT_DATABASE}, "no transaction met the outage"
        await asyncio.to_thread(away.unlink)
        await until(is_up)
        note("the database is back")

    async def are_refunds_pending(self) -> bool:
        return len(await self.client.tasks.approvals(type="refund")) == len(self.held)

    async def is_exhausted(self) -> bool:
        return (await self.client.limits.get_key(model.PLAN, SMALL)).spent >= SMALL_BUDGET


async def until(holds: Callable[[], Awaitable[bool]]) -> None:
    """`chaos run` ends a load that takes too long."""
    while not await holds():  # noqa: ASYNC110
        await asyncio.sleep(0.5)


def note(text: str) -> None:
    print(f"{datetime.now().astimezone():%X} {text}", flush=True)


def bill_file() -> Path:
    return Path(os.environ["CHAOS_DIR"], "bill.json")


async def load() -> list[Request]:
    async with under_faults.open_desk() as client, asyncio.TaskGroup() as tasks:
        await (day := Day(client, tasks)).run()
    return day.provider.bill


# ---- the check


async def months_in(client: Client, report: dict[str, Any]) -> dict[str, Month]:
    """Return each tenant's month, given the output of `coord cost --by label:tenant -o json`."""
    assert not report["gaps"], report["gaps"]
    months = {}
    for row in report["groups"]:
        tenant = row["key"]
        own = [x for x in report["charges"] if (x["key"], x["budget"]) == (tenant, model.PLAN)]
        months[tenant] = Month(
            row["calls"] - row["unknown_calls"],
            row["unknown_calls"],
            row["input_tokens"],
            row["output_tokens"],
            round((row["usd"] or 0) * 1e9),
            sum(one["amount"] for one in own if one["kind"] == "billed"),
            sum(one["amount"] for one in own if one["kind"] == "unknown"),
            (await client.limits.get_key(model.PLAN, tenant)).spent,
        )
    return months


def problems(bill: list[Request], months: dict[str, Month]) -> Iterator[str]:
    """Compare the cluster's accounts with the provider's. They may differ only by whole requests
    whose response a fault has cut off, and each of those must be reported as unknown."""
    for tenant in sorted({one.tenant for one in bill} | months.keys()):
        own = [one for one in bill if one.tenant == tenant]
        month = months.get(tenant, Month(*[0] * len(Month._fields)))
        lost = len(own) - month.calls
        lost_input = sum(one.input for one in own) - month.input
        lost_output = sum(one.output for one in own) - month.output
        if not 0 <= lost <= month.unknown_calls:
            yield f"{tenant} was billed for {len(own)} requests, but has {month}"
        elif (lost_input, lost_output) not in sums_of(own, lost):
            yield f"{tenant}'s tokens differ from the bill by {lost_input} and {lost_output}"
        if month.nano_usd != NANO_USD[0] * month.input + NANO_USD[1] * month.output:
            yield f"{tenant}'s tokens have the wrong price: {month}"
        if not month.input + month.output == month.billed == month.spent - month.estimated:
            yield f"{tenant}'s budget does not match its tokens: {month}"
        # A lost request is charged an estimate, so only what that leaves uncovered is excused.
        spent, excused = 0, max(0, lost_input + lost_output - month.estimated)
        for request in own:
            if spent - excused >= request.budget:
                yield f"{tenant} sent a request after it had spent {spent} of {request.budget}"
                break
            spent += request.input + request.output


def sums_of(requests: list[Request], count: int) -> set[tuple[int, int]]:
    """Return the input and output tokens of each choice of `count` requests."""
    sums: list[set[tuple[int, int]]] = [{(0, 0)}, *(set() for _ in range(count))]
    for one in requests:
        for size in range(count, 0, -1):
            sums[size] |= {(a + one.input, b + one.output) for a, b in sums[size - 1]}
    return sums[count]


def check() -> int:
    async def read_months() -> dict[str, Month]:
        async with Client(timeout_ms=under_faults.CALL_TIMEOUT_MS) as client:
            return await months_in(client, report)

    zone = os.environ["BAD_DAY_ZONE"]
    command = [sys.executable, "-m", "coord.cli", "cost", "--by", "label:tenant", "-o", "json"]
    command += ["--month", f"{datetime.now(ZoneInfo(zone)):%Y-%m}", "--timezone", zone]
    report = json.loads(subprocess.check_output(command))
    bill = [Request(*one) for one in json.loads(bill_file().read_text())]
    months = asyncio.run(read_months())
    for tenant, month in months.items():
        tokens = [one.input + one.output for one in bill if one.tenant == tenant]
        print(f"{tenant}: {len(tokens)} requests and {sum(tokens)} tokens on the bill, {month}")
    found = list(problems(bill, months))
    if months.keys() != set(shop.TENANTS):
        found.append(f"the month has the tenants {sorted(months)}")
    print(*found, sep="\n")
    return under_faults.check() or bool(found)


if __name__ == "__main__":
    if sys.argv[1:] == ["check"]:
        sys.exit(check())
    bill_file().write_text(json.dumps(asyncio.run(load())))
