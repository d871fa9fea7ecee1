"""scripts/bench: a short run against a real cluster, and that nothing of it stays behind."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import xml.etree.ElementTree as ET
from pathlib import Path

import psutil
import pytest

from bench.harness.bench import Bench, Timing
from bench.report.results import Results, Sample
from bench.scenarios import SCENARIOS
from bench.scenarios.degraded import holder
from bench.systems.coord import CoordSystem
from coord.client.sync import Client
from coord.replication.election import ElectionTimes

ROOT = Path(__file__).resolve().parents[2]
SHORT = ["--quick", "--duration", "1", "--warmup", "0.2"]
pytestmark = pytest.mark.integration


def environment(tmp_path: Path) -> dict[str, str]:
    (tmp_path / "tmp").mkdir()
    return dict(os.environ) | {"TMPDIR": str(tmp_path / "tmp")}


def left_behind(tmp_path: Path) -> list[str]:
    """Processes and files that have to do with this run."""
    found = [str(path) for path in (tmp_path / "tmp").iterdir()]
    processes = psutil.process_iter(["cmdline", "environ"])
    return found + [
        " ".join(process.info["cmdline"] or ["?"])
        for process in processes
        if (process.info["environ"] or {}).get("TMPDIR") == str(tmp_path / "tmp")
    ]


@pytest.mark.long
def test_a_short_run_measures_and_cleans_up(tmp_path: Path) -> None:
    # A PATH without Debian's servers: such a peer is reported, not an error.
    (tmp_path / "bin").mkdir()
    env = environment(tmp_path)
    env["PATH"] = f"{tmp_path / 'bin'}:/usr/bin:/bin"
    has_etcd = any((Path(folder) / "etcd").exists() for folder in ("/usr/bin", "/bin"))
    done = subprocess.run(
        [
            *(str(ROOT / "scripts/bench"), *SHORT, "--scenario", "cycle", "--peers", "etcd"),
            *("--json", str(tmp_path / "out.json"), "--plot", str(tmp_path / "out.svg")),
            *("--markdown", str(tmp_path / "out.md")),
        ],
        env=env,
        capture_output=True,
        text=True,
        timeout=220,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    found = json.loads((tmp_path / "out.json").read_text())
    assert found["scenarios"].keys() == {"cycle"}
    rows = {(row["label"], row["system"]): row for row in found["scenarios"]["cycle"]["rows"]}
    ours = rows["64 callers, 1 task a call", "coord"]
    assert ours["medians"]["per_second"] > 0
    assert ours["medians"]["p50_ms"] <= ours["medians"]["p99_ms"]
    assert "fdatasync" in found["configurations"]["coord"]
    if has_etcd:
        assert rows["64 callers, 1 task a call", "etcd"]["ratio"] > 0
    else:
        assert found["not_run"] == {"etcd": "the program etcd is not installed"}
    assert found["commands"][0].startswith("scripts/bench --quick")
    p99 = next(one for one in found["targets"] if one["text"].endswith(": p99"))
    assert p99["measured"] == ours["medians"]["p99_ms"]
    ET.parse(tmp_path / "out.svg")
    assert "| 64 callers, 1 task a call | coord |" in (tmp_path / "out.md").read_text()
    assert "tasks/s" in done.stdout
    assert left_behind(tmp_path) == []


def medians(tmp_path: Path, *arguments: str) -> dict[str, list[dict[str, float]]]:
    """The figures of a quick run, by scenario; a list because a scenario may have several rows."""
    done = subprocess.run(
        [
            *(str(ROOT / "scripts/bench"), "--quick", "--json", str(tmp_path / "out.json")),
            *arguments,
        ],
        env=environment(tmp_path),
        capture_output=True,
        text=True,
        timeout=220,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert left_behind(tmp_path) == []
    found = json.loads((tmp_path / "out.json").read_text())["scenarios"]
    return {name: [row["medians"] for row in one["rows"]] for name, one in found.items()}


@pytest.mark.long
def test_failover_saturation_and_rejoin_are_measured(tmp_path: Path) -> None:
    """The number of elections is a target of the benchmark, because it depends on the machine. What
    a node contributes to one is the processor time for which it blocks its event loop."""
    found = medians(tmp_path, "--scenario", "failover,lost-leader,saturation,rejoin")
    (failover,), (lost,) = found["failover"], found["lost-leader"]
    assert lost["gap_min_ms"] > 400  # no connection closes, so followers wait for their timeout
    assert failover["kills"] in {1, 2}  # a slow machine has time for one only
    assert 5 <= failover["gap_min_ms"] <= failover["gap_p50_ms"] <= failover["gap_worst_ms"]
    (saturation,) = found["saturation"]
    assert saturation["elections"] == saturation["term_at_end"] - saturation["term_at_start"]
    assert min(saturation["puts_per_second"], saturation["tasks_per_second"]) > 0
    assert 0 < saturation["pause_ms"] <= saturation["pause_wall_ms"]
    assert saturation["pause_ms"] < ElectionTimes().min_s * 1_000 / 2
    sent, loaded = found["rejoin"]
    assert min(sent["seconds"], loaded["seconds"]) > 0


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("strace"), reason="strace is not installed")
@pytest.mark.timeout(240)
def test_a_slow_leader_is_measured(tmp_path: Path) -> None:
    point = SCENARIOS["slow-leader"].points[1]
    leader, follower = point.measure(Bench(tmp_path, Timing()), CoordSystem()).values()
    assert leader["of_follower"] == leader["per_second"] / follower["per_second"]
    assert min(leader["handover_s"], leader["elections"]) > 0
    assert (leader["lost_leases"], leader["lost_locks"]) == (0, 0)


@pytest.mark.slow
def test_the_holder_notices_a_lost_lease_and_a_lost_lock(tmp_path: Path) -> None:
    with Bench(tmp_path, Timing()).fresh(CoordSystem(1)) as system:
        endpoints = system.connect()["endpoints"]
        with holder.holding(endpoints) as lost:
            pass
        assert lost == {"lost_leases": 0, "lost_locks": 0}
        with holder.holding(endpoints) as lost, Client(endpoints, use_session=False) as operator:
            (session,) = operator.sessions.list()
            operator.sessions.close(session.session_id)
        assert lost == {"lost_leases": 1, "lost_locks": 1}


@pytest.mark.long
def test_a_bare_loop_is_measured_beside_it(tmp_path: Path) -> None:
    found = medians(tmp_path, *SHORT, "--scenario", "floor")["floor"]
    assert len(found) == 4
    assert all(one["floor_per_second"] > 0 for one in found)
    ratios = json.loads((tmp_path / "out.json").read_text())["ratios"]
    assert ratios.keys() == {"cycle_64", "batch_32", "batch_100", "commit"}
    assert min(ratios.values()) > 0


@pytest.mark.long
def test_steady_work_while_the_leader_is_killed_is_measured(tmp_path: Path) -> None:
    """What it says of a system that loses or doubles work: tests/unit/bench/test_sustained.py."""
    [found] = medians(tmp_path, "--scenario", "sustained")["sustained"]
    assert (found["lost"], found["kills"]) == (0, 1)
    assert found["tasks"] > 1_000
    assert found["drained_worst_s"] >= 0
    assert found["gap_worst_ms"] >= 5
    assert min(found["memory_start_mb"], found["memory_end_mb"]) > 10


@pytest.mark.long
def test_nodes_that_hold_much_are_measured(tmp_path: Path) -> None:
    found = medians(tmp_path, "--nodes", "1", "--scenario", "snapshot,expiry,restart")
    (snapshot,) = found["snapshot"]
    assert 0 < snapshot["pause_ms"] <= snapshot["pause_wall_ms"]
    leases, session = found["expiry"]
    # A session of 3 s ends, and not before its time.
    assert session["seconds"] > 2
    assert min(leases["pause_ms"], session["pause_ms"]) > 0
    (restart,) = found["restart"]
    assert 0 < restart["serving_s"] <= restart["all_applied_s"]


@pytest.mark.long
def test_agent_runs_and_their_storage_are_measured(tmp_path: Path) -> None:
    found = medians(tmp_path, "--scenario", "agent-run,agent-load,suspended")
    assert [row["per_second"] > 0 for row in found["agent-run"]] == [True] * 4
    assert [row["memory_mb"] > 0 < row["write_gap_ms"] for row in found["agent-load"]] == [True] * 2
    [suspended] = found["suspended"]
    assert suspended["disk_mb"] > suspended["tasks"] * 0.1


@pytest.mark.long
def test_continuous_backup_is_measured(tmp_path: Path) -> None:
    short_trials = ("--nodes", "1", "--duration", "0.2")
    found = medians(tmp_path, "--scenario", "backup-log-cost,roll-forward", *short_trials)
    (cost,), (short, long) = found["backup-log-cost"], found["roll-forward"]
    assert long["entries"] > short["entries"]
    assert min(cost["of_throughput"], long["log_mb_per_hour"], long["memory_of_short"]) > 0


@pytest.mark.long
def test_blobs_are_measured(tmp_path: Path) -> None:
    found = medians(tmp_path, "--scenario", "blobs")["blobs"]
    assert [row["upload_mb_s"] > 0 < row["download_mb_s"] for row in found] == [True] * 2


@pytest.mark.long
def test_scheduling_is_measured(tmp_path: Path) -> None:
    found = medians(tmp_path, "--scenario", "fairness,limits,placement")
    (fairness,) = found["fairness"]
    assert fairness["off_percent"] <= 2
    plain, limited, empty, blocked = found["limits"]
    assert min(one["per_second"] for one in (plain, limited, empty)) > 0
    assert (blocked["pending"], blocked["times_slower"] > 0) == (11_000, True)
    assert all(row["us_each"] > 0 for row in found["placement"])


@pytest.mark.long
def test_output_of_running_tasks_is_measured(tmp_path: Path) -> None:
    (found,) = medians(tmp_path, "--scenario", "streams")["streams"]
    assert (found["missing"], found["per_second"] > 0) == (0, True)
    assert 0 < found["p50_ms"] <= found["p99_ms"]


@pytest.mark.long
def test_the_page_of_results_is_made_of_parts_measured_before(tmp_path: Path) -> None:
    """No part is missing, so nothing is measured."""
    row = Sample("cycle", "1 caller", "coord", 1, {"per_second": 123.0})
    script = (ROOT / "scripts/bench-results").read_text()
    for part in re.findall(r"^part (\S+)", script, re.MULTILINE):
        results = Results([f"scripts/bench {part}"], {"cores": 2}, samples=[row])
        text = json.dumps(results.to_dict(tuple(SCENARIOS.values())))
        (tmp_path / f"{part}.json").write_text(text)
    done = subprocess.run(
        [str(ROOT / "scripts/bench-results"), str(tmp_path), str(tmp_path / "docs")],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    page = (tmp_path / "docs/reference/benchmark-results.md").read_text()
    assert "| 1 caller | coord | 123 |" in page
    assert "`scripts/bench expiry`" in page
    ET.parse(tmp_path / "docs/img/bench-latency.svg")


@pytest.mark.long
def test_ctrl_c_leaves_nothing_behind(tmp_path: Path) -> None:
    bench = subprocess.Popen(
        [str(ROOT / "scripts/bench"), "--scenario", "cycle", "--rounds", "100"],
        env=environment(tmp_path),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    with bench:
        assert bench.stderr is not None
        while "round 1/100" not in (line := bench.stderr.readline()):
            assert line, "it ended early"
        bench.send_signal(signal.SIGINT)
        _, stderr = bench.communicate(timeout=60)
    assert bench.returncode == 130
    assert "everything was stopped and removed" in stderr
    assert left_behind(tmp_path) == []


@pytest.mark.long
def test_one_file_counts_the_script_and_its_node(tmp_path: Path) -> None:
    found = medians(tmp_path, "--scenario", "one-file")["one-file"]
    assert [row["processes"] for row in found] == [2, 2]


@pytest.mark.long
def test_the_steady_state_and_many_workers_are_measured(tmp_path: Path) -> None:
    found = medians(tmp_path, "--scenario", "steady,steady-short,many-workers")
    _, trial, *windows = found["steady"]
    assert len(windows) == 20
    for one in (trial, found["steady-short"][0]):
        assert one["unfinished"] == 0
        assert one["leader_changes"] >= 0
        assert one["idle_percent"] < 100
        assert one["total_us"] > one["leader_us"] > 0
        assert one["memory_mb"] > 0
    assert trial["commit_delay_ms"] > 0
    assert [one["operations"] for one in found["many-workers"]] == [128, 128]


@pytest.mark.long
def test_a_starved_cluster_loses_no_run(tmp_path: Path) -> None:
    trial, *windows = medians(tmp_path, "--scenario", "starved")["starved"]
    assert (trial["failed"], len(windows)) == (0, 26)
