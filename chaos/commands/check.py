"""`chaos check`: judge a recorded history again."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console

from chaos.checkers import CHECKERS
from chaos.checkers.linearizable import Bounds, KeyVerdict, LinearizableVerdict, check
from chaos.checkers.models import MODELS
from chaos.checkers.result import CheckBounds, CheckResult
from chaos.commands.failing import fail
from chaos.histories.history import (
    NEMESIS,
    HistoryError,
    HistoryEvent,
    Operation,
    calls,
    of_workload,
    operations,
    read_history,
)
from chaos.histories.verdicts import EXIT_CODE, STYLES, Verdict, word
from chaos.workloads import WORKLOADS
from coord.common.escapes import escape_text
from coord.common.terminal.help import PlainCommand
from coord.common.terminal.layout import Column, Printer
from coord.common.terminal.options import decimal

REGISTERS = frozenset({"register", "cas-register"})  # both models have the same calls
REGISTER_CALLS = frozenset({"read", "write", "cas"})


def register(app: typer.Typer) -> None:
    app.command("check", cls=PlainCommand)(check_history)


def check_history(
    history: Annotated[
        Path, typer.Argument(metavar="HISTORY", help="The history.jsonl file of a run.")
    ],
    model: Annotated[
        str,
        typer.Option(
            metavar="MODEL", help=f"Consistency model: one of {', '.join(sorted(CHECKERS))}."
        ),
    ],
    workload: Annotated[
        str,
        typer.Option(
            metavar="NAME",
            help="Check only this workload's calls.",
            show_default="all workloads of that model",
        ),
    ] = "",
    max_seconds: Annotated[
        float,
        decimal(
            "--max-seconds",
            low=0.001,
            metavar="S",
            help='Time limit, after which the verdict is "unknown".',
        ),
    ] = 60.0,
) -> None:
    """Check a recorded history."""
    if model not in CHECKERS:
        fail(f"unknown model {model!r}; choose one of: {', '.join(sorted(CHECKERS))}")
    try:
        events = _chosen(read_history(history), model, workload)
        valid = _judge(events, model, max_seconds)
    except OSError as error:
        fail(f"cannot read {history}: {error.strerror}")
    except (HistoryError, ValueError) as error:
        fail(f"{history}: {error}")
    except (KeyError, TypeError, AttributeError) as error:
        fail(f"{history}: these calls do not fit model {model}: {error!r}")
    raise typer.Exit(EXIT_CODE[valid])


def _chosen(events: list[HistoryEvent], model: str, workload: str) -> list[HistoryEvent]:
    """Return the events of the workloads that the model can judge.

    A history may hold several workloads. If its events name no workload, return all of them,
    except that a register model gets only the registers.
    """
    named = {event.workload for event in events if event.workload}
    if workload:
        if workload not in named:
            raise ValueError(f"has no workload {workload!r}; available: {', '.join(sorted(named))}")
        return of_workload(events, workload)
    models = REGISTERS if model in REGISTERS else {model}
    wanted = {n for n in named if n in WORKLOADS and WORKLOADS[n].checker in models}
    if named and not wanted:
        raise ValueError(
            f"has no workload for model {model}; available: {', '.join(sorted(named))}"
        )
    if not wanted:
        return _of_registers(events) if model in REGISTERS else events
    return [event for event in events if event.workload in wanted or event.process == NEMESIS]


def _of_registers(events: list[HistoryEvent]) -> list[HistoryEvent]:
    """Omit the calls on keys that are never used as a register, such as the queues and locks in a
    history of the simulator. Without any register, omit nothing, so that the model rejects it."""
    made = list(calls(events))
    keys = {call.invoke.key for call in made if call.invoke.f in REGISTER_CALLS}
    others = [call for call in made if keys and call.invoke.key not in keys]
    omitted = {id(event) for call in others for event in (call.invoke, call.end)}
    return [event for event in events if id(event) not in omitted]


def _judge(events: Sequence[HistoryEvent], model: str, max_seconds: float) -> Verdict:
    if model in MODELS:
        verdict = check(operations(events), MODELS[model], Bounds(max_seconds=max_seconds))
        show_keys(verdict)
        return verdict.valid
    result = CHECKERS[model](events, CheckBounds(max_seconds))
    show_result(result)
    return result.valid


def show_result(result: CheckResult) -> None:
    """Print the figures, the broken promises and the verdict."""
    console = Console()
    for name, value in result.facts.items():
        console.print(
            escape_text(f"{name.replace('_', ' ')}: {value}"), markup=False, highlight=False
        )
    for anomaly in result.anomalies:
        console.print(escape_text(anomaly), style="red", markup=False, highlight=False)
    console.print(f"verdict: {word(result.valid)}")


def show_keys(verdict: LinearizableVerdict) -> None:
    """Print one line for each key, and the excerpt of each key that is not linearizable."""
    console = Console()
    printer = Printer(STYLES)
    columns = ("key", "verdict", "operations", "states visited", Column("why", wraps=True))
    printer.table(
        columns,
        [
            (key.key, word(key.valid), key.operations, key.states_visited, key.reason)
            for key in verdict.keys
        ],
        "no calls",
    )
    for key in verdict.keys:
        if key.valid is False:
            show_excerpt(printer, key)
    console.print(f"verdict: {word(verdict.valid)}")


def show_excerpt(printer: Printer, key: KeyVerdict) -> None:
    """Print the operations around the one that fits nowhere, in the order of their calls."""
    printer.line("")
    printer.line(f"key {key.key}: no valid order exists for these operations")
    printer.table(
        ("process", Column("operation", wraps=True), "from", "to"),
        [
            (
                operation.process,
                words(operation),
                operation.invoked,
                "unknown" if operation.returned is None else operation.returned,
            )
            for operation in key.excerpt
        ],
    )


def words(operation: Operation) -> str:
    """Return the operation as text: `write 3`, `read -> 3` or `cas [3, 4]`."""
    if operation.f == "read":
        return f"read -> {operation.result}"
    return f"{operation.f} {operation.argument}"
