"""`chaos run` on real processes: nemeses do what they say and heal, promises hold, reports are
there, nothing stays behind. `--long` plays every nemesis against every workload."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
import time
from contextlib import ExitStack
from itertools import cycle
from pathlib import Path
from typing import Any

import psutil
import pytest
from typer.testing import CliRunner

from chaos.cli import app
from chaos.commands.matrix import cells_of
from chaos.nemeses import NEMESES
from chaos.run.matrix import Cell, order
from chaos.testbed.agents import QUEUE
from chaos.testbed.netns import NamespaceNetwork
from chaos.workloads import WORKLOADS
from scripts.lib.mutate.mutants import MUTANTS
from scripts.lib.mutate.tree import copied
from tests.support.chaos_clusters import node_processes

pytestmark = [pytest.mark.integration, pytest.mark.slow]
ROOT = Path(__file__).resolve().parents[2]


class ChaosRun:
    """`chaos run` as a process of its own, with temporary files where they can be counted."""

    def __init__(self, tmp_path: Path, *arguments: str, root: Path = ROOT) -> None:
        self.out, self.temporary = tmp_path / "out", tmp_path / "tmp"
        self.history = self.out / "history.jsonl"
        self.temporary.mkdir()
        self.process = subprocess.Popen(
            [sys.executable, "-m", "chaos", "run", "--out", str(self.out), *arguments],
            cwd=root,
            env={**os.environ, "TMPDIR": str(self.temporary)},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def wait(self, timeout_s: float = 120) -> tuple[int, str]:
        """Exit code and what was printed."""
        try:
            printed, _ = self.process.communicate(timeout=timeout_s)
        except BaseException:
            self.process.kill()
            self.process.communicate()
            for pid in node_processes(str(self.temporary)):
                os.kill(pid, signal.SIGKILL)
            raise
        return self.process.returncode, printed

    def results(self) -> dict[str, Any]:
        found: dict[str, Any] = json.loads((self.out / "results.json").read_text(encoding="utf-8"))
        return found

    def nothing_is_left(self) -> bool:
        return not node_processes(str(self.temporary)) and not list(self.temporary.iterdir())


@pytest.mark.timeout(300)
def test_a_run_is_judged_and_reported(tmp_path: Path) -> None:
    run = ChaosRun(
        tmp_path,
        *(
            "--workload",
            "cas-register,tasks,locks,limits",
            "--nemesis",
            "kill:leader,partition,pause,kill-all,restart:all",
        ),
        *("--faults", "5", "--hold", "1:1.5", "--quiet", "0.5:1", "--seed", "11", "--secure"),
        *("--duration", "150"),
    )
    code, printed = run.wait(280)
    assert code == 0, printed
    results = run.results()
    assert (results["valid"], results["seed"]) == (True, 11)
    assert set(results["workloads"]) == {"cas-register", "tasks", "locks", "limits"}
    for figures in results["workloads"].values():
        assert figures["valid"] is True
        assert figures["ops"] == figures["ok"] + figures["fail"] + figures["info"]
        assert figures["ok"] > 5
    # With this seed, the faults that stop all nodes come last, so no other hits a starting node.
    assert [fault["name"] for fault in results["faults"][3:]] == ["kill-all:all", "restart:all"]
    for fault in results["faults"]:
        assert fault["name"].split(":")[0] in NEMESES
        assert 0 < fault["start_ns"] <= fault["end_ns"]
    assert results["longest_write_gap_ms"] > 0
    holders = results["promises"]["holders match"]
    assert (holders["valid"], holders["held"], holders["waiting"]) == (True, 4, 4)
    assert results["promises"]["no valid call rejected"]["failed"] > 0
    assert "--seed 11" in printed
    assert "--secure" in results["replay"]
    assert sorted(path.name for path in (run.out / "logs").iterdir()) == [
        "n1.log",
        "n2.log",
        "n3.log",
    ]
    report = (run.out / "report.html").read_text(encoding="utf-8")
    assert report.count("<svg") >= 4
    assert "http://" not in report.replace("http://www.w3.org", "")
    assert "--seed 11" in report
    again = CliRunner().invoke(app, ["check", str(run.history), "--model", "queue"])
    assert (again.exit_code, "verdict: valid" in again.stdout) == (0, True)
    assert run.nothing_is_left()


@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    ("nodes", "options"),
    [
        (3, "--faults 1"),
        pytest.param(3, "--faults 2 --duration 200 --secure", marks=pytest.mark.long),
        pytest.param(5, "--faults 1", marks=pytest.mark.long),
        pytest.param(1, "--faults 1", marks=pytest.mark.long),
    ],
)
def test_every_founder_is_replaced(tmp_path: Path, nodes: int, options: str) -> None:
    common = f"--nodes {nodes} --workload set --nemesis members:replace --rate 20 --seed 1"
    run = ChaosRun(tmp_path, *common.split(), *options.split())
    code, printed = run.wait(280)
    assert code == 0, printed
    results = run.results()
    rounds, promise = len(results["faults"]), results["promises"]["founders replaced"]
    assert (promise["valid"], promise["replaced"]) == (True, nodes * rounds)
    assert promise["kills"] >= nodes
    assert promise["lost_disks"] >= (2 if nodes >= 3 else 0)
    assert len(list((run.out / "logs").glob("n*.log"))) == nodes * (rounds + 1)
    assert f"n{2 * nodes}: " in (run.out / "report.html").read_text(encoding="utf-8")
    assert run.nothing_is_left()


@pytest.mark.long
def test_an_interrupt_heals_stops_and_still_reports(tmp_path: Path) -> None:
    run = ChaosRun(
        tmp_path,
        *("--workload", "set", "--nemesis", "pause:all", "--duration", "600"),
        *("--nodes", "1", "--seed", "6", "--quiet", "0.5:0.5"),
    )
    deadline = time.monotonic() + 60
    while not (run.history.exists() and run.history.stat().st_size > 2_000):
        assert time.monotonic() < deadline, "no history"
        assert run.process.poll() is None, run.wait()
        time.sleep(0.05)
    run.process.send_signal(signal.SIGINT)
    code, printed = run.wait(60)
    assert code == 0, printed
    assert run.results()["interrupted"] is True
    assert (run.out / "report.html").exists()
    assert run.nothing_is_left()


def namespaces_of(pids: list[int]) -> list[Path]:
    """The named network namespaces that these processes live in."""
    folder = Path("/run/netns")
    theirs = {Path(f"/proc/{pid}/ns/net").stat().st_ino for pid in pids}
    return [path for path in folder.glob("*") if path.stat().st_ino in theirs]


def agents_of(temporary: Path) -> list[psutil.Process]:
    return [
        process
        for process in psutil.process_iter(["cmdline"])
        if QUEUE in (process.info["cmdline"] or ())
        and process.environ().get("TMPDIR") == str(temporary)
    ]


NEEDS_NETNS = pytest.mark.skipif(
    bool(NamespaceNetwork.why_not()), reason=NamespaceNetwork.why_not()
)


@pytest.mark.parametrize(
    "network",
    ["proxy", pytest.param("netns", marks=NEEDS_NETNS)],
)
@pytest.mark.long
def test_nothing_outlives_a_harness_that_was_killed(tmp_path: Path, network: str) -> None:
    run = ChaosRun(
        tmp_path,
        *("--workload", "agents", "--nemesis", "none", "--duration", "600", "--network", network),
    )
    deadline = time.monotonic() + 60
    while not (run.history.exists() and run.history.stat().st_size > 1_000):
        assert time.monotonic() < deadline, "no history"
        assert run.process.poll() is None, run.wait()
        time.sleep(0.05)
    nodes, agents = node_processes(str(run.temporary)), agents_of(run.temporary)
    spaces = namespaces_of(nodes)
    assert (len(nodes), len(spaces)) == (3, 3 if network == "netns" else 0)
    assert agents
    run.process.kill()
    run.wait()
    while (
        not run.nothing_is_left()
        or any(space.exists() for space in spaces)
        or any(agent.is_running() for agent in agents)
    ):
        assert time.monotonic() < deadline, "something is left"
        time.sleep(0.05)


@pytest.mark.long
def test_a_matrix_plays_its_runs_and_writes_about_them(tmp_path: Path) -> None:
    out = tmp_path / "out"
    ended = subprocess.run(
        [
            *(sys.executable, "-m", "chaos", "matrix", "--out", str(out), "--nodes", "1"),
            *("--workload", "set+register", "--nemesis", "none,kill", "--duration", "1"),
            *("--budget", "60", "--jobs", "2"),
        ],
        cwd=ROOT,
        check=False,
        capture_output=True,
        text=True,
    )
    assert (ended.returncode, "2/2" in ended.stdout) == (0, True), ended.stdout
    reports = list(out.glob("cells/*/report.html"))
    assert len(reports) == 2
    page = (out / "index.html").read_text(encoding="utf-8")
    assert all(f"cells/{report.parent.name}/report.html" in page for report in reports)


@pytest.mark.parametrize(
    ("duration_s", "interval_s"),
    [
        (5, 2),
        pytest.param(1_800, 60, marks=pytest.mark.timeout(2_700)),
    ],
)
@pytest.mark.long
def test_no_workflow_is_lost_doubled_or_stuck(
    tmp_path: Path, duration_s: int, interval_s: int
) -> None:
    """All that time, a leader and an agent are killed again and again."""
    run = ChaosRun(
        tmp_path,
        *("--workload", "workflows", "--nemesis", "kill:leader+agent-kill:one", "--rate", "40"),
        *("--duration", str(duration_s), "--interval", str(interval_s), "--seed", "1"),
    )
    code, printed = run.wait(duration_s + 800)
    assert code == 0, printed
    assert run.nothing_is_left()


CELLS = order(cells_of("3,5", "all", "all,kill+partition,partition+pause", "proxy", 30.0), seed=0)


@pytest.mark.long
@pytest.mark.timeout(300)
@pytest.mark.parametrize("cell", CELLS, ids=lambda cell: cell.name)
def test_every_nemesis_against_every_workload(tmp_path: Path, cell: Cell) -> None:
    run = ChaosRun(
        tmp_path,
        *("--nodes", str(cell.nodes), "--workload", cell.workloads, "--nemesis", cell.nemesis),
        *("--duration", f"{cell.duration_s:g}", "--seed", "1"),
    )
    code, printed = run.wait(250)
    assert code == 0, printed
    assert run.nothing_is_left()


def covering_pairs() -> list[tuple[str, str]]:
    """Give each nemesis of the matrix one workload, taking the workloads in turn."""
    possible = {(cell.nemesis, cell.workloads) for cell in CELLS}
    workloads, pairs = cycle(WORKLOADS), []
    for nemesis in NEMESES:
        if nemesis.startswith(("store-", "value-")):  # they need large values
            pairs.append((nemesis, "tasks"))
        elif any((nemesis, one) in possible for one in WORKLOADS):
            pairs.append((nemesis, next(one for one in workloads if (nemesis, one) in possible)))
    return pairs


@pytest.mark.long
@pytest.mark.timeout(300)
@pytest.mark.parametrize("pair", covering_pairs(), ids="/".join)
def test_each_nemesis_and_each_workload_once(tmp_path: Path, pair: tuple[str, str]) -> None:
    """The release gate's sample of the matrix."""
    nemesis, workload = pair
    options = f"--nodes 3 --workload {workload} --nemesis {nemesis} --duration 30 --seed 1"
    run = ChaosRun(tmp_path, *options.split())
    code, printed = run.wait(250)
    assert code == 0, printed
    assert {fault["name"].partition(":")[0] for fault in run.results()["faults"]} == {nemesis}
    assert run.nothing_is_left()


DEAD_STREAMS_TAKE_TASKS = """
import sys

if "agentnode" in sys.orig_argv:
    from coord.client.tasks.work_link import WorkLink

    async def never(*_):
        return False

    WorkLink._revoke = never
elif "serve" in sys.orig_argv:
    from coord.node.runtime.repeats import Repeats

    Repeats.enter = lambda *_: False
"""


@pytest.mark.long
@pytest.mark.parametrize("planted", [False, True])
def test_half_open_connections_lose_no_lease(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, planted: bool
) -> None:
    if planted:
        (tmp_path / "sitecustomize.py").write_text(DEAD_STREAMS_TAKE_TASKS)
        monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    options = "--workload agents --nemesis half-open --nodes 1 --duration 8 --seed 1"
    run = ChaosRun(tmp_path, *options.split())
    _, printed = run.wait()
    promise = run.results()["promises"]["no lease lost"]
    assert any("lost a lease" in line for line in promise["anomalies"]) is planted, printed


# For each bug: the fault, the mutants, and patterns for the anomalies that it must cause.
OUTAGE_BUGS = {
    "release": (
        "kill-all",
        {"failed-release-is-forgotten"},
        [r"does not hold it \(release failed", r"does not hold it \(block was cancelled"],
    ),
    "waiter": (
        "restart:all",
        {"waiter-stays-after-a-definite-error"},
        [r"grant for service-rival#\d+, .* \(wait failed"],
    ),
    "replay": (
        "kill-all,restart:all",
        {
            "a-replaying-node-serves-calls",
            "a-new-leader-serves-before-it-has-applied-its-first-entry",
        },
        ["failed with LEVEL_TOO_LOW"],
    ),
}


def test_the_mutants_for_outages_exist() -> None:
    planted = {name for _, names, _ in OUTAGE_BUGS.values() for name in names}
    assert planted <= {one.name for one in MUTANTS}


@pytest.mark.long
@pytest.mark.timeout(300)
@pytest.mark.parametrize("bug", OUTAGE_BUGS)
def test_a_bug_that_needs_an_outage_is_caught(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bug: str
) -> None:
    nemesis, names, patterns = OUTAGE_BUGS[bug]
    options = f"--workload locks --nemesis {nemesis} --faults 6 --quiet 3:4 --seed 1"
    with copied(ROOT) as tree, ExitStack() as stack:
        for mutant in (one for one in MUTANTS if one.name in names):
            stack.enter_context(tree.with_mutant(mutant))
        monkeypatch.setenv("PYTHONPATH", str(tree.root))  # for the nodes
        run = ChaosRun(tmp_path, *options.split(), root=tree.root)
        code, printed = run.wait(250)
    assert code == 1, printed
    lines = [line for one in run.results()["promises"].values() for line in one["anomalies"]]
    for pattern in patterns:
        assert any(re.search(pattern, line) for line in lines), printed
