"""The commands that change one key's budget or a task's priority."""

import os
import sys
from dataclasses import replace

import pytest

from coord.client import (
    Breaker,
    Budget,
    BulkAction,
    BulkPlan,
    LimitInfo,
    LimitKey,
    TaskFilter,
    TaskState,
)
from tests.support.cli import Cli


@pytest.fixture
def cli(monkeypatch, capsys):
    cli, key = Cli(monkeypatch, capsys), LimitKey("a", 0, 3, "", 0, 0, 0, True, True)
    cli.client.replies |= {
        "limits.set_key_budget": None,
        "limits.get_key": key,
        "limits.keys": [key],
        "tasks.set_priority": TaskState.READY,
        "bulk.count": BulkPlan(BulkAction.PRIORITIZE, TaskFilter(), 1, 2, priority=-15),
    }
    return cli


@pytest.mark.parametrize(
    ("line", "arguments", "options", "shown"),
    [
        ("limit set usd --key a --budget 0", ("usd", "a", 0), {}, "0 (override)"),
        ("limit unset usd --key a", ("usd", "a", None), {}, "budget"),
        ("limit keys usd --blocked", ("usd",), {"blocked": True}, "blocked"),
        ("task priority t1 -15", ("t1", -15), {}, "t1 has priority -15"),
        (
            "task bulk priority --dry-run -15 -q -1",
            ("prioritize", TaskFilter(queue="-1")),
            {"priority": -15},
            "2 tasks to set to priority -15",
        ),
    ],
)
def test_a_command_reaches_the_client(cli, line, arguments, options, shown):
    assert shown in cli(*line.split()).out
    assert cli.client.calls[0][1] == arguments
    assert cli.client.calls[0][2].items() >= options.items()


@pytest.mark.parametrize(
    "line",
    [
        "limit set usd --key a",
        "limit set usd --key a --budget 1 --per 1d",
        "limit set usd --budget 0",
        "limit set usd --amount 0",
        "limit set usd --amount 1 --per 1d",
        "limit set usd --amount 1 --key a",
        "limit set usd --amount 1 --hard",
        "limit set usd --slots 1 --hard",
        "limit set usd --budget 1 --per 1M",
        "limit set usd --budget 1 --per 1d --timezone Asia/Tokyo",
        "cost --timezone Asia/Tokyo",
        "cost --month 2027-01 --timezone Asia/Kolkata",
        "task priority t1 high",
        "task priority t1 -2147483649",
        "task bulk priority 1",
    ],
)
def test_bad_input_changes_nothing(cli, line):
    assert cli(*line.split()).code == 2
    assert not cli.client.calls


def test_setting_a_limit_again_reports_what_is_lost(cli):
    limits = iter(
        [LimitInfo("usd", None, 0, None, Budget(5), 0, None, "", 0, 0, by) for by in ("user", "")]
    )
    cli.client.replies |= {"limits.set": None, "limits.get": lambda name: next(limits)}
    warnings = cli("limit", "set", "usd", "--budget", "5", "--yes").err
    assert "removes --by and discards what was spent" in warnings


@pytest.mark.parametrize(
    ("options", "loss"),
    [
        ("--budget 9", "removes --by, --per, --hard and discards"),
        ("--budget 9 --per 1d --by tenant", "removes --hard, so"),
        ("--budget 9 --per 1h --by tenant --hard", "'usd' discards what was spent"),
        ("--slots 2 --by tenant", "removes --budget and discards"),
        ("--budget 9 --per 1d --by tenant --hard", ""),
        ("--budget 9 --per 1d --by tenant --soft", ""),
    ],
)
def test_a_script_cannot_drop_a_setting_or_the_spending(cli, options, loss):
    limit = replace(DAILY, budget=Budget(5, 86_400_000, hard=True), breaker=None)
    cli.client.replies |= {"limits.set": None, "limits.get": limit}
    result = cli("limit", "set", "usd", *options.split())
    assert (result.code, len(settings_sent(cli))) == ((2, 0) if loss else (0, 1))
    assert loss in result.err


def test_a_small_m_is_still_a_minute_and_a_forgotten_hard_is_reported(cli):
    budgets = Budget(5, 60_000, hard=True), Budget(5, 60_000)
    limits = iter([LimitInfo("usd", None, 0, None, one, 0, None, "", 0, 0) for one in budgets])
    cli.client.replies |= {"limits.set": None, "limits.get": lambda name: next(limits)}
    assert "removes --hard" in cli("limit", "set", "usd", "--budget", "5", "--per", "1m", "-y").err
    assert settings_sent(cli)[0]["budget"] == budgets[1]


BREAKER = Breaker(500, 10, 30_000)
DAILY = LimitInfo("usd", None, 0, None, Budget(5, 86_400_000), 0, BREAKER, "", 0, 0, "tenant")


def settings_sent(cli):
    return [options for name, _, options in cli.client.calls if name == "limits.set"]


def test_the_amount_changes_alone(cli):
    cli.client.replies |= {"limits.set": None, "limits.get": DAILY}
    assert cli("limit", "set", "usd", "--amount", "9").code == 0
    wanted = {"budget": Budget(9, 86_400_000), "breaker": DAILY.breaker, "by": "tenant"}
    assert settings_sent(cli) == [wanted]


def test_only_a_budget_has_an_amount(cli):
    cli.client.replies |= {"limits.get": replace(DAILY, budget=None, slots=1)}
    assert "has no budget" in cli("limit", "set", "usd", "--amount", "9").err


@pytest.mark.parametrize(
    ("options", "typed", "is_asked", "is_set"),
    [
        ("--budget 9", "n", True, False),
        ("--budget 9 --per 1d", "", True, False),
        ("--slots 1", "n", True, False),
        ("--budget 9", "y", True, True),
        ("--budget 9 --yes", "n", False, True),
        ("--budget 9 --per 1d --by tenant", "n", True, False),
        ("--budget 9 --per 1d --by tenant --breaker 500", "n", False, True),
    ],
)
def test_a_terminal_is_asked_before_spending_is_discarded(
    cli, monkeypatch, options, typed, is_asked, is_set
):
    cli.client.replies |= {"limits.set": None, "limits.get": DAILY}
    keyboard, terminal = os.openpty()
    with open(keyboard, "wb", 0) as keys, open(terminal) as stdin:
        keys.write(f"{typed}\n".encode())
        monkeypatch.setattr(sys, "stdin", stdin)
        result = cli("limit", "set", "usd", *options.split())
    assert ("--amount" in result.err, bool(settings_sent(cli))) == (is_asked, is_set)
    assert (result.code == 0) == is_set
