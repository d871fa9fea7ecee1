"""`coord limit`, `coord worker drain|resume|explain`, weights of tenants, and what holds a task."""

from __future__ import annotations

import json
import time
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import pytest

from coord.client import (
    Blocker,
    Breaker,
    Budget,
    LimitInfo,
    LimitKey,
    QueueForWorker,
    QueueInfo,
    QueueStats,
    Rate,
    ResourceInfo,
    SessionInfo,
    SubmittedTask,
    TaskExplanation,
    TaskSpec,
    TaskState,
    WorkerExplanation,
    WorkerInfo,
)
from coord.client.tasks.needs import is_exclusive
from coord.client.transport.errors import NotFoundError, SessionExpiredError
from tests.support.cli import Cli, make_task

LIMIT = LimitInfo("openai", 4, 1, Rate(10, 1_000, 1), None, 0, None, "", 0, 0)
HELD = Blocker("limit", "openai", 5_000, "a task that has it ends")


@pytest.fixture
def cli(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Cli:
    cli = Cli(monkeypatch, capsys)
    changes = dict.fromkeys(("limits.set", "limits.pause", "limits.resume", "limits.delete"))
    cli.client.replies |= {"limits.get": LIMIT, **changes}
    return cli


# ---- limits


@pytest.mark.parametrize(
    ("options", "part", "value"),
    [
        (["--slots", "4"], "slots", 4),
        (["--rate", "10/s"], "rate", Rate(10, 1_000)),
        (["--rate", "500/min", "--burst", "50"], "rate", Rate(500, 60_000, 50)),
        (["--rate", "100/h"], "rate", Rate(100, 3_600_000)),
        (["--rate", "5000/1m"], "rate", Rate(5_000, 60_000)),
        (["--rate", "3 / 250 ms"], "rate", Rate(3, 250)),
        (["--budget", "500"], "budget", Budget(500)),
        (["--budget", "500", "--soft"], "budget", Budget(500, hard=False)),
        (["--budget", "500", "--per", "1d"], "budget", Budget(500, 86_400_000)),
        (["--breaker", "500"], "breaker", Breaker(500, 10, 30_000, 60_000)),
        (
            ["--breaker", "500", "--min-calls", "20", "--open", "5000", "--window", "9000"],
            "breaker",
            Breaker(500, 20, 5_000, 9_000),
        ),
    ],
)
def test_a_limit_is_set(cli: Cli, options: list[str], part: str, value: object) -> None:
    assert cli("limit", "set", "openai", *options, "--yes", "-o", "json").json["name"] == "openai"
    nothing = {**dict.fromkeys(("slots", "rate", "budget", "breaker")), "by": ""}
    assert cli.client.calls[1] == ("limits.set", ("openai",), {**nothing, part: value})


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ([], "specify what to limit"),
        (["--rate", "10"], "--rate must look like 10/s"),
        (["--rate", "0/s"], "--rate must look like 10/s"),
        (["--rate", "10/fortnight"], "the period of --rate must be a duration"),
        (["--rate", "10/0s"], "must be a duration"),
        (["--slots", "1", "--burst", "2"], "--burst requires --rate"),
        (["--slots", "1", "--per", "1d"], "--per requires --budget"),
        (["--budget", "5", "--per", "soon"], "--per must be a duration"),
        (["--budget", "5", "--soft", "--hard"], "cannot be combined"),
        (["--slots", "1", "--soft"], "require --budget"),
        (["--breaker", "1001"], "--breaker"),
    ],
)
def test_what_limits_nothing_is_a_usage_error(cli: Cli, options: list[str], message: str) -> None:
    result = cli("limit", "set", "openai", *options)
    assert (result.code, cli.client.calls) == (2, [])
    assert message in result.err


def test_limits_are_shown(cli: Cli) -> None:
    budget = replace(LIMIT, name="tokens", slots=None, rate=None, budget=Budget(9, 1_000), spent=4)
    breaker = replace(
        LIMIT, name="bank", breaker=Breaker(500, 10, 30, 100), breaker_state="half_open"
    )
    paused = replace(LIMIT, name="mail", paused_ms=60_000, in_use=4)
    full = replace(LIMIT, in_use=4)
    waiting = replace(LIMIT, name="web", opens_in_ms=250)
    cli.client.replies["limits.list"] = [budget, breaker, paused, full, waiting]
    shown = cli("limit", "list").out
    for text in (
        "4 of 9 per 1s",
        "10/s, burst 1",
        "half open",
        "paused for 1 min 0 s",
        "full",
        "available in 250 ms",
    ):
        assert text in shown
    found = cli("limit", "list", "-o", "json").json["limits"]
    assert found[0] == {
        "name": "tokens",
        "slots": None,
        "in_use": 1,
        "rate": None,
        "budget": {
            "amount": 9,
            "period_ms": 1_000,
            "per": None,
            "timezone": None,
            "hard": False,
            "soft": False,
            "spent": 4,
            "resets_at_unix_ms": 0,
        },
        "breaker": None,
        "paused_ms": 0,
        "opens_in_ms": 0,
        "by": None,
        "keys_in_use": 0,
        "changing": False,
        "origin": None,
    }
    assert found[1]["breaker"]["state"] == "half_open"
    assert found[1]["rate"] == {"count": 10, "period_ms": 1_000, "burst": 1}
    cli.client.replies["limits.list"] = []
    assert cli("limit", "list").out == "no limits\n"


def test_a_healthy_limit_is_ok_and_only_a_tripped_breaker_is_open(cli: Cli) -> None:
    healthy = replace(LIMIT, breaker=Breaker(500, 10, 30, 100), breaker_state="closed")
    cli.client.replies |= {
        "limits.list": [healthy],
        "limits.get": healthy,
        "limits.keys": [LimitKey("ada", 1, 0, "closed", 0, 0)],
    }
    for command in (["list"], ["get", "openai"], ["keys", "openai"]):
        words = cli("limit", *command).out.split()
        assert "ok" in words
        assert "open" not in words
    cli.client.replies["limits.get"] = replace(healthy, breaker_state="open", opens_in_ms=30)
    words = cli("limit", "get", "openai").out.split()
    assert "open" in words
    assert "ok" not in words


def test_limits_by_key_are_set_and_shown(cli: Cli) -> None:
    by_user = replace(LIMIT, rate=None, in_use=5, by="user", keys_in_use=3)
    by_user = replace(by_user, budget=Budget(9), breaker=Breaker(500, 10, 30, 100))
    cli.client.replies["limits.get"] = by_user
    shown = cli("limit", "set", "openai", "--slots", "1", "--by", "user", "--yes").out
    assert cli.client.calls[1][2]["by"] == "user"
    for text in ("user, 3 in use", "by key", "state    ok"):  # though more than its slots run
        assert text in shown
    cli.client.replies["limits.get"] = replace(by_user, changing=True)
    assert "changing" in cli("limit", "get", "openai").out


def test_keys_are_shown_and_paused(cli: Cli) -> None:
    ada, nobody = LimitKey("ada", 2, 7, "half_open", 0, 0), LimitKey("", 1, 0, "", 60_000, 60_000)
    cli.client.replies |= {"limits.keys": [ada, nobody], "limits.get_key": nobody}
    shown = cli("limit", "keys", "openai", "--limit", "2", "--after", "a").out
    assert cli.client.calls[0][1:] == (
        ("openai",),
        {"most": 3, "after": "a", "blocked": False, "stale": None},
    )
    for text in ("ada", "half open", "(without the label)", "paused for 1 min 0 s"):
        assert text in shown
    assert cli("limit", "keys", "openai", "-o", "json").json["keys"][0] == asdict(ada)
    for command in ("pause", "resume", "get"):
        cli.client.calls.clear()
        found = cli("limit", command, "openai", "--key", "", "-o", "json").json
        assert found == asdict(nobody)
        if command != "get":
            assert cli.client.calls[0][2] == {"key": ""}


def test_a_limit_is_paused_and_resumed(cli: Cli) -> None:
    in_a_minute = time.time_ns() // 1_000_000 + 60_000
    for options in ([], ["--for", "5min"], ["--until", str(in_a_minute)]):
        assert cli("limit", "pause", "openai", *options).code == 0
    calls = [arguments for name, arguments, _ in cli.client.calls if name == "limits.pause"]
    assert calls[:2] == [("openai", None), ("openai", 300_000)]
    assert 50_000 < calls[2][1] <= 60_000
    assert cli("limit", "resume", "openai").code == 0
    assert cli("limit", "delete", "openai", "-o", "json").json == {
        "name": "openai",
        "deleted": True,
    }


@pytest.mark.parametrize(
    "options",
    [
        ["--until", "tomorrow"],
        ["--until", "2999-01-31T18:00"],
        ["--until", "2001-01-31T18:00Z"],
        ["--until", "2999-01-31T18:00Z", "--for", "1s"],
        ["--for", "5"],
    ],
)
def test_a_wrong_time_is_a_usage_error(cli: Cli, options: list[str]) -> None:
    result = cli("limit", "pause", "openai", *options)
    assert (result.code, cli.client.calls) == (2, [])


def test_a_limit_that_does_not_exist(cli: Cli) -> None:
    cli.client.replies["limits.delete"] = NotFoundError("there is no limit 'x'", "LIMIT_NOT_FOUND")
    result = cli("limit", "delete", "x")
    assert (result.code, result.err) == (1, "error: there is no limit 'x' (LIMIT_NOT_FOUND)\n")


# ---- workers


SESSION = SessionInfo(7, "worker", "w1", {"gpu": "1"}, ("a",), 4, 15_000, 9_000, 2, 0, 7, 0)


def test_a_worker_is_listed_with_its_offer(cli: Cli) -> None:
    offer = WorkerInfo(
        7, "w1", ("a",), ("t",), {"zone": "eu"}, {"gpu": ResourceInfo(2, 1)}, 4, 2, ("t9",), True
    )
    cli.client.replies |= {"sessions.list": [SESSION], "workers.list": [offer]}
    (found,) = cli("worker", "list", "-o", "json").json["workers"]
    wanted: dict[str, Any] = {
        "id": "7",
        "name": "w1",
        "queues": ["a"],
        "types": ["t"],
        "labels": {"zone": "eu"},
        "resources": {"gpu": {"total": 2, "used": 1}},
        "slots": 4,
        "busy": 2,
        "stuck": ["t9"],
        "draining": True,
    }
    assert wanted.items() <= found.items()
    old = {"session_id", "tasks_held", "locks_held", "ttl_ms", "remaining_ms", "opened_unix_ms"}
    assert old <= found.keys()
    shown = cli("worker", "list").out
    assert "gpu 1/2" in shown
    assert "draining" in shown


def test_a_client_with_an_offer_is_a_worker_too(cli: Cli) -> None:
    offer = WorkerInfo(5, "script", (), ("t",))
    cli.client.replies |= {"sessions.list": [SESSION], "workers.list": [offer]}
    first, second = cli("worker", "list", "-o", "json").json["workers"]
    assert (first["id"], first["ttl_ms"]) == ("5", None)
    assert (second["id"], second["ttl_ms"]) == ("7", 15_000)
    assert "script" in cli("worker", "list").out


def test_a_worker_is_drained_and_takes_part_again(cli: Cli) -> None:
    cli.client.replies |= {"workers.drain": None, "workers.resume": None}
    assert cli("worker", "drain", "7", "-o", "json").json == {"id": "7", "draining": True}
    assert cli("worker", "resume", "7").out == "worker 7 accepts tasks again\n"
    assert [name for name, *_ in cli.client.calls] == ["workers.drain", "workers.resume"]
    assert cli("worker", "drain", "w1").code == 2
    cli.client.replies["workers.drain"] = SessionExpiredError("no session 8", "SESSION_NOT_FOUND")
    assert cli("worker", "drain", "8").code == 1


def test_a_worker_is_explained(cli: Cli) -> None:
    queue = QueueForWorker("a", 5, 0, (HELD,))
    cli.client.replies["workers.explain"] = WorkerExplanation("It waits for a limit.", (queue,))
    assert cli("worker", "explain", "7", "-o", "json").json == {
        "task_ids": [],
        "load": None,
        "id": "7",
        "summary": "It waits for a limit.",
        "queues": [
            {
                "queue": "a",
                "ready": 5,
                "takeable": 0,
                "blocked_by": [
                    {
                        "kind": "limit",
                        "name": "openai",
                        "since_ms": 5_000,
                        "unblocks_when": "a task that has it ends",
                    }
                ],
            }
        ],
    }
    assert "limit openai: until a task that has it ends" in cli("worker", "explain", "7").out


# ---- tasks and queues


def test_what_holds_a_task_is_explained(cli: Cli) -> None:
    found = TaskExplanation(TaskState.READY, "It waits.", ("BLOCKED",), 0, 0, 1, (HELD,))
    cli.client.replies["tasks.explain"] = found
    (blocker,) = cli("task", "explain", "t1", "-o", "json").json["blocked_by"]
    assert (blocker["kind"], blocker["name"], blocker["since_ms"]) == ("limit", "openai", 5_000)
    assert "held by" in cli("task", "explain", "t1").out
    cli.client.replies["tasks.explain"] = replace(found, blocked_by=(replace(HELD, name=""),))
    assert "held by  limit: " in cli("task", "explain", "t1").out


def test_a_task_shows_what_it_needs(cli: Cli) -> None:
    task = make_task()
    spec = replace(task.spec, requires=("ssd",), limits={"x": 2}, concurrency_key="k")
    cli.client.replies["tasks.get"] = replace(task, spec=replace(spec, concurrency_limit=3))
    assert cli("task", "get", "t1", "-o", "json").json["limits"] == {"x": 2}
    assert "3 at a time for key k (queue)" in cli("task", "get", "t1").out


@pytest.mark.parametrize("flags", [(), ("--concurrency-strategy", "queue")])
def test_a_key_is_exclusive_without_a_strategy(cli: Cli, flags: tuple[str, ...]) -> None:
    cli.client.replies["tasks.submit"] = SubmittedTask("t1", 1, False)
    cli("task", "submit", "--queue", "q", "--concurrency-key", "k", *flags)
    options = next(one for one in cli.client.calls if one[0] == "tasks.submit")[2]
    given = {name: value for name, value in options.items() if name.startswith("concurrency")}
    assert is_exclusive(TaskSpec("q", **given)) == (not flags)


def test_how_far_workers_keep_up(cli: Cli) -> None:
    found = QueueStats("q", 9, 2, 4_000, 60, 250, 900, 300_000, 1, 2, 11, 6)
    cli.client.replies["queues.stats"] = found
    assert cli("queue", "stats", "q", "-o", "json").json == asdict(found)
    shown = cli("queue", "stats", "q").out
    assert "60 in 5 min 0 s" in shown
    assert "6 with 11 slots" in shown


def test_weights_of_tenants(cli: Cli) -> None:
    queue = QueueInfo("q", False, 1, 0, 0, 9, 4, 0, 0, 0, 0, 0, 5)
    cli.client.replies |= {"queues.configure": None, "queues.get": queue}
    assert cli("queue", "set", "q", "--weight", "acme=3", "--weight", "b=1").code == 0
    assert cli.client.calls[0][2]["weights"] == {"acme": 3, "b": 1}
    assert cli("queue", "set", "q", "--weight", "acme=0").code == 2


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--require", "gpu==1"], "the condition 'gpu==1' is invalid at '=1': expected a value"),
        (["--resource", "gpu"], "--resource must be KEY=VALUE, not 'gpu'"),
        (["--resource", "gpu=0"], "--resource gpu must be a positive integer, not '0'"),
        (["--limit", "a=x"], "--limit a must be a positive integer, not 'x'"),
        (["--limit", "a", "--limit", "a=2"], "--limit specifies 'a' twice"),
    ],
)
def test_wrong_needs_are_a_usage_error(cli: Cli, options: list[str], message: str) -> None:
    result = cli("task", "submit", "-q", "q", *options)
    assert (result.code, result.err) == (2, f"error: {message}\n")


def test_a_limit_costs_1_if_nothing_is_said(cli: Cli) -> None:
    cli.client.replies["tasks.submit"] = SubmittedTask("t1", 1, False)
    cli("task", "submit", "-q", "q", "--limit", "a", "--limit", "b=2", "--refuse-infeasible")
    asked = {"limits": {"a": 1, "b": 2}, "refuse_infeasible": True}
    assert cli.client.calls[0][2] == asked
    result = cli("task", "submit", "--jsonl", "-", "--refuse-infeasible")
    assert (result.code, len(cli.client.calls)) == (2, 1)


def test_lines_have_needs_of_their_own(cli: Cli, tmp_path: Path) -> None:
    sent: list[Any] = []

    def accept(tasks: list[Any], **_: Any) -> list[SubmittedTask]:
        sent.extend(tasks)
        return [SubmittedTask(f"t{n}", n, False) for n, _ in enumerate(tasks, 1)]

    cli.client.replies["tasks.submit_many"] = accept
    file = tmp_path / "tasks.jsonl"
    line = {"requires": ["ssd"], "resources": {"gpu": 2}, "limits": {"b": 1}, "fairness_key": "x"}
    file.write_text(f"{json.dumps(line)}\n{{}}\n")
    assert cli("task", "submit", "-q", "q", "--limit", "a", "--jsonl", str(file)).code == 0
    first, second = sent
    assert (first.requires, first.resources, first.fairness_key) == (["ssd"], {"gpu": 2}, "x")
    assert (first.limits, second.limits) == ({"a": 1, "b": 1}, {"a": 1})


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ('{"requires": "ssd"}', "requires must be a list"),
        ('{"requires": ["a=="]}', "the condition 'a==' is invalid"),
        ('{"resources": ["gpu"]}', "resources must be an object"),
        ('{"limits": {"a": 0}}', "limits: 'a' must be a positive integer"),
    ],
)
def test_wrong_needs_in_a_line(cli: Cli, tmp_path: Path, line: str, message: str) -> None:
    file = tmp_path / "tasks.jsonl"
    file.write_text(line)
    result = cli("task", "submit", "-q", "q", "--jsonl", str(file))
    assert result.code != 0
    assert message in result.err
