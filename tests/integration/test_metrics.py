"""A node's `/metrics`: its values, its bounds, and what it reveals."""

from __future__ import annotations

import asyncio
import itertools
import shutil
import subprocess
import time
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from agentnode import Agent, Node
from coord.client import Breaker, Budget, Client, NotFoundError, TaskSpec
from coord.node.metrics import exporter, groups, named, pacing
from coord.node.metrics.families import Gauge
from coord.node.metrics.requests import waits_by_design
from coord.node.node import Node as ServerNode
from coord.security.credentials import Credentials
from tests.support.metrics import Exporting, Scrape, exporting_node, scrape
from tests.support.ports import free_ports
from tests.support.probes import probe
from tests.support.secure_nodes import IDS, SecureCluster
from tests.support.secured import ADMIN
from tests.support.waiting import eventually

pytestmark = pytest.mark.integration

READY = "coord_queue_ready_tasks"
SUBMITTED = "coord_queue_submitted_total"


@pytest.fixture(autouse=True)
def no_rest_between_scrapes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(exporter, "_MAX_REST_S", 0)


@pytest.fixture
async def node() -> AsyncIterator[Exporting]:
    async with exporting_node() as running:
        yield running


async def fill(client: Client, *queues: str) -> None:
    await client.tasks.submit_many([TaskSpec(queue=queue) for queue in queues])


async def test_queue_metrics_follow_tasks(node: Exporting) -> None:
    client, tasks = node.client, node.client.tasks
    await fill(client, *["q"] * 6, "idle", "paused")
    await tasks.submit("q", delay_ms=3_600_000)
    await client.queues.pause("paused")
    done, dead, _ = await tasks.claim(["q"], max_tasks=3, lease_ttl_ms=600_000)
    await tasks.complete(done)
    await tasks.fail(dead, "no", retryable=False)

    found = await node.scrape()

    expected = {
        "ready_tasks": 3,
        "running_tasks": 1,
        "scheduled_tasks": 1,
        "suspended_tasks": 0,
        "dead_tasks": 1,
        "wanted_slots": 4,
        "submitted_total": 7,
        "completed_total": 1,
        "died_total": 1,
        "cancelled_total": 0,
        "wait_seconds_count": 3,
    }
    assert {name: found(f"coord_queue_{name}", queue="q") for name in expected} == expected
    assert (await client.queues.stats("q")).wanted_slots == 4
    assert found.by("coord_queue_unserved_tasks", "queue") == {"q": 0, "idle": 1, "paused": 0}
    assert found.by("coord_queue_paused", "queue") == {"q": 0, "idle": 0, "paused": 1}
    assert 0 < found("coord_queue_oldest_ready_age_seconds", queue="q") < 600
    assert found("coord_queue_wait_seconds_bucket", queue="q", le="262.144") == 3
    assert (found("coord_tasks"), found("coord_queues"), found("coord_has_leader")) == (9, 3, 1)


async def test_workflow_limit_and_lock_metrics(node: Exporting) -> None:
    client, agent = node.client, Agent(queue="steps")

    @agent.task()
    async def step() -> None: ...

    @agent.workflow()
    def flow() -> Node[None]:
        return step.node()

    async with agent.connect(",".join(client.endpoints)):
        for number in range(3):
            await flow.start(id=f"run-{number}")
    await client.workflows.pause("run-0")
    (claimed,) = await client.tasks.claim(["steps"])
    await client.tasks.fail(claimed, "no", retryable=False)
    await client.limits.set("api", slots=1, breaker=Breaker(500, 10, 1_000))
    await client.limits.set("tokens", budget=Budget(1_000))
    await client.limits.set("per-user", slots=2, by="user")
    await client.tasks.submit("llm", limits={"api": 1})
    await client.tasks.submit("llm", limits={"tokens": 100})
    _, spender = await client.tasks.claim(["llm"], max_tasks=2, lease_ttl_ms=600_000)
    await client.tasks.complete(spender, charges={"tokens": 250})
    await client.locks.acquire("lock"), await client.locks.acquire("other", shared=True)
    await client.groups.join("group")

    found = await node.scrape()

    active, ended = "coord_workflow_active_runs", "coord_workflow_ended_total"
    assert {key: n for key, n in found.by(active, "state").items() if n} == {
        "running": 1,
        "paused": 1,
    }
    assert {key: n for key, n in found.by(ended, "state").items() if n} == {"failed": 1}
    assert found.by("coord_limit_slots", "limit") == {"api": 1}
    assert found.by("coord_limit_blocked", "limit") == {"api": 1, "tokens": 0, "per-user": 0}
    assert found.by("coord_limit_breaker_open", "limit") == {"api": 0}
    assert found.by("coord_limit_budget_spent", "limit") == {"tokens": 250}
    assert found.by("coord_limit_budget_used_ratio", "limit") == {"tokens": 0.25}
    held = {"lock": 2, "semaphore": 0, "election": 0, "group": 1}
    assert found.by("coord_locks_held", "kind") == held
    assert set(found.by("coord_lock_waiters", "kind").values()) == {0}
    if promtool := shutil.which("promtool"):
        command = [promtool, "check", "metrics"]
        options: dict[str, Any] = {"input": found.text, "text": True, "capture_output": True}
        done = await asyncio.to_thread(subprocess.run, command, **options)
        assert (done.returncode, done.stdout + done.stderr) == (0, "")


async def test_topic_metrics_show_lag_and_hide_keys_and_conversations(node: Exporting) -> None:
    topics = node.client.topics
    await topics.create("t", max_messages=3)
    await topics.subscribe("t", "fast"), await topics.subscribe("t", "slow")
    for _ in range(3):
        await topics.publish("t", b"12")
    done, dead, _ = await topics.fetch("t", "fast", 3)
    await topics.ack(done), await topics.reject(dead), await topics.publish("t", b"12")
    for name in ("support", "support/ada", "support/bob"):
        await node.client.mailboxes.send(name, "hello")
    await topics.create("chat/support/ada:1"), await topics.create("chat/announcements")

    found = await node.scrape()

    expected = {
        "messages": 3,
        "size_bytes": 6,
        "in_flight_messages": 1,
        "dead_letters": 1,
        "acknowledged_total": 1,
        "missed_total": 1,
    }
    assert {name: found(f"coord_topic_{name}", topic="t") for name in expected} == expected
    lags = found.by("coord_topic_lag_messages", "topic")
    assert lags == {"t": 3, "mailbox/support": 1, "chat/announcements": 0, "(other)": 2}
    assert 0 <= found("coord_topic_lag_seconds", topic="t") < 600
    assert (found("coord_topics"), found("coord_subscriptions")) == (6, 5)
    assert found("coord_objects_used_ratio", kind="topics") == 6 / 1_000_000


async def test_requests_are_counted_by_outcome_and_long_polls_are_not_timed(
    node: Exporting,
) -> None:
    submitted = await node.client.tasks.submit("q")
    await node.client.tasks.get(submitted.task_id)
    with suppress(NotFoundError):
        await node.client.tasks.get("999999")
    await node.client.tasks.claim(["empty"], wait_ms=1)

    found = await node.scrape()

    get, claim = "coord.v1.Tasks/Get", "coord.v1.Tasks/Claim"
    assert found("coord_requests_total", method=get, code="OK") == 1
    assert found("coord_requests_total", method=get, reason="TASK_NOT_FOUND") == 1
    assert found("coord_request_duration_seconds_count", method=get) == 2
    assert found("coord_requests_total", method=claim, code="OK") >= 1
    assert found.values("coord_request_duration_seconds_count", method=claim) == []
    for method in ("Tasks/Wait", "Locks/Acquire", "Workflows/Wait", "Scheduling/TakeLimit"):
        assert waits_by_design(f"/coord.v1.{method}")


async def test_names_are_escaped_and_namespaces_kept_apart(node: Exporting) -> None:
    odd = 'a"b\\c é'
    await fill(node.client, odd, "q", "(other)")
    async with Client(node.client.endpoints, namespace="team") as team:
        await fill(team, "q", "q")
    found = await node.scrape()
    assert found(READY, queue=odd) == found(READY, queue="(other)") == 1
    assert (found(READY, ns="", queue="q"), found(READY, ns="team", queue="q")) == (1, 2)


async def test_names_are_bounded_and_the_rest_is_combined() -> None:
    async with exporting_node(metrics_max_names=2, metrics_names="b*, team/*") as node:
        await fill(node.client, "a", "a", "b2", "b3", "b4")
        assert (await node.scrape()).by(READY, "queue") == {"b2": 1, "b3": 1, "(other)": 3}

        await fill(node.client, "b1")  # it sorts first, but must not displace a name
        found = await node.scrape()
        assert found.by(SUBMITTED, "queue") == {"b2": 1, "b3": 1, "(other)": 4}
        assert found("coord_metrics_unnamed", kind="queue") == 3

        await node.client.queues.delete("a", force=True)
        await node.client.queues.delete("b2", force=True)
        found = await node.scrape()
        assert found.by(READY, "queue") == {"b1": 1, "b3": 1, "(other)": 1}
        assert found(SUBMITTED, queue="(other)") == 4  # a lower value would look like a restart

        await fill(node.client, "c")
        assert (await node.scrape())(SUBMITTED, queue="(other)") == 5


async def test_a_scrape_reads_a_bounded_number_of_queues(monkeypatch: pytest.MonkeyPatch) -> None:
    reads: list[str] = []
    stats = named.queue_stats
    monkeypatch.setattr(named, "queue_stats", lambda *a: reads.append(a[1]) or stats(*a))
    monkeypatch.setattr(groups, "WORK_PER_SCRAPE", 50)  # ten busy queues
    async with exporting_node(metrics_max_names=3) as node:
        await fill(node.client, *(f"q{number:02}" for number in range(28)))
        seen = []
        for _ in range(4):
            reads.clear()
            seen.append((await node.scrape()).values(READY, queue="(other)"))
            assert len(reads) <= 13
    assert seen == [[], [], [25], [25]]  # never a partial sum


async def test_a_scrape_skips_claimed_tasks_a_few_at_a_time(
    node: Exporting, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(named, "_ARRIVALS_AT_ONCE", 10)
    monkeypatch.setattr(pacing, "MIN_SLICE_S", 0)
    monkeypatch.setattr(pacing, "MAX_SLICE_S", 0)
    oldest = await node.client.tasks.submit("q", priority=-1)
    await fill(node.client, *["q"] * 101)
    await node.client.tasks.claim(["q"], max_tasks=100, lease_ttl_ms=600_000)
    await node.client.tasks.cancel(oldest.task_id)
    queue = node.node.server.backend.state.queues["", "q"]
    scraping, lengths = asyncio.ensure_future(node.scrape()), set()
    while not scraping.done():
        lengths.add(len(queue.arrivals) // 2)
        await asyncio.sleep(0)
    assert max(lengths) > 50
    assert all(b - a <= 20 for a, b in itertools.pairwise(sorted(lengths)))
    assert scraping.result()(READY, queue="q") == 1


async def test_concurrent_scrapes_share_a_collection_and_survive_a_failure(
    node: Exporting, monkeypatch: pytest.MonkeyPatch
) -> None:
    values = [3, 2, 1]
    monkeypatch.setattr(exporter, "CLUSTER", (Gauge("test_value", "", lambda _: values.pop()),))
    collect = node.node._probes.scrape
    assert collect is not None
    texts = await asyncio.gather(*(collect() for _ in range(50)))
    assert {Scrape(text.decode())("test_value") for text in set(texts)} == {1}
    values.clear()
    assert await probe(node.port, "/metrics") == (500, "cannot collect metrics; see the log")
    values.append(7)
    assert (await node.scrape())("test_value") == 7


@pytest.mark.slow
async def test_a_secured_cluster_hides_names_and_counts_everything_once(tmp_path: Path) -> None:
    cluster, ports = SecureCluster(tmp_path), dict(zip(IDS, free_ports(3), strict=True))
    try:
        for node_id, port in ports.items():
            cluster.certificates.write(cluster.tls_dir(node_id), node_id, days=90)
            update = {"http_listen": f"127.0.0.1:{port}"}
            cluster.nodes[node_id] = ServerNode(cluster.config(node_id).model_copy(update=update))
            await cluster.nodes[node_id].start()
        await cluster.wait_for_leader()
        await cluster.wait_for_rules()
        credentials = Credentials(token=ADMIN.text, roots=cluster.certificates.authority.pem)
        follower = cluster.nodes[cluster.follower()].config.listen
        async with Client(follower, credentials=credentials) as client:
            await fill(client, "secret-plans", "secret-plans")
            await client.limits.set("secret-budget", budget=Budget(5))
        await eventually(lambda: all(n.server.backend.state.tasks for n in cluster.nodes.values()))
        scrapes = [await scrape(port) for port in ports.values()]
    finally:
        await cluster.stop_all()

    def total(name: str, **labels: str) -> float:
        return sum(value for one in scrapes for value in one.values(name, **labels))

    assert total(READY) == total(READY, queue="(other)") == total("coord_tasks") == 2
    assert total("coord_requests_total", method="coord.v1.Tasks/Submit", code="OK") == 1
    assert (total("coord_is_leader"), total("coord_has_leader")) == (1, 3)
    assert total("coord_raft_peer_connected") == 6
    for one in scrapes:
        assert "secret" not in one.text
        assert one("coord_wal_sync_duration_seconds_count") > 0
        assert one("coord_leader_changes_total") >= 1
        assert one("coord_quota_used_bytes", resource="memory") > 0
        assert one("coord_quota_limit_bytes", resource="disk") > 0
        expiry = one.by("coord_certificate_expiry_timestamp_seconds", "certificate")
        assert round((expiry["node"] - time.time()) / 86_400) == 90
        assert expiry["ca"] > expiry["node"]


@pytest.mark.long
@pytest.mark.timeout(600)
async def test_100_000_queues(node: Exporting, monkeypatch: pytest.MonkeyPatch) -> None:
    for start in range(0, 100_000, 1_000):
        await fill(node.client, *(f"q{number}" for number in range(start, start + 1_000)))
    pacers: list[pacing.Pacer] = []
    monkeypatch.setattr(exporter, "Pacer", lambda: pacers.append(pacing.Pacer()) or pacers[-1])
    collect = node.node._probes.scrape
    assert collect is not None
    while b'queue="(other)"' not in (text := await collect()):
        assert len(pacers) <= 100
    found = Scrape(text.decode())
    assert sum(found.values(READY)) == 100_000
    by_queue = Counter(one.labels.get("queue") for one in found.samples)
    assert by_queue.pop(None) < 1_000
    assert len(by_queue) == 200 + 1  # the default of metrics_max_names, and (other)
    assert max(by_queue.values()) < 50
