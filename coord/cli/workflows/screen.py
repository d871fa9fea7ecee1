"""The live tree of a workflow on a terminal."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from types import TracebackType
from typing import Final

lazy from rich.console import Console, Group, RenderableType
lazy from rich.live import Live
lazy from rich.progress_bar import ProgressBar
lazy from rich.table import Table
lazy from rich.text import Text

from coord.cli.workflows.graph import COLOURS, SYMBOLS
from coord.cli.workflows.names import name_below, short_names
from coord.cli.workflows.views import about, progress_text
from coord.common.terminal.text import duration, printable
lazy from coord.client import NodeState, Workflow, WorkflowNode
lazy from coord.client.workflows.shown import shown_state

_BAR: Final = 24
_WIDE: Final = 80
_OTHER_LINES: Final = 3  # the heading, what is left out, and the cursor
# What is left out first if there are more nodes than lines.
_LEAST_TELLING: Final = (
    NodeState.BLOCKED,
    NodeState.SKIPPED,
    NodeState.DONE,
    NodeState.COMPENSATED,
    NodeState.CANCELLED,
)


class WorkflowScreen:
    """A tree that is drawn anew with each change, and four times a second. The last one stays."""

    def __init__(self, console: Console | None = None) -> None:
        self._console = console or Console(highlight=False, markup=False, emoji=False)
        self._workflow: Workflow | None = None
        self._live = Live(console=self._console, get_renderable=self._tree, refresh_per_second=4)

    def show(self, workflow: Workflow) -> None:
        """Show the workflow as it is now."""
        self._workflow = workflow
        self._live.refresh()

    def _tree(self) -> RenderableType:
        if self._workflow is None:
            return Text("")
        width, height = self._console.size
        return tree(self._workflow, height - _OTHER_LINES, time.time() * 1_000, width)

    def __enter__(self) -> WorkflowScreen:
        self._live.__enter__()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._live.__exit__(kind, error, trace)


def tree(workflow: Workflow, lines: int, now_unix_ms: float, width: int = _WIDE) -> RenderableType:
    """Return the heading and the tree of a workflow, with at most so many nodes, each in a line.
    Less than `_WIDE` columns have no room for bars."""
    shown, left_out = _fitting(workflow.nodes, max(1, lines))
    table, is_wide = Table.grid(padding=(0, 2)), width >= _WIDE
    table.add_column(no_wrap=True, overflow="ellipsis", max_width=max(16, width // 2))
    names, row = _names(shown), _row if is_wide else _short_row
    for prefix, node in _branches(shown):
        table.add_row(*row(prefix, names[node.name], node))
    parts: list[RenderableType] = [_heading(workflow, now_unix_ms, is_wide=is_wide), table]
    if left_out:
        some = ", ".join([f"{count:,} {state}" for state, count in left_out.items()])
        parts.append(_line(f"   and {some}", "dim"))
    return Group(*parts)


def _heading(workflow: Workflow, now_unix_ms: float, *, is_wide: bool) -> RenderableType:
    until_ms = workflow.ended_unix_ms or now_unix_ms
    took = duration(max(0, int(until_ms) - workflow.started_unix_ms))
    name, state = printable(workflow.workflow_id), str(workflow.state)
    if not is_wide:
        return _line(f"{name}  {state}  {workflow.nodes_ended}/{workflow.node_count}  {took}")
    heading = Table.grid(padding=(0, 2))
    heading.add_row(
        _line(name, "bold"),
        _line(state),
        _bar(workflow.nodes_ended, workflow.node_count),
        _line(f"{workflow.nodes_ended} of {workflow.node_count} nodes, {took}"),
    )
    return heading


def _names(nodes: Sequence[WorkflowNode]) -> Mapping[str, str]:
    """Return what the nodes are called in the tree."""
    short = short_names(nodes)
    below = {node.name: name_below(node) for node in nodes if node.added_by in short}
    return {**short, **below}


def _row(prefix: str, name: str, node: WorkflowNode) -> Iterator[RenderableType]:
    yield _name(prefix, name, node)
    state = shown_state(node)
    yield _line(str(state), COLOURS.get(state, ""))
    yield _bar(node.done + node.failed, node.total) if node.total else Text("")
    words = [one for one in (progress_text(node), about(node)) if one]
    yield _line(printable("  ".join(words)))


def _short_row(prefix: str, name: str, node: WorkflowNode) -> Iterator[RenderableType]:
    yield _name(prefix, name, node)
    state = shown_state(node)
    yield _line(progress_text(node) or str(state), COLOURS.get(state, ""))


def _name(prefix: str, name: str, node: WorkflowNode) -> Text:
    state = shown_state(node)
    symbol = (SYMBOLS[state], COLOURS.get(state, ""))
    return Text.assemble((prefix, "dim"), symbol, f" {printable(name)}")


def _line(text: str, style: str = "") -> Text:
    """Return a text that is cut where it does not fit."""
    return Text(text, style=style, overflow="ellipsis", no_wrap=True)


def _bar(done: int, total: int) -> ProgressBar:
    return ProgressBar(total=max(1, total), completed=done, width=_BAR)


def _fitting(
    nodes: Sequence[WorkflowNode], lines: int
) -> tuple[list[WorkflowNode], Mapping[NodeState, int]]:
    """Return the nodes that are shown, and the number of others by their states."""
    surplus = len(nodes) - lines
    left_out: set[str] = set()
    for state in _LEAST_TELLING:
        for node in reversed(nodes) if state is NodeState.BLOCKED else nodes:
            if surplus > len(left_out) and node.state is state:
                left_out.add(node.name)
    shown = [node for node in nodes if node.name not in left_out][:lines]
    names = {node.name for node in shown}
    return shown, Counter([node.state for node in nodes if node.name not in names])


def _branches(nodes: Sequence[WorkflowNode]) -> Iterator[tuple[str, WorkflowNode]]:
    """Yield the nodes in the order of a tree, with the lines before them. Nodes that a task has
    added are below that of the task."""
    below: dict[str, list[WorkflowNode]] = {}
    names = {node.name for node in nodes}
    for node in nodes:
        below.setdefault(node.added_by if node.added_by in names else "", []).append(node)
    ahead = [("", one, one is below[""][-1]) for one in reversed(below.get("", []))]
    while ahead:
        before, node, is_last = ahead.pop()
        yield before + ("└─ " if is_last else "├─ "), node
        inner = below.get(node.name, [])
        before += "   " if is_last else "│  "
        ahead += [(before, one, one is inner[-1]) for one in reversed(inner)]
