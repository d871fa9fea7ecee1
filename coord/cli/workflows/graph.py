"""`coord workflow graph`: the nodes of a workflow and their edges, with their states."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Annotated, Any, Final

import typer
lazy from rich.text import Text

from coord.cli.remote import Remote
from coord.cli.workflows.files import definition_argument, is_file
from coord.cli.workflows.functions import any_definition, is_function
from coord.cli.workflows.names import short_names
from coord.cli.workflows.views import about, progress_text
from coord.common.terminal.lanes import draw_lanes
from coord.common.terminal.text import printable
lazy from coord.client import NodeState, WorkflowNode
lazy from coord.client.workflows.convert import nodes_of
lazy from coord.client.workflows.shown import REJECTED, shown_state
lazy from coord.workflow.bundle import Bundle

SYMBOLS: Final[Mapping[NodeState | str, str]] = {
    NodeState.UNKNOWN: "○",
    NodeState.BLOCKED: "○",
    NodeState.OPEN: "◐",
    NodeState.SKIPPED: "◌",
    NodeState.DONE: "●",
    NodeState.FAILED: "✗",
    NodeState.CANCELLED: "✗",
    NodeState.COMPENSATING: "◑",
    NodeState.COMPENSATED: "↺",
    NodeState.COMPENSATION_FAILED: "✗",
    REJECTED: "✗",
}
COLOURS: Final[Mapping[NodeState | str, str]] = {
    NodeState.OPEN: "yellow",
    NodeState.SKIPPED: "dim",
    NodeState.DONE: "green",
    NodeState.FAILED: "red",
    NodeState.CANCELLED: "magenta",
    NodeState.COMPENSATING: "yellow",
    NodeState.COMPENSATED: "blue",
    NodeState.COMPENSATION_FAILED: "red",
    REJECTED: "red",
}
_FILLS: Final[Mapping[NodeState | str, str]] = {
    NodeState.OPEN: "#ffe08a",
    NodeState.SKIPPED: "#e0e0e0",
    NodeState.DONE: "#a5d6a7",
    NodeState.FAILED: "#ef9a9a",
    NodeState.CANCELLED: "#ce93d8",
    NodeState.COMPENSATING: "#ffcc80",
    NodeState.COMPENSATED: "#90caf9",
    NodeState.COMPENSATION_FAILED: "#ef9a9a",
    REJECTED: "#ef9a9a",
}


class GraphFormat(StrEnum):
    TEXT = "text"
    MERMAID = "mermaid"
    DOT = "dot"


async def graph(
    cli: Remote,
    workflow: Annotated[
        str,
        typer.Argument(
            metavar="WORKFLOW|FILE",
            help="Workflow id, or a file or FILE.py:FUNCTION to draw without states.",
        ),
    ],
    form: Annotated[
        GraphFormat,
        typer.Option("--format", metavar="text|mermaid|dot", help="Diagram format."),
    ] = GraphFormat.TEXT,
) -> None:
    """Draw a workflow's nodes with their current states."""
    if is_function(workflow):
        nodes = nodes_of(any_definition(workflow).definition.definition)
    elif is_file(workflow):
        found = definition_argument(workflow)
        assert isinstance(found, Bundle)
        nodes = nodes_of(found.definition)
    else:
        async with cli.client() as client:
            nodes = (await client.workflows.get(workflow, omit_large=True)).nodes
    if cli.out.is_json:
        cli.out.json(graph_json(nodes))
    elif form is GraphFormat.TEXT:
        for line in drawing(nodes):
            cli.out.line(line)
    else:
        draw = mermaid if form is GraphFormat.MERMAID else dot
        for text in draw(nodes):
            cli.out.line(text)


def graph_json(nodes: Sequence[WorkflowNode]) -> dict[str, Any]:
    """Return the nodes and edges of a workflow under stable keys. `on` is the end of the first node
    for which an edge holds, or "adds" for a node that a task has added."""
    shown = [{"name": node.name, "kind": node.kind, "state": str(node.state)} for node in nodes]
    edges = [
        {"from": before, "to": after, "on": on or "success"} for after, before, on in _edges(nodes)
    ]
    return {"nodes": shown, "edges": edges}


def drawing(nodes: Sequence[WorkflowNode]) -> list[Text]:
    """Return the lines of a drawing for a terminal."""
    symbols = [SYMBOLS[shown_state(node)] for node in nodes]
    lines = [*draw_lanes(_successors(nodes), symbols)]
    width = max((len(lanes) for lanes, _ in lines), default=0)
    names = [printable(name) for name in short_names(nodes).values()]
    longest = max(map(len, names), default=0)
    return [
        Text(lanes)
        if number is None
        else _line(lanes.ljust(width), names[number].ljust(longest), nodes[number])
        for lanes, number in lines
    ]


def _line(lanes: str, name: str, node: WorkflowNode) -> Text:
    state = shown_state(node)
    symbol, colour = SYMBOLS[state], COLOURS.get(state, "")
    line = Text(f"{lanes}  {name}")
    at = lanes.index(symbol)
    line.stylize(colour, at, at + 1)
    if node.state:
        line.append(f"  {state}", style=colour)
    for more in (progress_text(node), about(node)):
        if more:
            line.append(f"  {printable(more)}")
    line.rstrip()
    return line


def _successors(nodes: Sequence[WorkflowNode]) -> list[tuple[str, list[str]]]:
    """Return each node with those that come after it. A node that a task has added, and that comes
    after nothing, comes after that of the task."""
    found: dict[str, list[str]] = {node.name: [] for node in nodes}
    for node, before, _ in _edges(nodes):
        found[before].append(node)
    return [*found.items()]


def _edges(nodes: Sequence[WorkflowNode]) -> Iterator[tuple[str, str, str]]:
    """Yield each edge: where it ends, where it begins, and for which end of that node it holds."""
    for node in nodes:
        for edge in node.after:
            yield node.name, edge.node, "" if edge.on == "success" else edge.on
        if node.added_by and not node.after:
            yield node.name, node.added_by, "adds"


def mermaid(nodes: Sequence[WorkflowNode]) -> Iterator[str]:
    """Yield the lines of a Mermaid flowchart."""
    places = {node.name: f"n{number}" for number, node in enumerate(nodes)}
    names = short_names(nodes)
    yield "flowchart TD"
    for node in nodes:
        label = "<br/>".join([_escaped(part) for part in _label(names[node.name], node)])
        yield f'  {places[node.name]}["{label}"]'
    for after, before, on in _edges(nodes):
        arrow = f"-. {on} .->" if on else "-->"
        yield f"  {places[before]} {arrow} {places[after]}"
    for state, fill in _FILLS.items():
        if those := [places[node.name] for node in nodes if shown_state(node) == state]:
            yield f"  classDef {state} fill:{fill},color:#000"
            yield f"  class {','.join(those)} {state}"


def _escaped(text: str) -> str:
    """Return a text with what Mermaid would read as its own as entities."""
    return "".join([one if one.isalnum() or one in " -_/.,:" else f"#{ord(one)};" for one in text])


def dot(nodes: Sequence[WorkflowNode]) -> Iterator[str]:
    """Yield the lines of a graph for Graphviz."""
    names = short_names(nodes)
    yield "digraph workflow {"
    yield '  node [shape=box, style="rounded,filled", fillcolor=white];'
    for node in nodes:
        label = "\\n".join([_quoted(part) for part in _label(names[node.name], node)])
        colour = _FILLS.get(shown_state(node))
        fill = f', fillcolor="{colour}"' if colour else ""
        yield f'  "{_quoted(node.name)}" [label="{label}"{fill}];'
    for after, before, on in _edges(nodes):
        style = f' [label="{on}", style=dashed]' if on else ""
        yield f'  "{_quoted(before)}" -> "{_quoted(after)}"{style};'
    yield "}"


def _quoted(text: str) -> str:
    return printable(text).replace("\\", "\\\\").replace('"', '\\"')


def _label(name: str, node: WorkflowNode) -> list[str]:
    state = str(shown_state(node)) if node.state else node.kind
    return [part for part in (name, state, progress_text(node)) if part]
