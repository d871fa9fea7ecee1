"""The page of a workflow, which the cluster still has or only the history remembers."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from typing import Final, NamedTuple

from starlette.responses import Response

from coord.client import NodeState, NotFoundError, Workflow, WorkflowEvent, WorkflowNode
from coord.client.diagnosis.releases import workflow_retry_notice
from coord.client.workflows.shown import items_text, shown_state
from coord.web.dashboard import explain, formats, graph, subjects, timeline
from coord.web.dashboard.guard import unchanged
from coord.web.dashboard.links import Link
from coord.web.dashboard.pages.boards import entries as board_entries
from coord.web.dashboard.reading import optional
from coord.web.dashboard.recorded import if_recorded
from coord.web.dashboard.rendering import download
from coord.web.dashboard.section import Section
from coord.web.dashboard.story.view import workflow_story
from coord.web.dashboard.visit import BadInput, Done, Visit

section = Section()

ROWS_PER_PAGE: Final = 100
MAX_BOXES: Final = 200
_UNFOLDED_NODES: Final = 60  # in a larger workflow, the nodes that a task added are collapsed
_TIMELINE_EVENTS: Final = 1_000
_TABS: Final = ("timeline", "steps", "nodes", "history", "board", "data")
_FINISHED_REFRESH_MS: Final = 10_000
_MAX_FORK_ID_BYTES: Final = 128  # leaves space for the IDs of child workflows


class _Box(NamedTuple):
    """A node as the graph and the table show it. `collapsed` counts its hidden added nodes."""

    node: WorkflowNode
    state: str
    detail: str
    collapsed: int


@section.page("workflow", title="Workflow", nav="runs", refresh_ms=2_000)
async def workflow_page(visit: Visit) -> dict[str, object]:
    workflow, recorded = await _load(visit)
    nodes = {node.name: node for node in (*workflow.nodes, *workflow.handlers)}
    tab, after = visit.text("tab", _TABS[0]), visit.number("after", 0, high=2**31) or 0
    if tab not in _TABS:
        raise BadInput(f"There is no such tab. Use one of {', '.join(_TABS)}.")
    selected = nodes.get(visit.text("node"))
    drawn = _unfolded(workflow.nodes, selected)
    hidden = Counter(node.added_by for node in workflow.nodes)
    hidden.subtract(node.added_by for node in drawn)
    end_ms = workflow.ended_unix_ms if workflow.finished else visit.now_ms
    is_live = recorded is None
    chain, idle = await _explained(visit, workflow, selected) if is_live else ([], set())
    page: dict[str, object] = {}
    if is_live and workflow.finished and not chain:  # it may have left signals unread
        why = await optional(visit.client.workflows.explain(workflow.workflow_id))
        page["summary"] = why and why.summary
    if tab == "timeline":
        events = await _events(visit, workflow, recorded, 0, _TIMELINE_EVENTS)
        end_ms = max(end_ms, events[-1].unix_ms if events and not workflow.finished else 0)
        rows = timeline.node_rows(end_ms, nodes, events)
        page["timeline"] = timeline.Timeline(workflow.started_unix_ms, end_ms, rows[:ROWS_PER_PAGE])
        page["is_cut"] = len(rows) > ROWS_PER_PAGE or len(events) == _TIMELINE_EVENTS
    elif tab == "steps":
        page["story"] = await workflow_story(visit, workflow.workflow_id)
    elif tab == "history":
        events = await _events(visit, workflow, recorded, after, ROWS_PER_PAGE + 1)
        page["events"] = events[:ROWS_PER_PAGE]
        page["next_after"] = events[-2].number if len(events) > ROWS_PER_PAGE else 0
    elif tab == "nodes":
        page["rows"] = [
            _box(node, idle) for node in [*nodes.values()][after : after + ROWS_PER_PAGE]
        ]
        page["next_after"] = after + ROWS_PER_PAGE if len(nodes) > after + ROWS_PER_PAGE else 0
    elif tab == "board" and is_live:
        run_id = workflow.workflow_id
        page = await board_entries(
            visit, {"workflow": run_id}, "workflow", {"id": run_id, "tab": tab}
        )
    refresh_ms = _FINISHED_REFRESH_MS if workflow.cleaned_up else 2_000
    return page | {
        "title": workflow.name,
        "workflow": workflow,
        "is_live": is_live,
        # IDs can be reused, so a link from the history says when its own run ended.
        "is_later": 0 < (visit.number("ended") or 0) < workflow.started_unix_ms,
        "end_ms": end_ms,
        "tab": tab,
        "tabs": _TABS,
        "after": after,
        "boxes": {node.name: _box(node, idle, hidden[node.name]) for node in drawn},
        "node_options": [(node.name, node.name) for node in drawn],
        "layout": graph.layout_of(drawn),
        "box_size": (graph.BOX_WIDTH, graph.BOX_HEIGHT),
        "items_text": items_text,
        "selected": selected and _box(selected, idle),
        "chain": chain,
        "signal": explain.signal_remedy("workflow", workflow.workflow_id),
        "refresh_ms": refresh_ms if is_live else 0,
    }


async def _load(
    visit: Visit, *, omit_large: bool = True
) -> tuple[Workflow, Sequence[WorkflowEvent] | None]:
    """Return the workflow, and its events if it comes from the history."""
    client, run_id = visit.client, visit.required("id")
    try:
        return await client.workflows.get(run_id, omit_large=omit_large), None
    except NotFoundError:
        found = await if_recorded(client.history.get(run_id, kind="workflow", omit_large=True))
        if found is None or found.workflow is None:
            raise
        return replace(found.workflow, input=found.input, result=found.result), found.events


async def _events(
    visit: Visit,
    workflow: Workflow,
    recorded: Sequence[WorkflowEvent] | None,
    after: int,
    limit: int,
) -> Sequence[WorkflowEvent]:
    if recorded is not None:
        return [event for event in recorded if event.number > after][:limit]
    return await visit.client.workflows.history(workflow.workflow_id, after=after, limit=limit)


async def _explained(
    visit: Visit, workflow: Workflow, node: WorkflowNode | None
) -> tuple[list[Link], set[str]]:
    """Return the explain chain, and the open nodes of which no task is on a worker."""
    if workflow.cleaned_up and formats.tone(workflow.state) != "bad":
        return [], set()
    why = await visit.client.workflows.explain(workflow.workflow_id)
    name = node.name if node and node.state.may_run else ""
    idle = {node for node, lead in why.node_leads.items() if lead.task_id}
    return await explain.workflow_chain(visit, workflow, name, why), idle


def _unfolded(nodes: Sequence[WorkflowNode], selected: WorkflowNode | None) -> list[WorkflowNode]:
    """Return the nodes to draw. In a large workflow, those are the definition's nodes, and what the
    selected node and its ancestors have added. If they are still too many, a window is drawn
    around the selected node, or else around the first one that is open or has failed."""
    if len(nodes) <= _UNFOLDED_NODES:
        return [*nodes]
    added_by = {node.name: node.added_by for node in nodes}
    unfolded, name = {""}, selected.name if selected else ""
    while name not in unfolded:
        unfolded.add(name)
        name = added_by.get(name, "")
    found = [node for node in nodes if node.added_by in unfolded]
    active = (n for n in found if n.state in {NodeState.OPEN, NodeState.FAILED})
    focus = selected if selected in found else next(active, found[0])
    first = max(0, min(found.index(focus) - MAX_BOXES // 2, len(found) - MAX_BOXES))
    return found[first : first + MAX_BOXES]


def _box(node: WorkflowNode, idle: set[str], collapsed: int = 0) -> _Box:
    state = {NodeState.OPEN: "running", NodeState.BLOCKED: "pending"}.get(
        node.state, f"{shown_state(node)}"
    )
    if state == "running" and (node.asks or node.name in idle or node.kind in {"approve", "wait"}):
        state = "dead" if node.asks else "waiting"
    detail = formats.state_name(state)
    if node.total:
        detail = f"{node.done + node.failed:,} of {node.total:,}"
    elif node.kind == "approve" and state == "waiting":
        detail = "needs approval"
    elif node.kind == "loop" and node.iteration:
        detail = f"iteration {node.iteration:,}"
    elif collapsed:
        detail = f"+{formats.counted(collapsed, 'node')}"
    return _Box(node, state, detail, collapsed)


@section.page("workflow/value")
async def value(visit: Visit) -> Response:
    """Download the input or the result."""
    workflow, _ = await _load(visit, omit_large=False)
    if visit.text("part") == "input":
        return download("workflow-input", workflow.input)
    return download("workflow-result", workflow.result)


@section.action("workflow/pause")
async def pause(visit: Visit) -> str:
    await visit.client.workflows.pause(visit.required("id"))
    return "Paused the workflow. Its running tasks continue."


@section.action("workflow/resume")
async def resume(visit: Visit) -> str:
    await visit.client.workflows.resume(visit.required("id"))
    return "Resumed the workflow."


@section.action("workflow/cancel")
async def cancel(visit: Visit) -> str:
    state = await visit.client.workflows.cancel(visit.required("id"), visit.text("reason"))
    return f"The workflow is {formats.state_name(state)}."


async def _current(visit: Visit) -> Workflow:
    return await visit.client.workflows.get(visit.required("id"), omit_large=True)


async def _node_unchanged(visit: Visit) -> AbstractContextManager[None]:
    """Guard a change of a node. The page of its task has shown only that `task`."""
    workflow = await _current(visit)
    node = subjects.node(workflow, subjects.node_named(workflow, visit.required("node")))
    if not (task_id := visit.text("task")):
        return unchanged(visit, node)
    task = await visit.client.tasks.get(task_id, omit_payload=True, omit_large=True)
    return unchanged(visit, subjects.task(task), node)


@section.action("workflow/redrive")
async def redrive(visit: Visit) -> str:
    pinned = await workflow_retry_notice(visit.client, workflow_id := visit.required("id"))
    with unchanged(visit, subjects.workflow(await _current(visit))):
        await visit.client.workflows.redrive(workflow_id)
    return f"Resumed the workflow. Its failed nodes run again. {pinned}".rstrip()


@section.action("workflow/retry")
async def retry_node(visit: Visit) -> str:
    pinned = await workflow_retry_notice(visit.client, workflow_id := visit.required("id"))
    with await _node_unchanged(visit):
        await visit.client.workflows.retry(workflow_id, node := visit.required("node"))
    return f"Node {node} runs again. {pinned}".rstrip()


@section.action("workflow/skip")
async def skip_node(visit: Visit) -> str:
    with await _node_unchanged(visit):
        await visit.client.workflows.skip(visit.required("id"), node := visit.required("node"))
    return f"Skipped node {node}."


@section.action("workflow/signal")
async def signal(visit: Visit) -> str:
    name, data = visit.required("name"), visit.json("value") or b"null"
    await visit.client.workflows.signal(
        visit.required("id"), name, data, signal_id=visit.idempotency_key
    )
    return f"Sent signal {name}."


@section.action("workflow/answer")
async def answer(visit: Visit) -> str:
    """Send a signal to the wait that the page showed, and never to a later one."""
    workflow = await _current(visit)
    wait = subjects.wait(workflow, subjects.node_named(workflow, visit.required("node")))
    with unchanged(visit, wait, subjects.ended_nodes(workflow)):
        return await signal(visit)


@section.action("workflow/fork")
async def fork(visit: Visit) -> Done:
    made = await visit.client.workflows.fork(
        visit.required("id"),
        visit.required("node"),
        new_id=visit.text("new_id").strip() or _fork_id(visit),
        input=visit.json("input") or None,
    )
    goto = visit.url("workflow", id=made.workflow_id)
    return Done(f"Forked as workflow {made.workflow_id}.", goto)


def _fork_id(visit: Visit) -> str:
    """Return an ID that is the same for a repeat of this form, or "" to let the cluster choose."""
    if not (key := visit.idempotency_key):
        return ""
    named = f"{visit.required('id')}-fork-{key[:8]}"
    return named if len(named.encode()) <= _MAX_FORK_ID_BYTES else f"fork-{key}"
