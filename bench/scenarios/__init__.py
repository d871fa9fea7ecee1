"""All scenarios, in the order in which the results show them."""

from __future__ import annotations

from bench.scenarios import (
    agent_run,
    agent_storage,
    agents,
    availability,
    backup,
    big_state,
    blobs,
    bounds,
    counts,
    depth,
    end_to_end,
    explore,
    fairness,
    floor,
    history,
    limits,
    load,
    lost_worker,
    memory,
    metrics,
    placement,
    run_shapes,
    sizes,
    steps,
    streams,
    sustained,
    tls,
    tuning,
    waiters,
    workflows,
)
from bench.scenarios.base import Scenario
from bench.scenarios.concurrency import active_agents, deploy_check, starved, steady, waiting_runs
from bench.scenarios.degraded import slow_leader
from bench.scenarios.files import workspace
from bench.scenarios.fleet import spread, workers
from bench.scenarios.frameworks import langgraph, one_file, typescript
from bench.scenarios.keys import watches
from bench.scenarios.messages import topics
from bench.scenarios.recovery import continuous_backup
from bench.scenarios.schedules import idle as idle_schedules
from bench.scenarios.web import dashboard

SCENARIOS: dict[str, Scenario] = {
    scenario.name: scenario
    for scenario in (
        steady.SCENARIO,
        steady.SHORT_SCENARIO,
        starved.SCENARIO,
        active_agents.SCENARIO,
        spread.SCENARIO,
        waiting_runs.SCENARIO,
        agent_run.SCENARIO,
        run_shapes.SCENARIO,
        *agent_storage.SCENARIOS,
        langgraph.SCENARIO,
        one_file.SCENARIO,
        typescript.SCENARIO,
        floor.SCENARIO,
        *load.SCENARIOS,
        end_to_end.SCENARIO,
        sizes.SCENARIO,
        blobs.SCENARIO,
        workspace.SCENARIO,
        depth.SCENARIO,
        memory.SCENARIO,
        *availability.SCENARIOS,
        slow_leader.SCENARIO,
        lost_worker.SCENARIO,
        deploy_check.SCENARIO,
        *workers.SCENARIOS,
        waiters.SCENARIO,
        sustained.SCENARIO,
        *big_state.SCENARIOS,
        backup.SCENARIO,
        *continuous_backup.SCENARIOS,
        *history.SCENARIOS,
        dashboard.SCENARIO,
        agents.SCENARIO,
        bounds.SCENARIO,
        fairness.SCENARIO,
        limits.SCENARIO,
        tuning.SCENARIO,
        placement.SCENARIO,
        streams.SCENARIO,
        idle_schedules.SCENARIO,
        *watches.SCENARIOS,
        *topics.SCENARIOS,
        steps.SCENARIO,
        counts.SCENARIO,
        explore.SCENARIO,
        tls.SCENARIO,
        metrics.SCENARIO,
        *workflows.SCENARIOS,
    )
}
# Scenarios that run only if they are named, because they take many minutes or hours.
LONG = (
    steady.NAME,
    steady.SHORT,
    starved.NAME,
    slow_leader.NAME,
    continuous_backup.COST,
    continuous_backup.ROLL_FORWARD,
)
# Short scenarios that a change is most likely to break.
QUICK = ("floor", "cycle", "batch", "commit", "unary", "lock")
