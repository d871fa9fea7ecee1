"""`chaos sim --search`: what it draws, and what it reports."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest
import typer

from chaos.sim import runner
from chaos.sim.plan import PROFILES, RAFT, SWARM, Fault, Moment, SimPlan, make_plan
from chaos.sim.rare_states import RareState
from chaos.sim.runner import run_one
from chaos.sim.search import fresh_seeds, search_plan, workload_plan
from chaos.sim.swarm import FEATURES, swarm_plan
from chaos.sim.world import SimResult
from tests.unit.chaos.test_sim_command import run


def test_the_search_draws_every_fault_workload_and_profile() -> None:
    plans = [workload_plan(seed) for seed in range(1_500)]
    named = {name for name in PROFILES if not name.startswith("only-")}
    assert {plan.profile for plan in plans} == {*named, SWARM}
    swarms = [plan for plan in plans if plan.profile == SWARM]
    faults = [fault for plan in swarms for fault in plan.faults]
    assert {one.kind for one in faults} > {kind for one in PROFILES.values() for kind in one.kinds}
    assert {one.moment for one in faults} == {*Moment, None} - {Moment.CANDIDACY, Moment.ADMISSION}
    assert {name for plan in swarms for name in plan.features} == set(FEATURES)
    assert any(
        {"run-locks", "segments"} <= set(plan.features)
        and {"disk_full", "add_node"} <= {fault.kind for fault in plan.faults}
        for plan in swarms
    )


def test_most_seeds_are_short_schedules_for_the_raft_layer() -> None:
    plans = [search_plan(seed) for seed in range(100)]
    short = [plan for plan in plans if plan.profile == RAFT]
    assert 60 < len(short) < 90
    assert all(plan == workload_plan(plan.seed) for plan in plans if plan.profile != RAFT)
    assert {plan.nodes for plan in short} == {1, 2, 3, 4, 5}
    faults = [fault for plan in short for fault in plan.faults]
    assert {one.kind for one in faults} > {
        *("serve", "stop", "resize", "replace", "new_disk", "hold_from", "hold_to"),
        *("stale_members", "short_members", "long_members", "own_members"),
    }
    assert {one.moment for one in faults} > {Moment.CANDIDACY, Moment.ADMISSION}


@pytest.mark.slow
def test_a_raft_seed_always_has_the_same_history() -> None:
    plan = search_plan(3, profile=RAFT).keeping(tuple(range(25)))
    assert run_one(plan) == run_one(plan)


def test_each_search_has_other_seeds() -> None:
    assert fresh_seeds()[0] != fresh_seeds()[0]


@pytest.mark.parametrize("options", ["--seeds 0:12", "--seeds 0:1 --engine stock --level 15"])
def test_the_printed_command_replays_and_shrinks_the_plan(
    monkeypatch: pytest.MonkeyPatch, options: str
) -> None:
    plans: list[SimPlan] = []

    def failing(plan: SimPlan) -> SimResult:
        plans.append(plan)
        return SimResult(plan, "planted" if plan.faults else None)

    monkeypatch.setattr(runner, "simulate", failing)
    ended = run("--search", "10", *options.split())
    assert ended.exit_code == 1
    assert f"not reached  {RareState.DEPOSED_IN_TRANSFER}" in ended.stdout
    commands = [line.split()[2:] for line in ended.stdout.splitlines() if "chaos sim" in line]
    for plan, words in zip(plans.copy(), commands, strict=True):
        plans.clear()
        assert f"1 of {len(plan.faults)} faults reproduce" in run(*words).stdout
        assert plans[0] == plan


def test_an_exception_names_its_seed_and_an_interrupt_keeps_the_summary(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def broken(plan: SimPlan) -> SimResult:
        raise KeyError("planted") if plan.seed < 2 else KeyboardInterrupt

    monkeypatch.setattr(runner, "simulate", broken)
    ended = run("--search", "10", "--seeds", "0:5", "--nodes", "7", "-o", "json")
    assert ended.exit_code == 130
    first, _ = json.loads(ended.stdout)["failing"]
    assert "KeyError('planted')" in first["failure"]
    assert "--seeds 0:1 --nodes 7" in first["replay"]
    assert "unfinished seed:\n  chaos sim --seeds 2:3 --nodes 7" in ended.stderr
    replay = first["replay"].split()[2:]
    assert "--keep none" in run(*replay, "--shrink").stdout
    assert isinstance(run(*replay).exception, KeyError), "a plain replay keeps the traceback"


def test_the_file_is_written_although_the_reader_of_the_output_has_left(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    def echo(text: str, *, err: bool = False) -> None:
        if not err:
            raise BrokenPipeError

    monkeypatch.setattr(runner, "simulate", SimResult)
    monkeypatch.setattr(typer, "echo", echo)
    run("--search", "0", "--json", str(tmp_path / "summary.json"))
    assert json.loads((tmp_path / "summary.json").read_text())["seeds"] == 1


@pytest.mark.slow
def test_a_search_ends_on_time_and_counts_rare_states() -> None:
    ended = run("--search", "0", "--seeds", "1:100", "-o", "json")
    assert ended.exit_code == 0, ended.output
    assert "from seed 1," in ended.stderr
    assert "1 seed, 0 failing" in ended.stderr
    summary = json.loads(ended.stdout)
    assert set(summary["states_reached"].values()) == {1}
    assert sorted([*summary["states_reached"], *summary["states_not_reached"]]) == sorted(RareState)


@pytest.mark.slow
def test_a_run_without_faults_reaches_no_rare_state() -> None:
    report = run_one(replace(swarm_plan(0), faults=(), storm_s=1.0))
    assert (report.failure, report.states) == (None, frozenset())


@pytest.mark.parametrize("down_s", [0.6, 2.0])
def test_timers_may_be_late_while_a_leader_has_no_majority(down_s: float) -> None:
    plan = make_plan(810_005, profile="quiet")
    outage = Fault(6.6, "kill_all", ("n2", "n3"), down_s=down_s)
    assert run_one(replace(plan, faults=(outage,), storm_s=10.0, calm_s=4.0)).failure is None


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(5_308, id="refused proposal"),
        pytest.param(7_350, id="absent founder"),
        pytest.param(642_040_469_930, id="sealed deadlock"),
        pytest.param(642_040_470_702, id="inherited changes"),
        pytest.param(611_125_776_306, id="invalid request of an expired session"),
    ],
)
def test_correct_behaviour_is_not_reported(seed: int) -> None:
    assert run_one(workload_plan(seed)).failure is None
