"""The support example's load test passes on the desk, and catches bugs that are planted in it."""

from __future__ import annotations

import asyncio
import importlib.util
import subprocess
import sys
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path

import pytest

pytest.importorskip("openai", reason="openai is not installed: pip install -e '.[dev]'")

import httpx2

from coord.integrations.usage import metered
from coord.testing import LocalCluster
from examples.playground import ROOT
from examples.support import books, desk, model, scripted_model
from examples.support.load_test import LoadTest
from examples.support.report import PATIENCE_S, Customer, Report
from tests.support.model_api import openai_client

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("desk_app")]

SOURCE = Path(desk.__file__).read_text("utf-8")
Run = Callable[..., Awaitable[Report]]


class InMemory:
    """A deployment with one worker."""

    def __init__(self, cluster: LocalCluster, source: Path, patch: pytest.MonkeyPatch) -> None:
        self.cluster, self.source, self.patch = cluster, source, patch
        loop = asyncio.get_running_loop()
        patch.setattr(books, "crash", lambda: loop.call_soon_threadsafe(self.workers.kill))
        self.start()

    def start(self) -> None:
        spec = importlib.util.spec_from_file_location("deployed_desk", self.source)
        module = importlib.util.module_from_spec(spec)
        self.patch.setitem(sys.modules, spec.name, module)
        spec.loader.exec_module(module)
        self.workers = self.cluster.work(module.agent, slots=20, lease_ttl_ms=3_000)

    async def kill_worker(self, name: str = "") -> None:
        self.workers.kill()

    async def replace_crashed_worker(self) -> None:
        """A killed worker restarts by itself."""

    async def kill_leader(self) -> None:
        await self.cluster.lose_leader()

    async def deploy(self) -> None:
        await self.workers.stop()
        self.start()


@pytest.fixture
def run(
    cluster: LocalCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, links: list[str]
) -> Run:
    client = openai_client(httpx2.ASGITransport(scripted_model.create_app()), "http://127.0.0.1:9")
    monkeypatch.setattr(model, "client", lambda: metered(client, model.BUDGETS))
    monkeypatch.setenv("SUPPORT_MODEL", "scripted")

    def start(customers: int, source: str = SOURCE) -> Awaitable[Report]:
        path = tmp_path / "desk.py"
        path.write_text(source, "utf-8")
        return LoadTest(
            cluster.client, InMemory(cluster, path, monkeypatch), customers, links
        ).run()

    return start


async def test_every_event_hits_and_every_answer_is_right(run: Run) -> None:
    report = await run(17)
    assert report.verdict()
    assert [report.counts[one] for one in ("parked", "kept", "rerun", "failed")] == [4, 2, 2, 4]
    assert report.counts["protected"] == report.counts["rejected"] == 1
    openings = {
        one.order: one.approved.partition(" Order")[0] for one in report.customers if one.approved
    }
    old, new = scripted_model.BRIEF, scripted_model.WARM
    assert openings == {10: old, 50: new, 130: old, 170: new}
    assert sorted(report.payments) == sorted(report.rows) == [10, 50, 130, 170]
    assert len(report.mailed) == 7  # five refunds, two of which ask again


BUGS = {
    "unapproved text": (
        "return offer.letter",
        "return await model.stream(ctx, chat.prompt(f'{TONE} Facts: Order 10 is refunded.'))",
        f"customer 10 got ['{scripted_model.WARM}",
    ),
    "doubled refund": ("ctx.idempotency_key", "str(ctx.fencing_token)", "refunded 2 times"),
    "row in an ordinary step": (
        "await transaction(ctx, books.engine(), books.add_refund, offer.order, dollars)",
        "def add(order):\n"
        "        with books.engine().begin() as connection:\n"
        "            books.add_refund(connection, order, dollars)\n"
        "    await ctx.step(shop.asyncio.to_thread, add, offer.order)",
        "order 10 has 2 rows in the database",
    ),
    "no mail": ('"approval.pending"', '"run.dead"', "no mail announced approval"),
    "history lost": ("history=5", "history=0", "What is the number of your order?"),
    "webhook ignored": ('.signal("paid"', '.signal("other"', "stopped early"),
    "edit without effect": ("{TONE} Facts: Order", "Facts: Order", "prompt edit affected no"),
}


# These bugs do not mask each other, so one run must report them all.
INDEPENDENT = ["doubled refund", "row in an ordinary step", "no mail", "history lost"]


@pytest.mark.parametrize(
    "bugs",
    [
        INDEPENDENT,
        *(
            pytest.param([one], marks=pytest.mark.long) if one in INDEPENDENT else [one]
            for one in BUGS
        ),
    ],
    ids=", ".join,
)
async def test_a_planted_bug_fails_the_run(
    run: Run, capsys: pytest.CaptureFixture[str], bugs: list[str]
) -> None:
    source, errors = SOURCE, []
    for right, wrong, error in map(BUGS.get, bugs):
        assert source.count(right) == 1
        source = source.replace(right, wrong)
        errors.append(error)
    assert not (await run(1, source)).verdict()
    output = capsys.readouterr().out
    assert [one for one in errors if one not in output] == []


async def test_a_rejected_refund_that_is_paid_fails_the_run(run: Run) -> None:
    refuses, asks = "WaitTimeoutError:\n            return None", "> APPROVAL_LIMIT:"
    assert SOURCE.count(refuses) == SOURCE.count(asks) == 1
    source = SOURCE.replace(refuses, "WaitTimeoutError:\n            pass")
    report = await run(9, source.replace(asks, "> 0:"))  # so a higher limit parks nothing
    assert "order 90 was refunded without an approval" in report.wrong_refunds()


async def test_an_accepted_bad_message_fails_the_run(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("examples.support.load_test.BAD_MESSAGE", {"type": "text", "text": "Hi"})
    assert "customer 10: a bad message was not refused" in (await run(1)).errors


EVENTS = Counter(interrupted=1, committed=1, parked=1, failed=1)


@pytest.mark.parametrize(
    "change",
    [
        {},
        {"payments": []},
        {"payments": [10, 11]},
        {"paid_unapproved": {10}},
        {"rows": []},
        {"rows": [10, 10]},
        {"rows": [10, 11]},
        {"mailed": {("t1", 2)}},
        {"counts": EVENTS + Counter(rejected=2, protected=1)},
        {"latencies_s": [0.5] * 19},
        {"latencies_s": [0.5] * 19 + [PATIENCE_S + 1]},
        {"latencies_s": [2.5] * 20},
        {"latencies_s": []},
        {"counts": EVENTS - Counter(interrupted=1)},
        {"counts": EVENTS - Counter(committed=1)},
    ],
)
def test_the_verdict(change: dict[str, object]) -> None:
    customers = [Customer(10, approved="Refunded."), *map(Customer, range(11, 20))]
    for one in customers:
        one.answers = one.expected()
    report = Report(customers, [10], [0.5] * 20, EVENTS, rows=[10])
    report.approvals = report.mailed = {("t1", 1)}
    assert replace(report, **change).verdict() is (not change)


@pytest.mark.long
@pytest.mark.integration
@pytest.mark.timeout(900)
def test_two_hundred_conversations_on_real_processes() -> None:
    """The latency depends on the machine, so this checks everything else."""
    command = [sys.executable, "-m", "examples", "support"]
    output = subprocess.run(
        command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False
    ).stdout
    print(output)
    assert "200 of 200 with every answer correct" in output
    assert "40 paid, 0 wrong or missing" in output
    assert "40 rows, 0 wrong or missing" in output
    assert "72 approvals, 0 without a mail" in output
    errors = [line for line in output.splitlines() if line.startswith("error")]
    assert [line for line in errors if "latency" not in line] == []
