"""The screen of the demo: bars on a terminal, plain lines elsewhere."""

from __future__ import annotations

import time
from collections.abc import Sequence
from types import TracebackType

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TaskID, TextColumn
from rich.table import Table
from rich.text import Text

from coord.client import NodeState, Workflow
from coord.demo.verdict import Verdict

STAGES = ("analyse", "reduce", "report")


class Screen:
    """The screen. Use it as a context manager. `say` may be called at any time."""

    def __init__(self, *, stderr: bool = False) -> None:
        self.console = Console(stderr=stderr, highlight=False, soft_wrap=True)
        self._begun = time.monotonic()
        self._bars: dict[str, TaskID] = {}
        self._progress = Progress(
            TextColumn("{task.description:>8}"),
            BarColumn(bar_width=40),
            MofNCompleteColumn(),
            TextColumn("{task.fields[note]}"),
            console=self.console,
            disable=not self.console.is_terminal,
        )

    def __enter__(self) -> Screen:
        self._progress.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._progress.stop()

    def say(self, line: str, style: str = "") -> None:
        """Print one event, with the time since the demo began."""
        self.console.print(Text(f"{time.monotonic() - self._begun:6.1f} s  {line}", style=style))

    def show(self, workflow: Workflow) -> None:
        """Show how far the stages are. Each gets a bar when it begins."""
        for node in workflow.nodes:
            if node.state is NodeState.BLOCKED or node.name not in STAGES:
                continue
            total = node.total or 1
            if node.name not in self._bars:
                self._bars[node.name] = self._progress.add_task(node.name, total=total, note="")
                self.say(f"stage {node.name}: {total} task{'s' * (total > 1)}")
            done = node.done if node.total else int(node.state is NodeState.DONE)
            note = f"{node.live} running" if node.live else ""
            self._progress.update(self._bars[node.name], completed=done, note=note)

    def verdict(self, verdict: Verdict) -> None:
        """Print the facts that the demo has computed, and whether it holds."""
        table = Table(box=None, show_header=False, pad_edge=False, padding=(0, 2, 0, 0))
        for name, value in _facts(verdict):
            table.add_row(name, Text(str(value)))
        self.console.print()
        self.console.print(table)
        self.console.print()
        for line in verdict.broken:
            self.console.print(Text(f"BROKEN: {line}", style="bold red"))
        if verdict.holds:
            self.console.print(
                Text("verdict: every task was committed exactly once", style="bold green")
            )
        else:
            self.console.print(Text("verdict: verification failed", style="bold red"))


def _facts(verdict: Verdict) -> Sequence[tuple[str, object]]:
    facts: list[tuple[str, object]] = [
        ("tasks committed", f"{verdict.tasks_committed} of {verdict.tasks_expected}"),
        ("duplicates committed", verdict.duplicates_committed),
    ]
    if verdict.failover_ms is not None:
        facts += [
            ("attempts re-run", f"{verdict.attempts_rerun} because of the kills"),
            ("failover time", f"{verdict.failover_ms} ms without a successful write"),
            ("leader", f"{verdict.killed_node} killed, then {verdict.new_leader}"),
        ]
    else:
        facts.append(("attempts re-run", verdict.attempts_rerun))
    if verdict.attempts_failed:
        facts.append(("attempts failed", f"{verdict.attempts_failed}; use --keep to keep the logs"))
    facts += [
        ("node states", "equal" if verdict.digests_equal else "DIFFERENT"),
        ("report", verdict.report),
        (
            "single-process report",
            "identical, byte for byte" if verdict.report_matches else "DIFFERENT",
        ),
    ]
    return facts
