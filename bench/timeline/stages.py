"""Where the processor time of a log entry goes, in the leader, its followers and a client.

    .venv/bin/python -m bench.timeline.stages [put|cycle|batch] [SECONDS]

Counting a stage takes some 3 us. Nothing else should run on the machine.
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path
from typing import Any, Final, cast

import uvloop
from rich.console import Console
from rich.table import Table

from bench.drivers import make_driver
from bench.harness.job import Job
from bench.harness.load import closed_loop
from bench.state.probes import BEGIN, REPORT, ask_probe, write_report
from bench.timeline.account import OTHER_THREADS, REST_OF_LOOP, Account, Figures
from coord.client.tasks import batching, claims, held, tasks
from coord.localcluster import LocalCluster, free_base_port
from coord.node.config import load_config
from coord.node.rpc.services.context import Backend
from coord.node.runtime import state_machine
from coord.node.runtime.proposer import Proposer
from coord.node.serve import run
from coord.replication.host.driver import ReplicaDriver
from coord.replication.peers.connections import _Connection
from coord.replication.storage.operations import LogWriter

WORKS: Final = {"put": ("put", 1, 1), "cycle": ("cycle", 64, 1), "batch": ("cycle", 16, 32)}
APPLYING: Final = "applying"
STAGES: Final[dict[str, list[tuple[Any, str]]]] = {
    "decoding and checking requests": [(Backend, "decode"), (state_machine, "to_batch")],
    "gathering requests": [(Backend, "submit"), (Proposer, "_flush"), (batching.Batcher, "_take")],
    "Raft": [(ReplicaDriver, name) for name in ("take", "_call", "on_message")],
    "frames and sockets of peers": [(_Connection, "flush"), (_Connection, "data_received")],
    "writing the journal": [(LogWriter, "carry_out")],
    "fdatasync": [(LogWriter, "sync")],
    APPLYING: [(state_machine.ReplicatedStateMachine, "apply")],
    "answers, but for claimed tasks": [
        *((Backend, "respond"), (Proposer, "_on_outcome"), (batching, "_distribute")),
        *((tasks, "_submitted"), (held, "item_results"), (claims.ClaimLine, "_hand_out")),
    ],
}


def _account() -> Account:
    account = Account()
    for stage, functions in STAGES.items():
        for owner, name in functions:
            account.count(stage, owner, name)
    return account


def _node_command(config: Path) -> list[str]:
    return [sys.executable, "-m", "bench.timeline.stages", "node", str(config)]


def _serve(config: Path) -> int:
    account, loop = _account(), uvloop.new_event_loop()
    loop.add_signal_handler(BEGIN, lambda: write_report(config.with_name(REPORT), account.take()))
    return run(load_config(config_file=config), loop_factory=lambda: loop)


async def _measure(cluster: LocalCluster, work: str, seconds: float) -> dict[str, Figures]:
    """Return the figures of each process under this load."""
    operation, callers, batch = WORKS[work]
    connect = {"endpoints": ",".join(cluster.endpoints)}
    job = Job(driver="coord", operation=operation, name=work, connect=connect, batch=batch)
    account, driver = _account(), make_driver(job.driver)
    await driver.open(job)
    try:
        for duration_s in (seconds / 5, seconds):  # the first one warms up
            await closed_loop(driver.operation(job), callers, 0, duration_s, lambda: None)
            found = {"client": account.take()}
            for node, pid in cluster.pids.items():
                found[node] = cast(Figures, ask_probe(pid, cluster.directory / node, BEGIN))
    finally:
        await driver.close()
    return found


def _table(found: dict[str, Figures], leader: str) -> Table:
    entries = found[leader]["calls"][APPLYING]
    table = Table("stage", title=f"Processor time (and waits) in us, mean of {entries:,} entries")
    for name in found:
        table.add_column(f"{name} (leads)" if name == leader else name, justify="right")

    def cell(figures: Figures, stage: str) -> str:
        cpu_us = figures["cpu_ns"].get(stage, 0) / entries / 1_000
        waited_us = figures["waited_ns"].get(stage, 0) / entries / 1_000
        return f"{cpu_us:.0f} ({waited_us:.0f})" if waited_us >= 1 else f"{cpu_us:.0f}"

    for stage in (*STAGES, REST_OF_LOOP, OTHER_THREADS):
        table.add_row(stage, *(cell(one, stage) for one in found.values()))
    totals = (sum(one["cpu_ns"].values()) / entries / 1_000 for one in found.values())
    table.add_row("all", *(f"{total:.0f}" for total in totals))
    return table


def main(work: str = "cycle", argument: str = "5") -> int:
    if work == "node":
        return _serve(Path(argument))
    if work not in WORKS or not argument.isdigit():
        sys.stderr.write(f"usage: python -m bench.timeline.stages [{'|'.join(WORKS)}] [SECONDS]\n")
        return 2
    with tempfile.TemporaryDirectory(prefix="coord-stages-") as folder:
        settings: dict[str, Any] = {"log_level": "warning", "state_check_interval_ms": 0}
        cluster = LocalCluster(
            folder, 3, free_base_port(3), settings=settings, node_command=_node_command
        )
        try:
            cluster.up()
            found = uvloop.run(_measure(cluster, work, max(1, int(argument))))
            Console().print(_table(found, cluster.leader() or "n1"))
        finally:
            cluster.down()
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:3]))
