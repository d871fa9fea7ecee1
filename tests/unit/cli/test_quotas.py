"""`coord queue get|set|delete`, `coord quota show|set`, and the alarm in `coord status`."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from coord.cli.output import byte_count
from coord.client import (
    ClusterStatus,
    FairnessCharge,
    NamespaceQuota,
    OrderPolicy,
    QueueInfo,
    Quota,
    ResourceUsage,
    RetentionPolicy,
)
from coord.client.transport.errors import FailedPreconditionError
from tests.support.cli import Cli, make_member, make_task

QUEUE = QueueInfo("q", False, 1, 0, 0, 9, 4, 0, 0, 0, 0, 0, 5, kept=3, size_bytes=2_000)
FULL = replace(
    QUEUE, quota_tasks=3, policy=RetentionPolicy.DROP_RESULTS_OLDEST, full_by="tasks", tombstones=2
)


@pytest.fixture
def cli(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Cli:
    return Cli(monkeypatch, capsys)


def test_a_queue_is_shown_with_its_quotas(cli: Cli) -> None:
    cli.client.replies["queues.get"] = FULL
    found = cli("queue", "get", "q", "-o", "json").json
    assert found["queue"] == "q"
    assert (found["kept"], found["size_bytes"], found["quota_tasks"]) == (3, 2_000, 3)
    assert (found["retention_policy"], found["full_by"]) == ("drop_results_oldest", "tasks")
    shown = cli("queue", "get", "q").out
    assert "full (tasks)" in shown
    assert "drop_results_oldest" in shown


def test_a_list_of_queues_says_which_are_full(cli: Cli) -> None:
    cli.client.replies["queues.list"] = [QUEUE, FULL, replace(QUEUE, deleting=True)]
    lines = cli("queue", "list").out.splitlines()[-3:]
    assert [word in line for word, line in zip(("running", "full", "deleting"), lines, strict=True)]


def test_only_what_is_given_is_set(cli: Cli) -> None:
    cli.client.replies |= {"queues.configure": None, "queues.get": FULL}
    argv = ("queue", "set", "q", "--quota-tasks", "3", "--retention-policy", "drop_results_oldest")
    assert cli(*argv, "-o", "json").json["quota_tasks"] == 3
    policy = RetentionPolicy.DROP_RESULTS_OLDEST
    options = {
        "quota_tasks": 3,
        "quota_bytes": None,
        "policy": policy,
        "retries_per_minute": None,
        "weights": None,
    }
    assert cli.client.calls[0] == ("queues.configure", ("q",), options)


def test_the_order_of_a_queue_is_set_and_shown(cli: Cli) -> None:
    order = {
        "order": OrderPolicy.COST,
        "ageing_ms": 300_000,
        "speeds": [2, 4],
        "fairness_charge": FairnessCharge.TIME,
    }
    found = replace(QUEUE, **order, reordering=True)  # type: ignore[arg-type]
    cli.client.replies |= {"queues.configure": None, "queues.get": found}
    argv = ("--policy", "cost", "--ageing", "5min", "--speed", "2", "--speed", "4")
    told = cli("queue", "set", "q", *argv, "--charge", "time", "-o", "json").json
    assert cli.client.calls[0][2].items() >= order.items()
    assert (told["policy"], told["ageing_ms"], told["speeds"]) == ("cost", 300_000, [2, 4])
    assert (told["fairness_charge"], told["reordering"]) == ("time", True)
    shown = cli("queue", "set", "q", "--ageing", "0").out
    assert cli.client.calls[2][2]["ageing_ms"] == 0
    assert "cost, with speeds 2, 4 (ready tasks are being sorted)" in shown
    cli.client.replies["queues.get"] = replace(found, order=OrderPolicy.FIFO, reordering=False)
    assert "speeds" not in cli("queue", "get", "q").out


def test_a_value_that_is_no_choice_is_refused_in_plain_words(cli: Cli) -> None:
    refused = cli("queue", "set", "q", "--placement", "best")
    assert refused.code == 2
    assert "invalid value for '--placement': 'best' is not one of 'first-come'" in refused.err


@pytest.mark.parametrize(
    "argv",
    [
        (),
        ("--quota-tasks", "-1"),
        ("--retention-policy", "x"),
        ("--policy", "x"),
        ("--ageing", "x"),
    ],
)
def test_nothing_to_set_is_a_usage_error(cli: Cli, argv: tuple[str, ...]) -> None:
    assert cli("queue", "set", "q", *argv).code == 2
    assert cli.client.calls == []


def test_a_queue_is_deleted(cli: Cli) -> None:
    cli.client.replies["queues.delete"] = 7
    assert cli("queue", "delete", "q", "--force", "-o", "json").json == {
        "queue": "q",
        "deleted": 7,
        "revision": 42,
    }
    assert cli.client.calls == [("queues.delete", ("q",), {"force": True})]
    assert cli("queue", "delete", "q").out == "q deleted, with 7 tasks\n"
    cli.client.replies["queues.delete"] = FailedPreconditionError("has 2", "QUEUE_NOT_EMPTY")
    result = cli("queue", "delete", "q")
    assert (result.code, result.err.count("\n")) == (1, 1)


def test_the_quota_is_shown(cli: Cli) -> None:
    cli.client.replies["cluster.quota"] = Quota(3 << 29, 2 << 30, True, True)
    assert cli("quota", "show", "-o", "json").json == {
        "bytes": 3 << 29,
        "limit_bytes": 2 << 30,
        "alarm": True,
        "automatic": True,
        "usage": {},
        "idle_queue_retention_ms": 0,
        "counts": [],
    }
    shown = cli("quota", "show").out
    assert "1.5 GiB" in shown
    assert "on: new tasks and keys are rejected" in shown


@pytest.mark.parametrize(
    ("text", "size"), [("4GiB", 4 << 30), ("512m", 512 << 20), ("1000000", 1_000_000), ("0", 0)]
)
def test_the_quota_is_set(cli: Cli, text: str, size: int) -> None:
    cli.client.replies["cluster.set_quota"] = lambda limit: Quota(1, limit, False, False)
    assert cli("quota", "set", text, "-o", "json").json["limit_bytes"] == size


def test_the_retention_of_idle_queues_is_set(cli: Cli) -> None:
    cli.client.replies["cluster.set_idle_queue_retention"] = lambda retention_ms: Quota(
        1, 2, False, False, (), retention_ms
    )
    assert cli("quota", "idle-queues", "5s", "-o", "json").json["idle_queue_retention_ms"] == 5_000
    assert re.search(r"idle queues kept for:? +2 ?h", cli("quota", "idle-queues", "2h").out)
    for wrong in ("0", "500ms", "367d"):
        assert "from 1s to 366d" in cli("quota", "idle-queues", wrong).err


def test_the_quota_of_a_namespace_is_shown_and_set(cli: Cli) -> None:
    quota = NamespaceQuota(3, 10, 2_048, 0)
    cli.client.replies |= {
        "cluster.namespace_quota": quota,
        "cluster.set_namespace_quota": replace(quota, limit_bytes=4 << 20),
    }
    shown = cli("quota", "namespace", "team").out
    assert "3 of 10" in shown
    assert "2 KiB\n" in shown
    found = cli("quota", "namespace", "team", "--size", "4MiB", "-o", "json").json
    assert found["namespace"] == "team"
    assert found["limit_bytes"] == 4 << 20
    limits = {"limit_tasks": 10, "limit_bytes": 4 << 20}
    assert cli.client.calls[-1] == ("cluster.set_namespace_quota", ("team",), limits)


@pytest.mark.parametrize("text", ["lots", "4 PiB", "1.5GiB", ""])
def test_what_is_no_size_is_a_usage_error(cli: Cli, text: str) -> None:
    result = cli("quota", "set", text)
    assert (result.code, cli.client.calls) == (2, [])
    assert result.err.count("\n") == 1


def test_status_has_the_quota_alarm_in_json(cli: Cli) -> None:
    members = (make_member(1, role="leader"),)
    calm = ClusterStatus("c", "n1", 3, 9, members, "n1", 10, 100, False)
    cli.client.replies["cluster.status"] = calm
    assert "ALARM" not in cli("status").out
    cli.client.replies["cluster.status"] = replace(calm, state_bytes=100, quota_alarm=True)
    found = cli("status", "-o", "json").json
    assert (found["state_bytes"], found["quota_bytes"], found["quota_alarm"]) == (100, 100, True)


def test_status_says_what_is_full_what_uses_it_and_what_to_do(cli: Cli) -> None:
    parts = (("tasks", 3 << 30), ("workflows", 1 << 30))
    usage = (
        ResourceUsage("memory", 10, 100, True, False),
        ResourceUsage("disk", 4 << 30, 4 << 30, True, True, False, parts, "add disk space"),
    )
    members = (make_member(1, role="leader"),)
    cli.client.replies["cluster.status"] = ClusterStatus(
        "c", "n1", 3, 9, members, "n1", 10, 100, True, usage
    )
    assert cli("status").out.splitlines()[1:4] == [
        "ALARM: the disk quota is reached (4 GiB of 4 GiB); new work is rejected, running tasks "
        "continue",
        "  used by: tasks 3 GiB, workflows 1 GiB",
        "  what to do: add disk space",
    ]
    assert cli("status", "-o", "json").json["usage"]["disk"]["used_by"] == dict(parts)
    cli.client.replies["cluster.set_disk_quota"] = Quota(10, 100, True, True, usage)
    assert "4 GiB (from the leader's free space)" in cli("quota", "set", "--disk", "0").out


def test_a_disk_full_of_blobs_says_where_to_find_them(cli: Cli) -> None:
    disk = ResourceUsage("disk", 9, 9, False, True, False, (("blobs", 9),), "delete blobs")
    cli.client.replies["cluster.quota"] = Quota(10, 100, True, True, (disk,))
    shown = cli("quota", "show").out
    assert "`coord blob list --owned`" in shown
    assert "new tasks and blobs are rejected" in shown, "keys are still accepted"


def test_a_dropped_payload_is_told(cli: Cli) -> None:
    cli.client.replies["tasks.get"] = make_task(payload_dropped=True)
    assert "(not kept after completion)" in cli("task", "get", "t1").out


@pytest.mark.parametrize(
    ("count", "text"), [(0, "0 B"), (1_023, "1023 B"), (1_536, "1.5 KiB"), (5 << 40, "5120 GiB")]
)
def test_sizes_for_people(count: int, text: str) -> None:
    assert byte_count(count) == text


def test_a_queue_says_which_task_has_paused_it(cli: Cli) -> None:
    paused = replace(QUEUE, paused=True, paused_by_task_id="t7", retries_per_minute=60)
    cli.client.replies |= {"queues.list": [paused], "queues.get": paused}
    assert "paused (t7 ran out of attempts)" in cli("queue", "list").out
    found = cli("queue", "get", "q", "-o", "json").json
    assert (found["paused_by_task_id"], found["retries_per_minute"]) == ("t7", 60)


def test_a_budget_of_retries_can_be_set_alone(cli: Cli) -> None:
    cli.client.replies |= {"queues.configure": None, "queues.get": QUEUE}
    assert cli("queue", "set", "q", "--retries-per-minute", "60").code == 0
    assert cli.client.calls[0][2]["retries_per_minute"] == 60
