"""`coord workflow watch`: a live tree on a terminal, and a line for each change elsewhere."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing

from coord.cli.output import note
from coord.cli.remote import Remote
from coord.cli.workflows.options import WorkflowId
from coord.cli.workflows.views import about, check_completed, progress_text, whole_json
from coord.common.advice import command_line, in_quotes
lazy from coord.client import NodeState, Workflow, WorkflowNode
lazy from coord.client.workflows.shown import shown_state

_TENTHS = 10


async def watch(cli: Remote, workflow_id: WorkflowId) -> None:
    """Show the progress of a workflow and its nodes until it finishes.

    If standard output is not a terminal, each change is printed as a line. With -o json, each line
    is the whole workflow. Exit with 1 if the workflow does not complete."""
    async with cli.client() as client:
        changes = client.workflows.watch(workflow_id, omit_large=not cli.out.is_json)
        try:
            workflow = await _show(cli, changes)
        except asyncio.CancelledError:
            again = in_quotes(command_line("coord workflow watch", workflow_id))
            note(f"the workflow is still running; watch it again with {again}")
            raise
    check_completed(workflow)


async def _show(cli: Remote, changes: AsyncGenerator[Workflow]) -> Workflow:
    """Show all changes, and return the workflow as it has ended."""
    async with aclosing(changes):
        if sys.stdout.isatty() and not cli.out.is_json:
            from coord.cli.workflows.screen import WorkflowScreen

            with WorkflowScreen() as screen:
                async for workflow in changes:
                    screen.show(workflow)
            return workflow
        known = _Known()
        async for workflow in changes:
            if cli.out.is_json:
                cli.out.json_line(whole_json(workflow))
            else:
                for line in known.news(workflow):
                    cli.out.line(line)
            cli.out.flush()
        return workflow


class _Known:
    """What was told already, so that each change is told once."""

    def __init__(self) -> None:
        self._told: dict[str, object] = {}

    def news(self, workflow: Workflow) -> Iterator[str]:
        """Yield a line for each node that has changed, and for the workflow."""
        for node in workflow.nodes:
            seen = _gist_of(node)
            if node.state is not NodeState.BLOCKED and self._told.get(node.name) != seen:
                self._told[node.name] = seen
                words = (node.name, str(shown_state(node)), progress_text(node), about(node))
                yield "  ".join([word for word in words if word])
        ended = f"{workflow.nodes_ended} of {workflow.node_count} nodes ended"
        if self._told.get("") != workflow.state:
            self._told[""] = workflow.state
            yield f"{workflow.workflow_id} is {workflow.state}, {ended}"


def _gist_of(node: WorkflowNode) -> object:
    """Return what has to change before a node is told of again: its state, or a tenth of its
    items."""
    tenth = (node.done + node.failed) * _TENTHS // node.total if node.total else 0
    return node.state, tenth, node.iteration, node.asks
