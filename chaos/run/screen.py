"""The output of a run on the terminal, while it runs and when it is over."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from statistics import median

from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.text import Text

from chaos.histories.verdicts import STYLES, VERDICT_STYLE, word
from chaos.run.judge import Judgement, count
from chaos.run.runner import Run, RunOptions, RunRecord
from chaos.run.schedule import not_injected
from chaos.run.subject import cluster_of, faults_of, faults_seen, work_of
from chaos.run.throughput import percent
from coord.common.escapes import escape_line
from coord.common.terminal.layout import Printer
from coord.common.terminal.text import counted

ROLE_STYLE = {"leader": "bold green", "follower": "green", "running": "green", "down": "red"}
EVERY_LINES_S = 5.0


@contextlib.contextmanager
def progress(console: Console, options: RunOptions) -> Iterator[Callable[[Run], None]]:
    """Show a live view on a terminal, or print a line at intervals elsewhere."""
    at_most = "at most " if options.max_faults else ""
    console.print(
        f"chaos run: {escape_line(options.cluster) or counted(options.nodes, 'node')}, "
        f"{work_of(options)} under {faults_of(options)}, {at_most}{options.duration_s:g} s, "
        f"seed {options.seed}",
        highlight=False,
        markup=False,
        soft_wrap=True,
    )
    if not console.is_terminal:
        yield _lines(console)
        return
    with Live(console=console, refresh_per_second=4, transient=True) as live:
        yield lambda run: live.update(_view(run))


def _lines(console: Console) -> Callable[[Run], None]:
    printed_s = -EVERY_LINES_S

    def show(run: Run) -> None:
        nonlocal printed_s
        now_s = run.recorder.now_ns() / 1e9
        if run.load_ns[0] and (now_s - printed_s >= EVERY_LINES_S or now_s < printed_s):
            printed_s = now_s
            line = f"{now_s:6.1f} s  {run.phase}  {_counts(run)}  {_fault(run)}"
            console.print(line.rstrip(), soft_wrap=True)

    return show


def _counts(run: Run) -> str:
    if run.application is not None and (activity := run.application.record.activity):
        return f"{activity[-1].completed} tasks completed, {activity[-1].unfinished} unfinished"
    done = count(run.recorder.events)
    return f"{done['ok']} ok, {done['fail']} failed, {done['info']} pending or unknown"


def _fault(run: Run) -> str:
    fault = run.driver.current if run.driver else None
    return f"{fault.name}: {fault.words}" if fault else ""


def _view(run: Run) -> RenderableType:
    now_ns = run.recorder.now_ns()
    head = Text(f"{now_ns / 1e9:6.1f} s of {run.options.duration_s:g} s  ", style="bold")
    head.append(run.phase, style="cyan")
    roles = Text("nodes     ")
    for node_id, role in (run.roles[-1][1] if run.roles else {}).items():
        roles.append(f"{node_id} {role}   ", style=ROLE_STYLE.get(role, "yellow"))
    faults = run.driver.faults if run.driver else []
    fault = Text(f"fault     {len(faults)} so far   ")
    fault.append(_fault(run), style="bold red")
    gap = ""
    if run.load_ns[0]:
        gap_ms = run.probe.longest_gap_ms(run.load_ns[0], now_ns)
        gap = f"probe     {len(run.probe.success_ns)} writes, longest gap {gap_ms:.0f} ms"
    return Group(
        head,
        roles,
        fault,
        Text(gap),
        Text(f"{'tasks' if run.application else 'calls':10}{_counts(run)}"),
    )


def _show_throughput(printer: Printer, judgement: Judgement) -> None:
    """Print one row for each kind of fault, because a run may have hundreds of faults."""
    shares: dict[str, list[float]] = {}
    for effect in judgement.effects:
        if effect.throughput_share is not None:
            shares.setdefault(effect.fault.name, []).append(effect.throughput_share)
    if shares:
        printer.table(
            ("fault", "measured", "median throughput left", "lowest"),
            [
                (name, len(found), percent(median(found)), percent(min(found)))
                for name, found in shares.items()
            ],
        )


def show_summary(console: Console, record: RunRecord, judgement: Judgement, replay: str) -> None:
    """Print one screen with the verdicts, the figures and any problems."""
    printer = Printer(STYLES)
    if judgement.workloads:
        printer.table(
            ("workload", "verdict", "calls", "ok", "failed", "unknown"),
            [
                (
                    name,
                    word(result.valid),
                    *(judgement.counts[name][kind] for kind in ("ops", "ok", "fail", "info")),
                )
                for name, result in judgement.workloads.items()
            ],
        )
    printer.table(
        ("promise", "verdict"),
        [(name, word(result.valid)) for name, result in judgement.checked.items()],
    )
    for name, result in (*judgement.workloads.items(), *judgement.promises.items()):
        for anomaly in result.anomalies[:5]:
            printer.line(Text(escape_line(f"  {name}: {anomaly}"), style="red"))
    _show_throughput(printer, judgement)
    found = judgement.availability
    hit = sum(effect.unavailable_ms > 0 for effect in judgement.effects)
    console.print(
        f"faults: {len(judgement.effects)}, {hit} of them blocked writes; writes succeeded in "
        f"{found.share:.1%} of {found.windows:,} windows of 100 ms; longest gap "
        f"{found.longest_ms} ms, 99.9th percentile {found.quantile_ms(0.999):.0f} ms",
        highlight=False,
        soft_wrap=True,
    )
    if record.application is not None and record.application.activity:
        last = record.application.activity[-1]
        printer.line(f"tasks: {last.completed:,} completed; leases lost: {last.lost_leases:,}")
    if record.deployed is not None:
        printer.line(f"observed: {faults_seen(record)}")
    elif missed := not_injected(record.options.nemesis, [one.name for one in record.faults]):
        printer.line(f"warning: the run ended before it injected {', '.join(missed)}")
    printer.line(f"tested: {cluster_of(record)}")
    printer.line(f"report: {record.options.out / 'report.html'}")
    printer.line(f"replay: {replay}")
    console.print("verdict:", Text(word(judgement.valid), style=VERDICT_STYLE[judgement.valid]))
