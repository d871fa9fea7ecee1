"""`chaos restore`: back up a cluster under load, destroy it, restore it and check the result."""

from __future__ import annotations

import asyncio
import tempfile
from pathlib import Path
from typing import Annotated

import typer

from chaos.checkers.result import CheckResult
from chaos.histories.verdicts import STYLES, word
from chaos.run.disaster import LocalSite, run_disaster
from coord.common.terminal.help import PlainCommand
from coord.common.terminal.layout import Printer
from coord.common.terminal.options import whole
from coord.localcluster import LocalCluster
from coord.localcluster.ports import free_base_port


def register(app: typer.Typer) -> None:
    app.command("restore", cls=PlainCommand)(restore)


def restore(
    nodes: Annotated[int, whole("--nodes", low=1, high=9, help="Number of nodes.")] = 3,
    rounds: Annotated[
        int, whole("--rounds", low=1, high=100, help="Number of backups; each is restored twice.")
    ] = 2,
    steps: Annotated[
        int, whole("--steps", low=1, high=10_000, help="Client steps before and after a backup.")
    ] = 50,
    seed: Annotated[int, whole("--seed", help="Seed for all random choices.")] = 0,
) -> None:
    """Back up a test cluster under load, destroy all its nodes, and restore it.

    Checks that everything acknowledged before the backup is there, that no old fencing token is
    accepted, that no ID is issued again, and that no task is assigned on hold.

    Exit codes: 0 valid, 1 invalid, 2 unknown."""
    with tempfile.TemporaryDirectory(prefix="chaos-restore-") as folder:
        cluster = LocalCluster(Path(folder) / "cluster", nodes, free_base_port(nodes))
        try:
            cluster.up()
            results = asyncio.run(_run(cluster, Path(folder) / "backups", rounds, steps, seed))
        finally:
            cluster.down(grace_ms=0)
    if any(result.valid is False for result in results):
        raise typer.Exit(1)
    raise typer.Exit(0 if all(result.valid is True for result in results) else 2)


async def _run(
    cluster: LocalCluster, backups: Path, rounds: int, steps: int, seed: int
) -> list[CheckResult]:
    printer, results = Printer(STYLES), []
    site = LocalSite(cluster)
    async for result in run_disaster(site, backups, rounds=rounds, steps=steps, seed=seed):
        results.append(result)
        counts = ", ".join(f"{n} {name.replace('_', ' ')}" for name, n in result.facts.items())
        printer.line(f"restore {len(results)}: {word(result.valid)} ({counts})")
        for anomaly in result.anomalies:
            printer.line(f"  {anomaly}")
    return results
