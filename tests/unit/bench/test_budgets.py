"""`python -m bench.counts --check` and `--update`, on made-up measurements."""

from __future__ import annotations

import json
from importlib import metadata
from pathlib import Path

import pytest

from bench.counts import __main__ as command
from bench.counts import budgets
from bench.counts.measure import WORKS
from bench.counts.shapes import ROLE, SHAPES

LEADER = ("write", "leader")
Measured = dict[budgets.Key, dict[str, float]]


@pytest.fixture
def measured(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Measured:
    """What the command will measure. Each role starts at its budget of 1,000 calls."""
    found = {
        ("write", role): {"log:append": 900.0, "kv:put": 100.0} for role in WORKS["write"].roles
    }
    budgets.save(budgets.Budgets(budgets.PYTHON, {}).updated(found, "First budget."), tmp_path)
    pins = "".join(f"{name}=={metadata.version(name)}\n" for name in budgets._LIBRARIES)
    (tmp_path / "constraints.txt").write_text(pins)
    monkeypatch.setattr(budgets, "FOLDER", tmp_path)
    monkeypatch.setattr(budgets, "ROOT", tmp_path)
    monkeypatch.setattr(command, "_measure", lambda _: found)
    return found


@pytest.mark.parametrize(
    ("calls", "code", "verdict"),
    [(85, 0, "under"), (95, 0, "ok"), (105, 0, "ok"), (119, 0, "near"), (121, 1, "over")],
)
def test_only_a_count_above_the_tolerance_fails(measured, capsys, calls, code, verdict):
    measured[LEADER]["kv:put"] = calls
    assert command.main(["--check", "-o", "json"]) == code
    found = json.loads(capsys.readouterr().out)
    assert found["passed"] is (code == 0)
    assert [one["verdict"] for one in found["budgets"]] == ["ok", verdict, "ok"]


def test_a_failure_names_the_functions_that_grew_and_the_remedy(measured, capsys):
    measured[LEADER] = {"log:append": 890, "kv:put": 120, "kv:validate": 40}
    assert command.main(["--check"]) == 1
    out = capsys.readouterr().out
    assert [" ".join(line.split()) for line in out.splitlines()[1:5]] == [
        "write, leader: 1,050.0 calls, budget 1,000.0 +5.0% OVER BUDGET",
        "+40.00 kv:validate (0 -> 40)",
        "+20.00 kv:put (100 -> 120)",
        "write, follower: 1,000.0 calls, budget 1,000.0 +0.0%",
    ]
    assert '--update "REASON"' in out


def test_slack_is_reported(measured, capsys):
    measured[LEADER]["kv:put"] = 50
    assert command.main(["--check"]) == 0
    assert "Lower the budgets" in capsys.readouterr().out


def test_an_update_records_its_reason_only_where_a_count_has_changed(measured, tmp_path):
    measured[LEADER]["kv:validate"] = 50
    measured["write", "caller"]["kv:put"] = 105
    reason = 'Keys are validated: "é" and \\ are allowed.'
    assert command.main(["--update", reason]) == 0
    entries = budgets.load(tmp_path).entries
    assert entries[LEADER] == budgets.Budget(1_050, reason, measured[LEADER])
    unchanged = budgets.Budget(1_000, "First budget.", {"log:append": 900, "kv:put": 100})
    assert entries["write", "caller"] == unchanged
    assert command.main(["--check"]) == 0


@pytest.mark.parametrize(
    "arguments",
    [
        ["--update", " "],
        ["--update", "write"],
        ["--update", "a reason", "--check"],
        ["--check", "large"],
        ["--check", "--cpu"],
    ],
)
def test_wrong_usage_is_refused(measured, arguments):
    with pytest.raises(SystemExit, match="2"):
        command.main(arguments)


@pytest.mark.parametrize("arguments", [["--check"], ["--update", "a reason"]])
def test_another_python_or_library_is_an_error(measured, tmp_path, monkeypatch, capsys, arguments):
    monkeypatch.setattr(budgets, "PYTHON", "3.99")
    with (tmp_path / "constraints.txt").open("a") as file:
        file.write("uvloop==0.1 ; sys_platform != 'win32'\n")
    assert command.main(arguments) == 2
    error = capsys.readouterr().err
    assert "Python 3.99 instead of 3." in error
    assert f"uvloop {metadata.version('uvloop')} instead of 0.1." in error


def test_the_committed_budgets_are_complete_and_match_their_functions():
    entries = budgets.load(budgets.FOLDER).entries
    assert list(entries) == [
        (work, role) for work in budgets.BUDGETED for role in WORKS[work].roles
    ] + [(work, ROLE) for work in SHAPES]
    for key, budget in entries.items():
        total = sum(budget.functions.values())
        assert budget.calls == pytest.approx(total, rel=0.01), f"{key} was not set with --update"
