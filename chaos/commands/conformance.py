"""`chaos conformance`: check that a worker in any language follows the worker contract."""

from __future__ import annotations

import asyncio
import json
import shutil
import tempfile
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Annotated, Any

import typer

from chaos.commands.failing import fail
from chaos.conformance.checks import CHECKS, PARTS
from chaos.conformance.checks.base import Check
from chaos.conformance.suite import CONTRACT, NoPartsError, Outcome, Status, open_trial, run_suite
from chaos.histories.verdicts import EXIT_CODE, Verdict, word
from chaos.testbed.cluster import ClusterError
from chaos.testbed.network import ProxyNetwork
from chaos.testbed.socket_owner import SOCK_DIAG
from coord.common.terminal.help import PlainCommand
from coord.common.terminal.layout import Printer
from coord.common.terminal.options import decimal

_NAME_WIDTH = max(len(f"{check.part}/{check.name}") for check in CHECKS)


def register(app: typer.Typer) -> None:
    app.command("conformance", cls=PlainCommand)(conformance)


def conformance(
    worker: Annotated[
        str, typer.Option("--worker", metavar="CMD", help="Shell command that runs the worker.")
    ],
    only: Annotated[
        str, typer.Option("--only", metavar="NAME,...", help="Run only these parts or checks.")
    ] = "",
    timeout: Annotated[
        float,
        decimal(
            "--timeout",
            low=6,
            high=3_600,
            metavar="S",
            help="Seconds to wait for each action of the worker. Leases grow with it.",
        ),
    ] = 60.0,
    output: Annotated[
        str, typer.Option("-o", "--output", metavar="table|json", help="Output format.")
    ] = "table",
) -> None:
    """Check that a worker in any language follows the worker contract.

    The worker implements the handlers in docs/reference/conformance.md, and states which parts it
    claims. The command runs them on a test cluster through crashes, failovers and stale leases.

    Exit codes: 0 valid, 1 invalid, 2 unknown."""
    if output not in {"table", "json"}:
        fail(f"--output takes table or json, not {output!r}")
    if SOCK_DIAG in ProxyNetwork.lacks():
        fail("chaos conformance needs Linux to partition a worker; run it in a container")
    selected, printer = _select(only), Printer()

    def show(outcome: Outcome) -> None:
        if output == "table" and outcome.check in selected:
            _print(printer, outcome)

    try:
        outcomes, logs = asyncio.run(_run(worker, selected, timeout, show))
    except (NoPartsError, ClusterError) as error:
        fail(str(error))
    valid = _verdict(outcomes)
    if output == "json":
        checks = [_as_json(outcome) for outcome in outcomes]
        typer.echo(json.dumps({"valid": valid, "logs": logs, "checks": checks}, indent=2))
    else:
        counts = Counter(outcome.status for outcome in outcomes)
        printer.line(f"{word(valid)}: {', '.join(f'{counts[s]} {s}' for s in Status if counts[s])}")
        if logs:
            printer.line(f"the logs of the worker and the nodes are in {logs}")
    raise typer.Exit(EXIT_CODE[valid])


def _select(only: str) -> list[Check]:
    names = {name.strip() for name in only.split(",")} - {""}
    if unknown := sorted(names - {name for check in CHECKS for name in _names(check)}):
        fail(f"--only: there is no part or check {unknown[0]!r}; the parts are {', '.join(PARTS)}")
    return [check for check in CHECKS if not names or names.intersection(_names(check))]


def _names(check: Check) -> tuple[str, ...]:
    return check.part, check.name, f"{check.part}/{check.name}"


async def _run(
    command: str, selected: Sequence[Check], timeout_s: float, show: Callable[[Outcome], None]
) -> tuple[list[Outcome], str | None]:
    """Return the outcomes, and the directory with the logs if a check went wrong."""
    directory, logs = Path(tempfile.mkdtemp(prefix="chaos-conformance-")), None
    try:
        async with open_trial(command, directory, timeout_s) as trial:
            outcomes = await run_suite(trial, selected, show)
            if any(one.status in {Status.FAILED, Status.INCONCLUSIVE} for one in outcomes):
                logs = tempfile.mkdtemp(prefix="chaos-conformance-logs-")
                trial.cluster.keep_logs(Path(logs))
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    return outcomes, logs


def _verdict(outcomes: Sequence[Outcome]) -> Verdict:
    found = {outcome.status for outcome in outcomes}
    if Status.FAILED in found:
        return False
    return True if Status.PASSED in found and Status.INCONCLUSIVE not in found else "unknown"


def _print(printer: Printer, outcome: Outcome) -> None:
    check = outcome.check
    head = f"{check.part}/{check.name}".ljust(_NAME_WIDTH)
    if outcome.status is Status.FAILED:
        printer.line(f"{head}  FAILED")
        printer.line(f"  expected: {outcome.expected}")
        printer.line(f"  happened: {outcome.happened}")
        printer.line(f"  rule:     {check.rule} See {CONTRACT}#{check.section}")
    else:
        printer.line(f"{head}  {outcome.status}" + (outcome.happened and f": {outcome.happened}"))
    printer.console.file.flush()


def _as_json(outcome: Outcome) -> dict[str, Any]:
    check = outcome.check
    return {
        "part": check.part,
        "name": check.name,
        "status": outcome.status,
        "seconds": round(outcome.seconds, 2),
        "expected": outcome.expected,
        "happened": outcome.happened,
        "rule": check.rule,
        "contract": f"{CONTRACT}#{check.section}",
    }
