"""The recipe of the Kafka guide under faults: feeder processes, three real nodes, and librdkafka's
mock cluster on loopback. A ledger in this process compares what ran with what was produced."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import subprocess
import sys
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, closing
from pathlib import Path

import pytest

from tests.support.extras import needs_extra

needs_extra("kafka-tests")

from confluent_kafka import Consumer, Producer, TopicPartition

from agentnode import Client, current_context
from coord.localcluster import LocalCluster
from tests.support.faults import STEADY, endpoints, running_cluster
from tests.support.pages import Page
from tests.support.waiting import eventually

pytestmark = pytest.mark.integration

TOPIC = "account-events"
KEYS = [b"account-%d" % number for number in range(8)]


class LedgerError(AssertionError):
    """A record was lost, doubled or overtaken."""


class Site:
    """A mock Kafka cluster, supervised feeders, and the ledger."""

    client: Client

    def __init__(self, cluster: LocalCluster, program: Path) -> None:
        self.cluster, self.program, self.log = cluster, program, program.with_name("feeders.log")
        settings = {"test.mock.num.brokers": 1, "enable.metrics.push": False}
        self.producer = Producer(settings | {"enable.idempotence": True})
        (broker,) = self.producer.list_topics(TOPIC, timeout=30).brokers.values()
        assert broker.host == "127.0.0.1"
        self.brokers = f"{broker.host}:{broker.port}"
        self.feeders: list[subprocess.Popen[bytes]] = []
        self.failed: set[str] = set()
        self.produced: dict[bytes, list[int]] = defaultdict(list)
        self.ran: dict[bytes, dict[str, int]] = defaultdict(dict)  # by task, in order

    def note(self, key: bytes, value: dict) -> None:
        """Stands in for the task's `print`. Later records could overtake the one that it fails."""
        context = current_context()
        if value["number"] == 1 and context.task_id not in self.failed:
            self.failed.add(context.task_id)
            raise ConnectionError("try again")
        self.ran[key][context.task_id] = value["number"]

    def produce(self, fault: str = "", keys: list[bytes] = KEYS, **more: str) -> None:
        """Produce five records for each key. One in the middle causes the fault."""
        for turn in range(5):
            for key in keys:
                value = {"number": len(self.produced[key]), **more}
                if fault and (turn, key) == (2, keys[0]):
                    value["fault"] = fault
                self.produced[key].append(value["number"])
                self.producer.produce(TOPIC, json.dumps(value), key)
        assert self.producer.flush(30) == 0

    def start_feeder(self, *more_topics: str) -> None:
        script = Path(__file__).with_name("feeder.py")
        command = [sys.executable, script, self.program, self.brokers, TOPIC, *more_topics]
        environment = os.environ | {"COORD_ENDPOINTS": endpoints(self.cluster)}
        with self.log.open("ab") as log:
            self.feeders.append(subprocess.Popen(command, env=environment, stderr=log))

    async def ended(self) -> int:
        """Wait for the newest feeder's exit code."""
        code = await asyncio.to_thread(self.feeders[-1].wait, 60)
        self.feeders.pop()
        return code

    def connect(self, kind: type, settings: dict[str, str]) -> closing:
        own = {"bootstrap.servers": self.brokers, "enable.metrics.push": False}
        return closing(kind(own | settings))

    async def until(self, condition: Callable[[], object]) -> None:
        """Meanwhile, audit the ledger and replace killed feeders. None may end in another way."""

        def check() -> object:
            for feeder in [one for one in self.feeders if one.poll() is not None]:
                assert feeder.returncode == -signal.SIGKILL, self.log.read_text()
                self.feeders.remove(feeder)
                self.start_feeder()
            for key, tasks in self.ran.items():
                if (ran := [*tasks.values()]) != self.produced[key][: len(ran)]:
                    raise LedgerError(f"{key!r} ran {ran}")
            return condition()

        await eventually(check, timeout_s=90)

    async def all_ran(self) -> None:
        await self.until(lambda: all(len(self.ran[k]) == len(v) for k, v in self.produced.items()))


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    with running_cluster(tmp_path_factory.mktemp("kafka") / "cluster", **STEADY) as cluster:
        yield cluster


@asynccontextmanager
async def running(
    nodes: LocalCluster, folder: Path, *edits: tuple[str, str]
) -> AsyncIterator[Site]:
    """Run the guide's program with these replacements, on a queue of its own."""
    text = "\n".join(Page("guides/kafka.md").blocks("python"))
    for old, new in [('queue="accounts"', f'queue="{folder.name}"'), *edits]:
        assert text.count(old) == 1, old
        text = text.replace(old, new)
    program = folder / "accounts.py"
    program.write_text(text)
    await asyncio.to_thread(nodes.up)
    site = Site(nodes, program)
    guide = {"__name__": "accounts", "print": site.note}
    exec(compile(text, program, "exec", dont_inherit=True), guide)
    try:
        async with guide["agent"].connect(nodes.endpoints), guide["agent"].serve() as site.client:
            yield site
    finally:
        for feeder in site.feeders:
            feeder.kill()
            feeder.wait()
        site.producer.close()


async def crashes_and_rebalances(site: Site) -> None:
    site.produce("kill_before")
    site.start_feeder()
    await site.all_ran()

    site.produce("freeze")
    site.cluster.kill(await asyncio.to_thread(site.cluster.wait_for_leader))
    await site.until(site.program.with_name("freeze").exists)
    site.start_feeder()
    await site.all_ran()  # the new feeder has taken over
    for feeder in site.feeders:
        feeder.send_signal(signal.SIGCONT)
    await site.until(site.program.with_name("thawed").exists)
    site.produce()
    await site.all_ran()


@pytest.mark.slow
async def test_each_record_has_one_task_in_order(nodes: LocalCluster, tmp_path: Path) -> None:
    async with running(nodes, tmp_path) as site:
        await crashes_and_rebalances(site)
        tasks = await site.client.tasks.list(tmp_path.name)
    assert len(tasks) == 15 * len(KEYS)
    assert (tmp_path / "kill_before").exists()


@pytest.mark.long
async def test_a_kill_after_a_submit_doubles_nothing(nodes: LocalCluster, tmp_path: Path) -> None:
    async with running(nodes, tmp_path) as site:
        site.start_feeder()
        site.start_feeder()
        site.produce()
        await site.all_ran()
        site.produce("kill_after")
        await site.all_ran()
    assert (tmp_path / "kill_after").exists()


PLANTED = {
    "offsets stored too early": ('offset.store": False', 'offset.store": True'),
    "no idempotency key": (", idempotency_key=identity", ""),
    "no order": ('"ordered_blocking"', '"queue"'),
}


@pytest.mark.long
@pytest.mark.parametrize("bug", PLANTED)
async def test_the_ledger_finds_a_bug(nodes: LocalCluster, tmp_path: Path, bug: str) -> None:
    # librdkafka refuses to store offsets by hand while it stores them by itself.
    edits = [("await consumer.store_offsets(offsets=positions)", "")] if "offsets" in bug else []
    async with running(nodes, tmp_path, PLANTED[bug], *edits) as site:
        with pytest.raises(LedgerError):
            await crashes_and_rebalances(site)


@pytest.mark.long
@pytest.mark.parametrize("cause", ["outage", "full queue"])
async def test_a_wait_beyond_the_poll_interval(
    nodes: LocalCluster, tmp_path: Path, cause: str
) -> None:
    async with running(nodes, tmp_path) as site:
        site.produce()
        site.start_feeder()
        await site.all_ran()
        if cause == "outage":
            await asyncio.to_thread(nodes.down, grace_ms=0)
        else:
            await site.client.queues.configure(tmp_path.name, quota_tasks=5 * len(KEYS) + 3)
        site.produce()
        words = "MAXPOLL", f"Cannot submit {TOPIC}/"
        await site.until(lambda: all(word in site.log.read_text() for word in words))
        if cause == "outage":
            await asyncio.to_thread(nodes.up)
        else:
            await site.client.queues.configure(tmp_path.name, quota_tasks=0)
        await site.all_ran()


@pytest.mark.long
async def test_deleted_records_stop_the_feeder(nodes: LocalCluster, tmp_path: Path) -> None:
    async with running(nodes, tmp_path) as site:
        site.produce(keys=KEYS[:1])
        site.start_feeder()
        await site.all_ran()
        site.feeders[0].send_signal(signal.SIGINT)  # which commits its offsets
        await asyncio.to_thread(site.feeders[0].wait, 60)
        for _ in range(4):  # the mock keeps 5 MiB of a partition
            site.produce(keys=KEYS[:1], padding="x" * 500_000)
        site.start_feeder()
        assert await asyncio.to_thread(site.feeders[1].wait, 60) == 1
        assert "Offset out of range" in site.log.read_text()
        assert len(await site.client.tasks.list(tmp_path.name)) == 5


@pytest.mark.long
async def test_sigterm_closes_the_consumer(nodes: LocalCluster, tmp_path: Path) -> None:
    async with running(nodes, tmp_path) as site:
        site.producer.produce(TOPIC, json.dumps({"number": 0}), b"a", partition=0)
        site.producer.produce(TOPIC, json.dumps({"number": 2}), b"a", partition=0)
        site.produced[b"a"] = [0, 2]
        site.start_feeder()
        await site.all_ran()
        site.feeders[0].terminate()
        assert await site.ended() == 0, site.log.read_text()
        with site.connect(Consumer, {"group.id": "accounts"}) as group:
            assert group.committed([TopicPartition(TOPIC, 0)], 30)[0].offset >= 1


@pytest.mark.long
async def test_offsets_pass_the_markers_of_transactions(
    nodes: LocalCluster, tmp_path: Path
) -> None:
    """An offset that stayed at a marker would look like a loss once Kafka deletes the marker."""
    async with running(nodes, tmp_path) as site:
        with site.connect(Producer, {"transactional.id": "bank"}) as producer:
            producer.init_transactions(30)
            for number in 0, 2:  # no abort, because the mock ignores `isolation.level`
                producer.begin_transaction()
                producer.produce(TOPIC, json.dumps({"number": number}), b"a", partition=0)
                producer.commit_transaction(30)
        site.produced[b"a"] = [0, 2]
        site.start_feeder()
        await site.all_ran()
        with site.connect(Consumer, {"group.id": "accounts"}) as group:
            partition = TopicPartition(TOPIC, 0)
            assert group.get_watermark_offsets(partition, 30) == (0, 4)
            await eventually(lambda: group.committed([partition], 30)[0].offset == 4, 15)


@pytest.mark.long
async def test_two_topics_of_which_one_comes_later(nodes: LocalCluster, tmp_path: Path) -> None:
    async with running(nodes, tmp_path) as site:
        site.produce()
        site.start_feeder("later")
        assert await site.ended() == 1
        assert "Subscribed topic not available: later" in site.log.read_text()
        site.producer.produce("later", json.dumps({"number": 0}), b"a")
        site.produced[b"a"] = [0]
        assert site.producer.flush(30) == 0
        site.start_feeder("later")
        await site.all_ran()


@pytest.mark.long
async def test_an_operator_skips_a_record(nodes: LocalCluster, tmp_path: Path) -> None:
    async with running(nodes, tmp_path) as site:
        for number, timestamp in (0, 0), (7, -1), (2, 0):  # 0 means now, and -1 means none
            value = json.dumps({"number": number})
            site.producer.produce(TOPIC, value, b"a", partition=0, timestamp=timestamp)
        site.produced[b"a"] = [0, 2]
        site.start_feeder()
        assert await site.ended() == 1
        assert f"{TOPIC}/0/1 is too old to deduplicate: timestamp -1" in site.log.read_text()
        settings = {"group.id": "accounts", "session.timeout.ms": "6000"}
        with site.connect(Consumer, settings) as group:
            group.subscribe([TOPIC])  # the mock accepts commits only from members
            assert (await asyncio.to_thread(group.poll, 60)).offset() == 1
            group.commit(offsets=[TopicPartition(TOPIC, 0, 2)], asynchronous=False)
        site.start_feeder()
        await site.all_ran()


@pytest.mark.long
async def test_the_cooperative_protocol(nodes: LocalCluster, tmp_path: Path) -> None:
    """The second feeder's first assignment is empty, like that of a feeder too many."""
    protocol = "SETTINGS = {", 'SETTINGS = {"partition.assignment.strategy": "cooperative-sticky", '
    async with running(nodes, tmp_path, protocol, (".assign(", ".incremental_assign(")) as site:
        site.produce()
        site.start_feeder()
        await site.all_ran()
        site.start_feeder()
        await site.until((tmp_path / "assigned-2").exists)
        site.produce("kill_after")
        await site.all_ran()
    assert (tmp_path / "assigned-0").exists()
