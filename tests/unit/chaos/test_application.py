"""The options, the schedule, the verdicts and the report of a run with the user's workers."""

from __future__ import annotations

import re
import shlex
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from agentnode.config import DEFAULT_LEASE_TTL_MS
from chaos.cli import app
from chaos.commands import targets
from chaos.commands.run import replay_line
from chaos.histories.history import HistoryEvent
from chaos.report.html import write_report
from chaos.report.promises import PROMISES, USER_CHECKS
from chaos.run.application import ApplicationOptions, ApplicationRecord, CommandResult
from chaos.run.faults import Fault
from chaos.run.judge import as_json, judge
from chaos.run.probe import Probe
from chaos.run.runner import DeployedRecord, RunOptions, RunRecord
from chaos.run.schedule import parse_specs, plan
from chaos.run.settle import CheckedAfter
from chaos.run.survey import Activity, Leftovers
from chaos.testbed.workers import WorkerExit
from tests.support.advice import pasted

S = 1_000_000_000
WORKER = "node 'w.js' <in \x1b[2J"
WORK = [Activity(n * S, 1, int(n < 4), min(n, 4), 1) for n in range(20)]
NO_LOSS = [Activity(n * S, 1, int(n < 4), min(n, 4), 0) for n in range(20)]


@pytest.fixture
def record(tmp_path: Path) -> RunRecord:
    probe = Probe()
    probe.success_ns = [n * S // 10 for n in range(100)]
    commands = ApplicationOptions((WORKER,), "load", "check", replicas=1)
    specs = tuple(parse_specs("agent-kill"))
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs" / "check.log").write_text("<script>\n")
    return RunRecord(
        options=RunOptions(1, (), "agent-kill", specs, 10.0, 7, tmp_path, application=commands),
        events=[],
        faults=[Fault("agent-kill:one", 2 * S, 3 * S, "SIGKILL to worker-1")],
        probe=probe,
        hung=[],
        roles=[(0, {"n1": "leader", "worker-1": "running"}), (S, {"worker-1": "cut off"})],
        load_ns=(0, 10 * S),
        after=CheckedAfter(10 * S, 12.0, {"n1": "x"}, "", (), True),
        interrupted=False,
        application=ApplicationRecord(
            tmp_path,
            {"worker-1": WORKER},
            WORK,
            load=CommandResult("load", 0, ()),
            check=CommandResult("check", 0, ()),
            leftovers=Leftovers(),
            is_drained=True,
        ),
    )


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, {}),
        ({"check": CommandResult("check", 1, ())}, {"check command": False}),
        ({"check": CommandResult("chekc", 127, ())}, {"check command": "unknown"}),
        ({"check": CommandResult("check", None, ())}, {"check command": "unknown"}),
        ({"load": CommandResult("load", 1, ())}, {"load command": "unknown"}),
        ({"exits": [WorkerExit("worker-1", 0, ())]}, {"no worker exited": False}),
        ({"activity": []}, {"tasks ran": "unknown", "faults hit work": "unknown"}),
        ({"activity": WORK[5:]}, {"faults hit work": "unknown"}),
        ({"activity": NO_LOSS}, {"faults hit work": "unknown"}),
        ({"leftovers": None}, {"no run stuck": "unknown"}),
        ({"leftovers": Leftovers(parked=["t1"])}, {"no run parked": False}),
        ({"leftovers": Leftovers(dead=["t1"])}, {"no run dead": False}),
        ({"leftovers": Leftovers(dead_parts=["t1"])}, {}),
        ({"leftovers": Leftovers(unfinished=["t1"])}, {"no run stuck": False}),
        (
            {"leftovers": Leftovers(unfinished=["t1"]), "activity": WORK[:5]},
            {"no run stuck": "unknown"},
        ),
    ],
)
def test_verdicts(record: RunRecord, changes: dict[str, Any], expected: dict[str, object]) -> None:
    assert record.application is not None
    judgement = judge(replace(record, application=replace(record.application, **changes)))
    found = {name: one for name, one in judgement.promises.items() if one.valid is not True}
    assert {name: one.valid for name, one in found.items()} == expected
    assert all(one.anomalies for one in found.values())
    assert (judgement.valid is True) is (not expected)
    assert judgement.promises.keys() <= (PROMISES | USER_CHECKS).keys()


@pytest.mark.parametrize(("hold_s", "verdict"), [(None, "unknown"), ((1, 1), True)])
def test_only_a_short_freeze_may_cost_no_lease(
    record: RunRecord, hold_s: tuple[float, float] | None, verdict: object
) -> None:
    assert record.application is not None
    record.application.activity = NO_LOSS
    options = replace(record.options, specs=tuple(parse_specs("agent-zombie")), hold_s=hold_s)
    assert judge(replace(record, options=options)).valid == verdict


@pytest.mark.parametrize(("at_s", "verdict"), [(5, True), (11, "unknown")])
def test_a_deployed_cluster_must_answer_during_the_load(
    record: RunRecord, at_s: int, verdict: object
) -> None:
    record.events = [
        HistoryEvent(0, 0, "invoke", "read", "k", None, at_s * S, "register"),
        HistoryEvent(1, 0, "ok", "read", "k", None, at_s * S + 1, "register"),
    ]
    options = replace(record.options, workloads=("register",), application=None)
    deployed = DeployedRecord("prod", "chaos-1")
    judgement = judge(replace(record, options=options, application=None, deployed=deployed))
    assert (judgement.workloads["register"].valid, judgement.valid) == (True, verdict)


def test_the_advice_after_a_failed_cleanup_names_the_cluster_and_its_cost() -> None:
    advice = targets.left_behind("db1:7400", "chaos-1", "no leader")
    assert "`coord --endpoints db1:7400 erase --namespace chaos-1 --all`" in advice
    assert "earlier versions of all other keys" in advice


def test_an_interrupted_run_is_not_valid(record: RunRecord) -> None:
    assert judge(replace(record, interrupted=True)).valid == "unknown"


def test_the_report_has_workers_legends_and_commands_as_text(record: RunRecord) -> None:
    path = record.options.out / "report.html"
    write_report(path, record, judge(record), replay_line(record.options))
    text = path.read_text(encoding="utf-8")
    for part in ("worker-1: running", "worker-1: cut off", "&lt;in \\x1b[2J", "&lt;script&gt;"):
        assert part in text
    assert not any(raw in text for raw in ("<script", "<in ", "\x1b"))
    assert all('width="11" height="11"' in plot for plot in re.findall("<svg.*?</svg>", text))


def test_only_checks_that_ran_are_listed(record: RunRecord) -> None:
    path, unused = record.options.out / "report.html", {"no lease lost", "faulty disks are noticed"}
    assert not unused & as_json(judge(record), record, "")["promises"].keys()
    record.application = None
    write_report(path, record, judge(record), "")
    assert not any(name in path.read_text(encoding="utf-8") for name in unused)
    assert unused <= as_json(judge(record), record, "")["promises"].keys(), "released keys stay"


def test_the_replay_line_has_the_commands(record: RunRecord) -> None:
    (words,) = pasted([replay_line(replace(record.options, hold_s=(3, 4), drain_s=5))])
    assert words[10:] == [
        *("--hold", "3:4", "--worker", WORKER, "--load", "load", "--check", "check"),
        *("--replicas", "1", "--drain", "5"),
    ]


@pytest.mark.parametrize("seed", range(20))
def test_a_default_run_outlasts_the_default_lease_twice(seed: int) -> None:
    specs = parse_specs(targets.WORKER_NEMESES)
    planned = plan(specs, 60, seed, (1.5, 4), for_workers=True)
    assert planned[0].parts[0].nemesis == "agent-kill"
    long = [one.parts[0].nemesis for one in planned if one.hold_s * 1_000 > DEFAULT_LEASE_TTL_MS]
    assert long == ["agent-zombie", "agent-partition"]
    held = plan(specs, 60, seed, (1.5, 4), hold_s=(3, 3), for_workers=True)
    assert {one.hold_s for one in held[:-1]} == {3}


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        ("--check true", "--check needs --worker"),
        ("--worker w --check ''", "--check is empty"),
        ("--cluster ''", "--cluster is empty"),
        ("--fault-command x", "--fault-command needs --cluster"),
        ("--cluster 127.0.0.1:1 --worker w", "--worker applies only to"),
        ("--cluster 127.0.0.1:1 --nemesis kill", "--nemesis applies only to"),
        ("--cluster 127.0.0.1:1 --workload journal", "journal starts its own workers"),
        ("--workload agents --nemesis agent-partition", "without: --worker"),
        ("--hold 4:3", "--hold takes MIN:MAX"),
    ],
)
def test_options_that_would_be_ignored_are_refused(
    tmp_path: Path, arguments: str, complaint: str
) -> None:
    words = ["run", "--out", str(tmp_path / "out"), *shlex.split(arguments)]
    result = CliRunner().invoke(app, words)
    assert (result.exit_code, complaint in result.stderr) == (2, True), result.stderr


def test_endpoints_that_are_not_tested_are_named(
    record: RunRecord, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("COORD_ENDPOINTS", "db1:7400")
    targets.show_notes(record.options)
    assert "its own cluster, and does not test db1:7400" in capsys.readouterr().err
