"""Reads a run with its descendants. The work is bounded however wide or deep the tree is."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from coord.client import NotFoundError, RunPage, Workflow, WorkflowEvent
from coord.client.history.costs import ModelCall
from coord.client.runs.entries import note_of
from coord.web.dashboard import timeline
from coord.web.dashboard.reading import optional
from coord.web.dashboard.recorded import BRIEFLY_MS, if_available
from coord.web.dashboard.story.commands import add_command_lines
from coord.web.dashboard.story.files import mark_steps
from coord.web.dashboard.story.records import TaskRecord, read_calls, read_entries, read_task
from coord.web.dashboard.story.steps import Step, steps_of
from coord.web.dashboard.timeline import Span
from coord.web.dashboard.visit import Visit

MAX_RUNS: Final = 30
MAX_CHILDREN: Final = 20  # of one run
MAX_DEPTH: Final = 6
STEPS_PER_PAGE: Final = 100
STEPS_PER_CHILD: Final = 12
_ENTRIES_PER_STEP: Final = 8  # read in the hope of finding one that is not internal
_MAX_EVENTS: Final = 500


class _Ref(NamedTuple):
    id: str
    is_workflow: bool


@dataclass(slots=True)
class Branch:
    """A task or a workflow in the tree. `task` is None for a workflow."""

    id: str
    name: str
    state: str
    from_ms: int
    finished_ms: int
    spans: list[Span]
    task: TaskRecord | None = None
    steps: list[Step] = field(default_factory=list)
    next_after: int = 0  # the journal continues after this entry
    restart_token: int = 0  # the lease of its last restart; only the turn after that is shown
    calls: list[ModelCall] = field(default_factory=list)
    waits: list[timeline.Row] = field(default_factory=list)  # the nodes without tasks
    refs: list[_Ref] = field(default_factory=list)
    children: list[Branch] = field(default_factory=list)
    is_cleanup: bool = False
    lacks_children: bool = False
    has_other_children: bool = False  # on its other pages

    @property
    def turn(self) -> int | None:
        return self.task.turn if self.task else None

    @property
    def is_paged(self) -> bool:
        return bool(self.steps) and (self.next_after > 0 or self.steps[0].entry.number > 1)

    def walk(self) -> list[Branch]:
        """Return this run and its descendants."""
        return [self, *(one for child in self.children for one in child.walk())]


def _is_cleanup(child: Branch, parent: Branch) -> bool:
    known = parent.task.live.relatives.children if parent.task and parent.task.live else ()
    return any(one.cleanup and one.id == child.id for one in known)


def _belongs_elsewhere(child: Branch, parent: Branch) -> bool:
    """Return whether a finished child is part of another turn, or of another page of steps."""
    steps = parent.steps
    if not child.finished_ms or not steps or any(one.child_id == child.id for one in steps):
        return False
    if parent.turn and child.from_ms >= parent.finished_ms:
        return True
    if parent.next_after and child.from_ms >= steps[-1].entry.written_unix_ms:
        return True
    if steps[0].entry.number > 1:
        return child.from_ms < steps[0].span.from_ms
    return bool(parent.restart_token) and child.from_ms <= parent.from_ms


class TreeReader:
    """The reads for one page."""

    def __init__(self, visit: Visit, *, unfolded: bool) -> None:
        self._client, self._now_ms, self._unfolded = visit.client, visit.now_ms, unfolded

    async def of_task(self, task: TaskRecord, after: int) -> Branch:
        """Return the tree of a task, with a page of its steps."""
        return await self._grown(await self._task(task, after, STEPS_PER_PAGE))

    async def of_workflow(self, workflow_id: str) -> Branch:
        """Return the tree of a workflow."""
        return await self._grown(await self._workflow(workflow_id))

    async def _grown(self, root: Branch) -> Branch:
        """Add descendants level by level, so that the nearest ones are never left out."""
        level, left = [root], MAX_RUNS
        for _ in range(MAX_DEPTH):
            wanted = [(one, ref) for one in level for ref in one.refs[:MAX_CHILDREN]][:left]
            found = await asyncio.gather(*(if_available(self._child(ref)) for _, ref in wanted))
            level, left = [], left - len(wanted)
            for (parent, ref), child in zip(wanted, found, strict=True):
                if child and _belongs_elsewhere(child, parent):
                    parent.refs.remove(ref)
                    parent.has_other_children |= parent.is_paged
                elif child:
                    child.is_cleanup = _is_cleanup(child, parent)
                    parent.children.append(child)
                    level.append(child)
        for one in root.walk():
            one.lacks_children |= len(one.children) < len(one.refs)
        return root

    async def _child(self, ref: _Ref) -> Branch:
        if ref.is_workflow:
            return await self._workflow(ref.id)
        task = await read_task(self._client, ref.id, values=False, inputs=True)
        return await self._task(task, 0, STEPS_PER_CHILD)

    async def _task(self, task: TaskRecord, after: int, most: int) -> Branch:
        limit = most * _ENTRIES_PER_STEP
        # The entry before the page marks the start of the first bar.
        entries = await read_calls(self._client, task, max(0, after - 1), limit)
        first = await read_entries(self._client, task, 0, 1) if after else entries
        has_restarted = bool(first) and note_of(first[0]) == "restart"
        from_ms = first[0].written_unix_ms if has_restarted else task.submitted_ms
        to_ms = task.finished_ms or max(self._now_ms, task.live.since_unix_ms if task.live else 0)
        token = first[0].fencing_token if has_restarted else 0
        leases = [one for one in task.attempts if one.fencing_token > token]
        spans = [Span(from_ms, to_ms, "idle")]
        if task.has_all_attempts or (has_restarted and leases):
            spans = timeline.attempt_spans(from_ms, to_ms, leases)
        state = "parked" if task.live and task.live.parked else task.state
        name = task.node or task.type or "task"
        branch = Branch(task.id, name, state, from_ms, task.finished_ms, spans, task)
        steps = [one for one in steps_of(from_ms, entries, leases) if one.entry.number > after]
        rows = [one for one in steps if self._unfolded or one.child_id or not one.is_internal]
        if len(rows) > most:
            branch.next_after = rows[most - 1].entry.number
        elif len(entries) == limit:
            branch.next_after = entries[-1].number
        branch.steps = steps[: branch.next_after - after] if branch.next_after else steps
        branch.restart_token = token
        await add_command_lines(branch.steps, entries)
        await mark_steps(self._client, task, steps)
        await self._mark_pending(branch, to_ms)
        await self._find_children(branch, task)
        return branch

    async def _mark_pending(self, branch: Branch, now_ms: int) -> None:
        undecided = [one for one in branch.steps if one.kind == "approval" and not one.note]
        if undecided and not branch.finished_ms:
            pending = {
                a.entry for a in await optional(self._client.tasks.approvals(branch.id)) or ()
            }
            for step in undecided:
                if step.entry.number in pending:
                    step.note, step.span = "needs approval", step.span._replace(to_ms=now_ms)
                    step.needs_approval = True

    async def _find_children(self, branch: Branch, task: TaskRecord) -> None:
        """Prefer unfinished children, and then those that the shown steps have waited for."""
        live = task.live.relatives.children if task.live else ()
        refs = [_Ref(one.id, one.is_workflow) for one in live if not one.finished]
        refs += [_Ref(one.child_id, "-" in one.child_id) for one in branch.steps if one.child_id]
        refs += [_Ref(one.id, one.is_workflow) for one in live]
        if task.live and not task.live.finished:  # it keeps its children from being purged
            count = task.live.relatives.child_count
            branch.lacks_children = not branch.restart_token and count > len({*refs})
        elif page := await self._finished(branch, parent_task_id=task.id):
            refs += [_Ref(one.id, one.kind == "workflow") for one in page.runs]
        branch.refs = [*dict.fromkeys(refs)]

    async def _finished(
        self, parent: Branch, *, parent_task_id: str = "", workflow_id: str = ""
    ) -> RunPage | None:
        listing = self._client.history.list(
            parent_task_id=parent_task_id,
            workflow_id=workflow_id,
            since_unix_ms=parent.from_ms,  # an earlier workflow may have had the same ID
            until_unix_ms=parent.finished_ms + 1 if parent.turn else 0,
            limit=MAX_RUNS + 1,
            timeout_ms=BRIEFLY_MS,
        )
        page = await if_available(listing)
        parent.lacks_children |= bool(page and page.next_before)
        return page

    async def _workflow(self, run_id: str) -> Branch:
        flow, events = await self._read_workflow(run_id)
        from_ms, finished_ms = flow.started_unix_ms, flow.ended_unix_ms if flow.finished else 0
        to_ms = finished_ms or self._now_ms
        spans = [Span(from_ms, to_ms, "idle")]
        branch = Branch(run_id, flow.name, str(flow.state), from_ms, finished_ms, spans)
        nodes = sorted((*flow.nodes, *flow.handlers), key=lambda node: node.total)  # maps last
        waits = {node.name: node for node in nodes if node.kind in ("approve", "wait")}
        branch.waits = timeline.node_rows(to_ms, waits, events)[:MAX_CHILDREN]
        refs = [_Ref(node.workflow_id, is_workflow=True) for node in nodes if node.workflow_id]
        refs += [_Ref(one, is_workflow=False) for node in nodes for one in node.task_ids]
        if page := await self._finished(branch, workflow_id=run_id):
            refs += [_Ref(r.id, r.kind == "workflow") for r in page.runs if r.workflow_id == run_id]
        branch.refs = [*dict.fromkeys(refs)]
        return branch

    async def _read_workflow(self, run_id: str) -> tuple[Workflow, list[WorkflowEvent]]:
        workflows = self._client.workflows
        try:
            flow = await workflows.get(run_id, omit_large=True)
            return flow, await workflows.history(run_id, limit=_MAX_EVENTS)
        except NotFoundError:
            found = await self._client.history.get(run_id, kind="workflow", omit_values=True)
            if found.workflow is None:
                raise
            return found.workflow, [*found.events]
