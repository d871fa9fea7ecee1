"""The support desk gets one deploy after another while customers wait."""

import asyncio
import json
import os
import re
import shutil
import signal
import socket
from collections import Counter, defaultdict
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

pytest.importorskip("openai", reason="openai is not installed: pip install -e '.[dev]'")

import httpx2

from coord.client import Client, TaskState
from examples.playground import ROOT
from examples.support import books, desk, shop, web
from examples.support.load_test import LoadTest
from examples.support.report import Customer
from tests.support.agent_processes import agent
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.integration, pytest.mark.usefixtures("empty_books")]

PATIENCE_S = 300
# A fix inside the step that pays, a prompt, the name of a step, the limit, and the names of tasks.
EDITS = [
    (r"order, (f'.*?'|ctx.idempotency_key), ", "order, f'fix{n}-{{ctx.idempotency_key}}', "),
    (r'TONE = "', 'TONE = "Rule {n}. '),
    (r"order_status\d*", "order_status{n}"),
    (r"APPROVAL_LIMIT = \d+", "APPROVAL_LIMIT = {limit}"),
    (r'\((name="(\w+?)\d*", )', r'(name="\g<2>{n}", '),
]


def first_source():
    source = Path(desk.__file__).read_text("utf-8")
    for task in "refund", "answer":
        source = re.sub(rf"task\((.*\nasync def {task}\()", rf'task(name="{task}", \1', source)
    return source


def edited(source, number, edit):
    pattern, new = EDITS[edit]
    limit = 100 if "APPROVAL_LIMIT = 20" in source else 20
    source, count = re.subn(pattern, new.format(n=number, limit=limit), source)
    assert count
    return source


class Customers(LoadTest):
    async def ask_about_order(self, customer):
        """Return once the refund awaits approval, or is paid because it is below the limit."""

        async def has_stopped():
            labels = {"customer": str(customer.order)}
            found = await self.client.tasks.search("support", [TaskState.SUSPENDED], labels=labels)
            for task in found.tasks:
                if task.type.startswith("refund") and "approval" in str(task.waits_for):
                    self.refunds[customer.order] = task.task_id
            return customer.order in self.refunds or request.done()

        question = self.say(customer, f"Where is order {customer.order}?")
        request = self.requests[customer.order] = asyncio.create_task(question)
        async with asyncio.timeout(PATIENCE_S):
            while not await has_stopped():  # noqa: ASYNC110
                await asyncio.sleep(1)

    async def finish(self, customer):
        await self.decide(customer)
        await self.requests[customer.order]


@pytest.fixture
async def client(monkeypatch, links):
    """A client of a node, with the desk's web server running."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        monkeypatch.setenv("SUPPORT_BANK_SECRET", "whsec_only_for_tests")
        monkeypatch.setenv("SUPPORT_URL", url)
        limits = httpx2.Limits(max_connections=None)
        http = httpx2.AsyncClient(base_url=url, trust_env=False, timeout=None, limits=limits)
        monkeypatch.setattr(shop, "site", lambda: http)
        async with (
            local_node() as node,
            Client(node.address, timeout_ms=PATIENCE_S * 1_000) as opened,
            desk.agent.connect(opened),
            http,
        ):
            server = web.server(web.create_app(word_delay_s=0))
            serving = asyncio.create_task(server.serve([listener]))
            yield opened
            server.should_exit = True
            await serving


def environment(client):
    return {
        **os.environ,
        "PYTHONPATH": str(ROOT),
        "COORD_ENDPOINTS": ",".join(client.endpoints),
        "COORD_RELEASE_KEY": "a key for tests only",
        "OPENAI_API_KEY": "unused",
        "OPENAI_BASE_URL": f"{os.environ['SUPPORT_URL']}/v1",
        "SUPPORT_MODEL": "scripted",
    }


@pytest.mark.long
@pytest.mark.timeout(3_600)
@pytest.mark.parametrize(
    ("deploys", "waiting"),
    [
        ([[3, 0]], 3),
        ([[1 + n % 4] for n in range(19)] + [[0]], 200),
    ],
    ids=["1 deploy", "20 deploys"],
)
async def test_deploys_park_nothing(client, links, tmp_path, deploys, waiting):
    """Each release gets its share of the conversations, and they all wait until the end. The last
    deploy edits the step that pays, which none of them may notice."""
    site = Customers(client, None, 0, links)
    orders = iter([30, 40, 210, *range(220, 100_000, 10)])
    env = environment(client)
    started, customers = [], []

    async def start(stack, source):
        (folder := tmp_path / f"deploy-{len(started)}").mkdir()
        (folder / "desk.py").write_text(source, "utf-8")
        options = "--pin-releases", "--slots", "20"
        command = agent(tmp_path, "run", str(folder / "desk.py"), *options, env=env)
        worker = await stack.enter_async_context(command)
        started.append((worker, folder))

    async def replace_older_workers():
        await eventually(lambda: "worker started" in started[-1][0].log, timeout_s=PATIENCE_S)
        for worker, folder in started[len(logs) : -1]:
            worker.signal(signal.SIGTERM)
            assert await worker.wait(PATIENCE_S) == 0
            logs.append(worker.log)
            shutil.rmtree(folder)

    async def gather(count):
        """Return new customers whose refunds await approval."""
        found = []
        while len(found) < count:
            new = [Customer(next(orders)) for _ in range(count - len(found))]
            await asyncio.gather(*map(site.ask_about_order, new))
            customers.extend(new)
            found += [one for one in new if one.order in site.refunds]
        return found

    source, logs = first_source(), []
    async with AsyncExitStack() as stack:
        await start(stack, source)
        await replace_older_workers()
        for number, edits in enumerate(deploys, 1):
            for edit in edits:
                source = edited(source, number, edit)
            if len(deploys) > 1:  # customers also arrive while both workers run
                await start(stack, source)
            await gather(waiting // len(deploys))
            if len(deploys) == 1:
                await start(stack, source)
            await replace_older_workers()
        asked = [one for one in customers if one.order in site.refunds]
        assert len(asked) == waiting
        async with asyncio.timeout(3 * PATIENCE_S):
            await asyncio.gather(*map(site.finish, asked))
        logs.append(started[-1][0].log)

    assert "task parked" not in "".join(logs)
    assert "release started" in logs[-1]
    assert not await client.tasks.list("support", [TaskState.DEAD])
    rejected = [one for one in asked if one.approved is None]
    due = Counter(one.order for one in customers if one not in rejected)
    assert rejected
    assert not site.report.paid_unapproved
    assert Counter(await shop.payments(client)) == Counter(books.refunded_orders()) == due
    for one in asked:
        assert one.answers[0].endswith(one.approved or "The refund was not approved.")
    keys = {int(one.value): str(one.key) for one in await client.kv.get_prefix(shop.PAYMENTS)}
    earlier = [one for one in asked[: -waiting // len(deploys)] or asked if one.approved]
    assert earlier
    assert not any(f"fix{len(deploys)}-" in keys[one.order] for one in earlier)


# Added to the desk. Each value is produced before the approval, and interpreted after it.
AUDIT = """
import json, subprocess
from pathlib import Path

import banklib

HERE = Path(__file__).parent
TONE = (HERE / "config/agents.yaml").read_text().removeprefix("tone: ")


def audit(order: int, text: str) -> None:
    with open(os.environ["AUDIT"], "a") as file:
        file.write(json.dumps([order, "release {number}: " + text]) + "\\n")


def assess(order: int) -> dict:
    audit(order, "assessed")
    return dict(amount{key}=50 * 10**{unit}, verdict="block{verdict}")


def settle(order: int, found: dict) -> None:
    audit(order, "paid %d cents" % banklib.cents(found["amount{key}"] / 10**{unit}))
    audit(order, "blocked" if found["verdict"] == "block{verdict}" else "published")
    audit(order, subprocess.check_output([HERE / "bin/receipt.sh"], text=True))
"""
CALLS = {
    "    case.refund = order\n": "await ctx.step(audit, order, 'investigated')",
    "    if shop.price_of(offer.order) >": "found = await ctx.step(assess, offer.order)",
    "    dollars = shop": "await ctx.step(settle, offer.order, found)",
    "    if letter:\n": "await ctx.step(audit, case.refund, TONE)",
}
KINDS = ("unit", "verdict", "key", "prompt", "script", "library")


def write_project(folder, number, edits):
    """`edits` counts how often each kind of edit has been made."""
    source = Path(desk.__file__).read_text("utf-8")
    for line, call in CALLS.items():
        assert source.count(line) == 1
        source = source.replace(line, f"    {call}\n{line}")
    info = f"site-packages/banklib-0.{edits['library']}.dist-info"
    files = {
        "desk.py": source + AUDIT.format(number=number, **edits),
        "config/agents.yaml": f"tone: Follow rule {edits['prompt']}.",
        "bin/receipt.sh": f"#!/bin/sh\nprintf 'receipt {edits['script']}'",
        "site-packages/banklib.py": "def cents(dollars): return round(dollars * 100)",
        f"{info}/METADATA": f"Metadata-Version: 2.1\nName: banklib\nVersion: 0.{edits['library']}",
        f"{info}/top_level.txt": "banklib",
    }
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, "utf-8")
    (folder / "bin/receipt.sh").chmod(0o755)


@pytest.mark.timeout(3_600)
@pytest.mark.parametrize(
    ("deploys", "waiting"),
    [
        pytest.param([KINDS], 2, id="1 deploy"),
        pytest.param(
            [KINDS[3:], KINDS[:3]], 4, id="2 deploys", marks=[pytest.mark.long, pytest.mark.gate]
        ),
        pytest.param(
            [[KINDS[n % 6]] for n in range(20)], 200, id="20 deploys", marks=pytest.mark.long
        ),
    ],
)
async def test_a_pinned_conversation_has_the_ledger_of_one_release(
    client, links, tmp_path, deploys, waiting
):
    """Each release first serves one conversation without any interruption. The others wait for
    their approvals until the last deploy. In every second deploy, they begin while two releases
    have workers."""
    site, audit = Customers(client, None, 0, links), tmp_path / "audit.jsonl"
    customers = (one for one in map(Customer, range(10, 100_000, 10)) if one.deserves_refund)
    edits, workers, controls, asked = dict.fromkeys(KINDS, 0), [], [], []

    async def start(stack, number):
        write_project(folder := tmp_path / str(number), number, edits)
        env = environment(client) | {
            "AUDIT": str(audit),
            "PYTHONPATH": f"{ROOT}:{folder}/site-packages",
        }
        command = agent(folder, "run", "desk.py", "--pin-releases", "--slots", "20", env=env)
        workers.append(await stack.enter_async_context(command))
        await eventually(lambda: "worker started" in workers[-1].log, timeout_s=PATIENCE_S)

    async def stop(number):
        workers[number].signal(signal.SIGTERM)
        assert await workers[number].wait(PATIENCE_S) == 0
        assert "task parked" not in workers[number].log
        shutil.rmtree(tmp_path / str(number))

    async def arrive(count):
        new = [next(customers) for _ in range(count)]
        await asyncio.gather(*map(site.ask_about_order, new))
        return new

    async with AsyncExitStack() as stack:
        await start(stack, 0)
        for number, kinds in enumerate([*deploys, ()]):
            controls += await arrive(1)
            await site.finish(controls[-1])
            if kinds:
                edits.update({one: edits[one] + 1 for one in kinds})
                if is_rolling := number % 2 == 0:
                    await start(stack, number + 1)
                asked += await arrive(waiting // len(deploys))
                await stop(number)
                if not is_rolling:
                    await start(stack, number + 1)
        async with asyncio.timeout(3 * PATIENCE_S):
            await asyncio.gather(*map(site.finish, asked))
        await stop(len(deploys))

    entries = defaultdict(list)
    for order, text in map(json.loads, audit.read_text("utf-8").splitlines()):
        entries[order].append(text)
    uninterrupted = [entries[one.order] for one in controls]
    for number, own in enumerate(uninterrupted):
        assert own[2:4] == [f"release {number}: paid 5000 cents", f"release {number}: blocked"]
    assert len(asked) == waiting
    assert [entries[one.order] for one in asked if entries[one.order] not in uninterrupted] == []
    assert sorted(await shop.payments(client)) == sorted(entries)
    assert not await client.tasks.list("support", [TaskState.DEAD])
