"""Topics and mailboxes: throughput, the time to wake an agent, and the cost of idle mailboxes."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Final

from bench.harness.bench import Bench, Metrics
from bench.harness.workspace import memory_bytes
from bench.scenarios.agents import idle_cpu
from bench.scenarios.base import Point, Scenario
from bench.scenarios.load import CORES, CYCLE_CALLERS, LATENCIES
from bench.systems.base import System
from bench.systems.coord import CoordSystem

MESSAGES: Final = "messages"
WAKE: Final = "wake"
IDLE: Final = "idle-mailboxes"
SEPARATE: Final = f"publish, fetch, acknowledge, {CYCLE_CALLERS} callers"
COMBINED: Final = "the same, acknowledged by the next fetch"
TASKS: Final = f"task cycle, {CYCLE_CALLERS} callers"
TO_AGENT: Final = "message to a suspended agent"

_AGENTS: Final = 100  # all are woken before the first has lingered and completes
_SENDERS: Final = 256
_IDLE_CORES: Final = 0.1  # of all nodes together; a snapshot takes up to a quarter of a core
_COORD: Final = frozenset({"coord"})


def idle_row(count: int) -> str:
    """Return the label of the row with so many mailboxes."""
    return f"{count:,} mailboxes"


def _throughput(bench: Bench, system: System) -> Mapping[str, Metrics]:
    def run(operation: str) -> Metrics:
        return bench.run(system, bench.job(system, operation, callers=CYCLE_CALLERS))

    if not isinstance(system, CoordSystem):
        return {SEPARATE: run("message")}
    found = {SEPARATE: run("message"), TASKS: run("cycle"), COMBINED: run("message_combined")}
    plain = found[TASKS]["per_second"]
    return {label: one | {"of_plain": one["per_second"] / plain} for label, one in found.items()}


def _wake(bench: Bench, system: System) -> Mapping[str, Metrics]:
    assert isinstance(system, CoordSystem)
    with system.agent_worker(bench.new_directory("wake"), slots=_AGENTS):
        write = bench.run(system, bench.job(system, "put", callers=1))
        wake = bench.run(system, bench.job(system, "wake", driver="coord-sdk", count=_AGENTS))
    return {
        TO_AGENT: wake | {"times_slower": wake["p50_ms"] / write["p50_ms"]},
        "durable write": write,
    }


def _idle(bench: Bench, system: System) -> Mapping[str, Metrics]:
    """Each mailbox has had one message, which was received."""
    assert isinstance(system, CoordSystem)
    count = bench.timing.mailboxes
    # The state check that follows the writes would run during the measurement, at 4% of a core.
    with bench.fresh(CoordSystem(system.nodes, settings={"state_check_interval_ms": 0})) as own:
        assert isinstance(own, CoordSystem)

        def use(mailboxes: int, messages: int) -> None:
            values = {"batch": mailboxes, "count": messages, "callers": _SENDERS}
            bench.run(own, bench.job(own, "mailbox", **values))

        use(_SENDERS, count // 5)  # this fills the buffers and caches that all mailboxes share
        without = idle_cpu(bench, own)["busiest_node_percent"]
        memory = memory_bytes(own.leader_pid())
        use(count, count)
        bench.settle(own)
        time.sleep(bench.timing.waiting_s)  # the lull after the writes starts a snapshot
        grown = memory_bytes(own.leader_pid()) - memory
        bench.settle(own, _IDLE_CORES)
        busiest = idle_cpu(bench, own)["busiest_node_percent"]
        figures = {
            "bytes_each": grown / count,
            "cpu_percent": max(0.0, busiest - without),
            "busiest_node_percent": busiest,
        }
    return {idle_row(count): figures}


SCENARIOS: Final = (
    Scenario(
        MESSAGES,
        "Messages through a subscription (publish, fetch, acknowledge), one a call",
        "per_second",
        "messages/s",
        ("of_plain", *LATENCIES, *CORES),
        (Point(MESSAGES, _throughput, frozenset({"message"})),),
    ),
    Scenario(
        WAKE,
        "Time from sending a message until its suspended agent has it",
        "p50_ms",
        "ms",
        ("times_slower", "p99_ms"),
        (Point(WAKE, _wake, frozenset({"mailbox"}), only=_COORD),),
        higher_is_better=False,
    ),
    Scenario(
        IDLE,
        "Memory and CPU time that idle mailboxes add to a node",
        "bytes_each",
        "bytes",
        ("cpu_percent", "busiest_node_percent"),
        (Point(IDLE, _idle, frozenset({"mailbox"}), own=True, only=_COORD, once=True),),
        higher_is_better=False,
    ),
)
