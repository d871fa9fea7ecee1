"""`chaos run` on three real nodes: a degraded leader hands over, and work resumes while the fault
is still in effect."""

from __future__ import annotations

import json
from contextlib import nullcontext
from pathlib import Path

import pytest
from typer.testing import CliRunner

from chaos.cli import app
from chaos.histories.history import calls
from chaos.run import screen
from chaos.run.runner import Run
from chaos.testbed.netns import NamespaceNetwork

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.timeout(180)]
NEEDS_NETNS = pytest.mark.skipif(
    bool(NamespaceNetwork.why_not()), reason=NamespaceNetwork.why_not()
)
WORK = {"claim", "complete", "acquire"}
SEED = 1  # with which `disk-slow` draws its longest delay


class Observer:
    """Ends the run, and with it the fault, once a healthy leader has served every kind of work."""

    def __init__(self) -> None:
        self.handed_over_ns = 0
        self.resumed: set[str] = set()

    def __call__(self, run: Run) -> None:
        fault = run.driver.current if run.driver else None
        if fault is None or not fault.words or run.interrupted.is_set():
            return
        at_ns, roles = run.roles[-1]
        leaders = {node for node, role in roles.items() if role == "leader"}
        if leaders & set(fault.words.split()):
            self.handed_over_ns = 0
        elif leaders:
            self.handed_over_ns = self.handed_over_ns or at_ns
            self.resumed = {
                call.invoke.f
                for call in calls(run.recorder.events)
                if call.ok and call.result and call.invoke.t > self.handed_over_ns
            }
            if self.resumed >= WORK:
                run.interrupted.set()


@pytest.mark.parametrize(
    ("nemesis", "network", "effect"),
    [
        ("disk-slow:leader", "proxy", "500 ms"),
        ("client-port", "proxy", "blocked"),
        pytest.param("client-port", "netns", "blocked", marks=NEEDS_NETNS),
    ],
)
def test_work_resumes_under_a_new_leader_during_the_fault(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, nemesis: str, network: str, effect: str
) -> None:
    observer = Observer()
    monkeypatch.setattr(screen, "progress", lambda *_: nullcontext(observer))
    options = (
        f"--workload tasks,locks --nemesis {nemesis} --network {network} --seed {SEED} "
        "--faults 1 --hold 60 --duration 70"
    )
    ended = CliRunner().invoke(app, ["run", "--out", str(tmp_path), *options.split()])
    assert ended.exit_code == 0, ended.output
    (fault,) = json.loads((tmp_path / "results.json").read_text(encoding="utf-8"))["faults"]
    assert fault["name"].endswith(":leader")
    assert effect in fault["what"]
    assert fault["start_ns"] < observer.handed_over_ns < fault["end_ns"], ended.output
    assert observer.resumed >= WORK, ended.output
    assert "throughput_share" in fault
