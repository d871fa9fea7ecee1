"""Explain chains: what a run waits for, what that waits for, and so on down to the root cause.

The cluster explains one task or workflow at a time. This module follows its answers from one to the
next, and attaches to each link the actions that would unblock it."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from coord.client import (
    Blocker,
    LimitInfo,
    LimitKey,
    LockHolder,
    NodeReason,
    NodeState,
    NotFoundError,
    PermissionDeniedError,
    Task,
    TaskExplanation,
    TaskState,
    WaitLink,
    Workflow,
    WorkflowExplanation,
    WorkflowNode,
    WorkflowState,
)
from coord.client.diagnosis.failures import Failure, diagnose_failure
from coord.client.diagnosis.releases import with_libraries
from coord.client.diagnosis.retries import find_retries, summary_with
from coord.client.diagnosis.runs import AnyRun, id_of, kind_of
from coord.client.diagnosis.stalls import with_stall
from coord.client.diagnosis.waits import find_held_descendant
from coord.client.tasks.parked import is_resolvable
from coord.common.advice import command_line
from coord.common.causes import NO_LEAD, Lead
from coord.web.dashboard import formats, subjects
from coord.web.dashboard.failures import failure_links, run_link
from coord.web.dashboard.links import Input, Link, Remedy, redrive_remedy, sentence
from coord.web.dashboard.visit import Visit

MAX_RUNS: Final = 8
"""The most tasks and workflows that one chain looks up."""

_MAX_BRANCHES: Final = 3
_MAX_UPSTREAM: Final = 4
_RESUMABLE: Final = (WorkflowState.FAILED, WorkflowState.TIMED_OUT)
_STARTED: Final = (NodeState.OPEN, NodeState.COMPENSATING)
_OF_LIMITS: Final = {"limit": "slots", "budget": "budget", "rate": "rate"}


async def task_chain(visit: Visit, task: Task, failure: Failure | None = None) -> list[Link]:
    """Return why a task is not making progress. Pass its `failure` if you have it."""
    walk = _Walk(visit, failure)
    return await walk.with_held_descendant(task, await walk.task(task))


async def workflow_chain(
    visit: Visit, workflow: Workflow, node: str = "", why: WorkflowExplanation | None = None
) -> list[Link]:
    """Return what a workflow, or one of its nodes, waits for. Pass `why` if you have it."""
    walk = _Walk(visit)
    links = await walk.workflow(workflow, node, why)
    return links if node else await walk.with_held_descendant(workflow, links)


async def queue_chain(visit: Visit, queue: str) -> list[Link]:
    """Return why the oldest ready task of a queue waits, or nothing if no task is ready."""
    ready = await visit.client.tasks.list(
        queue, [TaskState.READY], 1, omit_payload=True, omit_large=True
    )
    return await task_chain(visit, ready[0]) if ready else []


async def blocker_links(visit: Visit, queue: str, blockers: Sequence[Blocker]) -> list[Link]:
    """Return the links for blockers that the cluster reported for a queue."""
    return await _Walk(visit).blockers(queue, blockers)


async def holder_chains(visit: Visit, task_ids: Sequence[str]) -> list[Link]:
    """Return what the runs that hold a lock are doing, or waiting for."""
    walk = _Walk(visit)
    return [link for one in task_ids for link in await walk.task(one)]


def release_remedy(kind: str, name: str, holder: LockHolder | WaitLink) -> Remedy:
    """Return the button that takes a grant away from its holder."""
    warning = "The holder may still be working"
    if holder.task_id and not (isinstance(holder, LockHolder) and holder.stopping):
        warning = f"Task {holder.task_id} is parked if another holder takes the lock first"
    fields = {"kind": kind, "name": name, "token": holder.fencing_token}
    return Remedy(
        "Release", "lock/release", fields, confirm=f"{warning}. Release its grant anyway?"
    )


def signal_remedy(kind: str, run_id: str, name: str = "", **wait: str) -> Remedy:
    """Return the button that sends a signal to a "task" or "workflow". With the fields that
    identify a `wait`, it answers only that one."""
    inputs = (
        Input("name", "Signal", name, required=True),
        Input("value", "Value", type="textarea", hint="JSON. Leave it empty to send null."),
    )
    action = f"{kind}/{'answer' if wait else 'signal'}"
    return Remedy("Send signal", action, {"id": run_id, **wait}, inputs)


def _joined(link: Link, causes: Sequence[Link]) -> list[Link]:
    return [link, *causes] if causes else [replace(link, root=True)]


class _Walk:
    def __init__(self, visit: Visit, failure: Failure | None = None) -> None:
        self._visit = visit
        self._failure = failure
        self._client = visit.client
        self._url = visit.url
        self._path: list[str] = []
        self._seen: set[tuple[str, str]] = set()

    async def task(self, task: Task | str) -> list[Link]:
        task_id = task if isinstance(task, str) else task.task_id
        return await self._once("task", task_id, partial(self._task, task))

    async def workflow(
        self, workflow: Workflow | str, node: str = "", why: WorkflowExplanation | None = None
    ) -> list[Link]:
        workflow_id = workflow if isinstance(workflow, str) else workflow.workflow_id
        return await self._once(
            "workflow", workflow_id, partial(self._workflow, workflow, node, why)
        )

    async def with_held_descendant(self, run: AnyRun, links: list[Link]) -> list[Link]:
        """Add the descendant that holds up a run, if the chain has followed other branches."""
        held = None if run.finished else await find_held_descendant(self._client, run)
        if held is None or ("task", id_of(held.path[-1])) in self._seen:
            return links
        waiting = [run_link(self._visit, one, "It is waiting.", "wait") for one in held.path[1:-1]]
        cause = await _Walk(self._visit).task(id_of(held.path[-1]))
        return [replace(links[0], root=False), *waiting, *cause, *links[1:]]

    async def _diagnose(self, run: AnyRun) -> Failure:
        if self._failure is None or self._failure.path[0] is not run:
            self._failure = await diagnose_failure(self._client, run)
        return self._failure

    async def _once(
        self, kind: str, run_id: str, explain: Callable[[], Awaitable[list[Link]]]
    ) -> list[Link]:
        """Explain a run, unless the chain has it already or is too long."""
        subject = f"{kind.capitalize()} {run_id}"
        link = Link(subject, "", self._url(kind, id=run_id), root=True)
        if subject in self._path:
            text, link = "It appears above: these wait for each other.", replace(link, tone="bad")
        elif (kind, run_id) in self._seen:
            text = "It is explained above."
        elif len(self._seen) >= MAX_RUNS:
            text, link = "Open it to follow the chain further.", replace(link, tone="idle")
        else:
            self._seen.add((kind, run_id))
            self._path.append(subject)
            try:
                return await explain()
            except (NotFoundError, PermissionDeniedError) as error:
                text, link = sentence(str(error)), replace(link, tone="idle")
            finally:
                self._path.pop()
        return [replace(link, text=text)]

    # ---- tasks

    async def _task(self, task: Task | str) -> list[Link]:
        if isinstance(task, str):
            task = await self._client.tasks.get(task, omit_payload=True, omit_large=True)
        why = await self._client.tasks.explain(task.task_id)
        why = await with_stall(self._client, task.task_id, why)
        why = await with_libraries(self._client, task.task_id, why)
        retries = await find_retries(self._client, task.task_id, why)
        texts = [summary_with(why, retries), *[one.summary for one in retries]]
        link = Link(
            f"Task {task.task_id}" + (f" · {task.type}" if task.type else ""),
            " ".join(sentence(one.removeprefix(f"Task {task.task_id}: ")) for one in texts),
            self._url("task", id=task.task_id),
            self._task_remedies(task, why),
            tone=formats.tone(why.state),
        )
        if why.state is TaskState.DEAD and task.state is TaskState.DEAD:
            return failure_links(self._visit, await self._diagnose(task), link)
        return _joined(link, await self._causes(task, why))

    def _task_remedies(self, task: Task, why: TaskExplanation) -> list[Remedy]:
        own = {"id": task.task_id}
        if is_resolvable(task):
            return [Remedy("Resolve…", href=self._url("resolve", id=task.task_id))]
        if why.state is TaskState.SUSPENDED:
            names = [name for name in task.waits_for if not name.startswith("$")]
            seen = subjects.task(task).seen
            signals = [signal_remedy("task", task.task_id, names[0], seen=seen)] if names else []
            return [*self._reviews(task), *signals]
        if why.state is TaskState.DEAD and "BLOCKS_KEY" in why.reasons:
            question = "The task is given up, and the next task with its key starts."
            return [Remedy("Cancel task", "task/cancel", own, confirm=question)]
        return []

    def _reviews(self, task: Task) -> list[Remedy]:
        asked = [re.fullmatch(r"\$approval:(\d+):(.+)", name) for name in task.waits_for]
        page = partial(self._url, "review", task=task.task_id)
        found = [Remedy(f"Review {one[2]}", href=page(request=one[1])) for one in asked if one]
        return found[:_MAX_BRANCHES]

    async def _causes(self, task: Task, why: TaskExplanation) -> list[Link]:
        if "CLUSTER_ON_HOLD" in why.reasons:
            return [_on_hold()]
        if "CLEANUP_FAILED" in why.reasons:
            return await self.task(why.relatives.children[0].id)  # dead cleanups are listed first
        if "ORPHANED" in why.reasons:
            return await self.task(task.paused_by) if task.paused_by else []
        if task.paused_by:
            resume = Remedy("Resume task", "task/resume", {"id": task.paused_by})
            href = self._url("task", id=task.paused_by)
            return [Link(f"Task {task.paused_by}", "It is paused.", href, [resume], root=True)]
        if "WORKFLOW_PAUSED" in why.reasons:
            return await self._paused_workflow(task.workflow_id)
        if why.state is TaskState.SUSPENDED:
            found = await self._children(task.waits_for) + await self._locks(why.blocked_by)
            agents = [one.name for one in why.blocked_by if one.kind == "agent"][:_MAX_BRANCHES]
            return found + [link for one in agents for link in await self.task(one)]
        if "CHILD_BLOCKED" in why.reasons:
            return await self.task(why.lead.task_id) if why.lead.task_id else []
        if task.parked and [one.name for one in why.blocked_by] == ["journal"]:
            return []  # the task itself is the root cause
        if why.blocked_by:
            return await self.blockers(task.queue, why.blocked_by, task, why)
        if "QUEUE_PAUSED" in why.reasons:
            return [self._paused_queue(task.queue)]
        return [self._more_workers(task.queue)] if "NO_WORKERS" in why.reasons else []

    async def _children(self, signals: Sequence[str]) -> list[Link]:
        found = []
        for signal in signals[:_MAX_BRANCHES]:
            kind, _, child = signal.partition(":")
            if kind in {"$task", "$workflow"}:
                found += await (self.task(child) if kind == "$task" else self.workflow(child))
        return found

    async def _locks(self, blockers: Sequence[Blocker]) -> list[Link]:
        found: list[Link] = []
        names = dict.fromkeys(one.name for one in blockers if one.kind == "lock")
        for name in [*names][:_MAX_BRANCHES]:
            link = Link(f"Lock {name}", "You may not read it.", self._url("lock", name=name))
            try:
                lock = await self._client.locks.get(name)
            except PermissionDeniedError:
                found.append(replace(link, tone="idle", root=True))
                continue
            if lock is not None and lock.holders:
                first = lock.holders[0]
                who = f"task {first.task_id}" if first.task_id else first.holder or "a session"
                others = f" and {lock.holder_count - 1} more" if lock.holder_count > 1 else ""
                remedies = [release_remedy("lock", name, first)]
                link = replace(link, text=f"It is held by {who}{others}.", remedies=remedies)
                found += _joined(link, await self.task(first.task_id) if first.task_id else [])
        return found

    async def _paused_workflow(self, workflow_id: str) -> list[Link]:
        for _ in range(MAX_RUNS):
            found = await self._client.workflows.get(
                workflow_id, without_nodes=True, omit_large=True
            )
            if found.state is WorkflowState.PAUSED:
                resume = Remedy("Resume workflow", "workflow/resume", {"id": workflow_id})
                href = self._url("workflow", id=workflow_id)
                return [Link(f"Workflow {workflow_id}", "It is paused.", href, [resume], root=True)]
            if not (workflow_id := found.parent_id):
                break
        return []

    # ---- what blocks a ready task

    async def blockers(
        self,
        queue: str,
        blockers: Sequence[Blocker],
        task: Task | None = None,
        why: TaskExplanation | None = None,
    ) -> list[Link]:
        found: list[Link] = []
        distinct = {(one.kind, one.name, one.reason == "QUEUE_PAUSED"): one for one in blockers}
        for one in [*distinct.values()][:_MAX_BRANCHES]:
            if one.kind == "concurrency":
                found += await self._key(one, why)
            elif one.kind in {"placement", "order"}:
                found.append(await self._workers(queue, one))
            elif one.kind == "pause" and not one.name:
                found.append(_on_hold())
            elif one.reason == "QUEUE_PAUSED":
                found.append(self._paused_queue(queue))
            elif one.reason == "QUEUE_BEING_DELETED":
                found.append(Link(f"Queue {queue}", "It is being deleted.", tone="bad", root=True))
            else:
                found.append(await self._limit(one, task))
        return found

    def _paused_queue(self, queue: str) -> Link:
        resume = Remedy("Resume queue", "queue/resume", {"queue": queue})
        href = self._url("queue", name=queue)
        return Link(f"Queue {queue}", "It is paused.", href, [resume], root=True)

    def _more_workers(self, queue: str, text: str = "None is connected. Start one:") -> Link:
        namespace = self._visit.namespace
        variables = {"COORD_NAMESPACE": namespace} if namespace else {}
        command = command_line(
            "agentnode run", "MODULE", ("--queues", queue), environment=variables
        )
        return Link(f"Workers for {queue}", text, self._url("workers"), command=command, root=True)

    async def _workers(self, queue: str, blocker: Blocker) -> Link:
        when = blocker.unblocks_when
        if blocker.reason == "NO_WORKERS":
            return self._more_workers(queue)
        if blocker.kind == "order":
            return self._more_workers(queue, f"It starts when {when}. More workers speed that up:")
        link = replace(self._more_workers(queue, f"It can start when {when}."), command="")
        if (blocker.reason, blocker.name) != ("PLACEMENT", queue):
            return link
        workers = [one for one in await self._client.workers.list() if queue in one.queues]
        if not all(one.draining for one in workers):
            return link
        remedies = [
            Remedy(f"Undrain {one.name}", "worker/undrain", {"session": one.session_id})
            for one in workers[:_MAX_BRANCHES]
        ]
        return replace(link, remedies=remedies)

    async def _key(self, blocker: Blocker, why: TaskExplanation | None) -> list[Link]:
        link = Link(f"Concurrency key {blocker.name}", f"It is free when {blocker.unblocks_when}.")
        return _joined(link, await self.task(why.lead.task_id) if why and why.lead.task_id else [])

    async def _limit(self, blocker: Blocker, task: Task | None) -> Link:
        name = blocker.name
        text = f"Tasks start again when {blocker.unblocks_when}."
        link = Link(f"Limit {name}", text, self._url("limit", name=name), root=True)
        try:
            limit = await self._client.limits.get(name)
        except NotFoundError, PermissionDeniedError:
            return link
        if blocker.kind == "pause":
            key = (
                task.labels.get(limit.by, "") if task and limit.by and not limit.paused_ms else None
            )
            resume = Remedy("Resume limit", "limit/resume", {"name": name, "key": key})
            return replace(link, remedies=[resume])
        part = _OF_LIMITS.get(blocker.kind, "")
        if part == "budget" and limit.by and task:
            own = await self._client.limits.get_key(name, task.labels.get(limit.by, ""))
            if own.overridden:  # raising the limit's amount would not help
                return replace(link, remedies=[_raise_key_budget(limit, own)])
        now = {
            "slots": limit.slots,
            "budget": limit.budget.amount if limit.budget else None,
            "rate": limit.rate.count if limit.rate else None,
        }.get(part)
        if now is None:
            return link
        per = (
            f" per {formats.duration(limit.rate.period_ms)}"
            if part == "rate" and limit.rate
            else ""
        )
        amount = Input(part, f"New {part}", max(1, 2 * now), "number", f"Now {now:,}{per}.", True)
        fields = {"name": name, "seen": subjects.limit_part(limit, part).seen}
        remedy = Remedy(f"Raise {part}", "limit/raise", fields, [amount])
        return replace(link, remedies=[remedy])

    # ---- workflows

    async def _workflow(
        self, workflow: Workflow | str, node: str, why: WorkflowExplanation | None
    ) -> list[Link]:
        if isinstance(workflow, str):
            workflow = await self._client.workflows.get(workflow, omit_large=True)
        run_id = workflow.workflow_id
        why = why or await self._client.workflows.explain(run_id)
        reasons = {one.node: one for one in reversed(why.nodes)}
        nodes = {one.name: one for one in (*workflow.nodes, *workflow.handlers)}
        text = why.summary.removeprefix(f"Workflow {run_id!r} ")
        link = Link(
            f"Workflow {run_id}",
            f"It {text}",
            self._url("workflow", id=run_id),
            tone=formats.tone(why.state),
        )
        if why.state is WorkflowState.PAUSED:
            resume = Remedy("Resume workflow", "workflow/resume", {"id": run_id})
            return [replace(link, remedies=[resume], root=True)]
        if workflow.queued:
            holder = why.lead.workflow_id
            return _joined(
                replace(link, tone="wait"), await self.workflow(holder) if holder else []
            )
        if why.state in _RESUMABLE:
            if resumable := why.lead.remedy == "REDRIVE":
                text = text.rpartition(" Resume it with")[0]
                link = replace(link, text=f"It {text}", remedies=[redrive_remedy(workflow)])
            failed = [one for one in workflow.nodes if one.state is NodeState.FAILED]
            links = [self._failed(workflow, one, resumable) for one in failed[:_MAX_BRANCHES]]
            return _joined(link, await self._with_failure(workflow, links))
        if node:
            return await self._upstream(workflow, nodes, reasons, why.node_leads, node)
        started = [one for one in nodes.values() if one.state in _STARTED]
        started.sort(key=lambda one: one.name not in reasons)  # those that wait come first
        causes: list[Link] = []
        for one in started[:_MAX_BRANCHES]:
            causes += await self._node(workflow, one, reasons.get(one.name), why.node_leads)
        if any(one.asks for one in started):
            causes = await self._with_failure(workflow, causes)
        return _joined(link, causes)

    async def _with_failure(self, workflow: Workflow, links: list[Link]) -> list[Link]:
        """Continue the link of a failed node, if its error began in a step or a descendant."""
        failure = await self._diagnose(workflow)
        if len(failure.path) < 2 or (
            len(failure.path) == 2 and not (failure.place or failure.reruns)
        ):
            return links
        child, below = failure.path[1], failure._replace(path=failure.path[1:])
        named = f"{kind_of(child)} {id_of(child)} ".lower()
        cause = failure_links(self._visit, below)
        for at, link in enumerate(links):
            if named in link.text.lower():
                return [*links[:at], replace(link, root=False), *cause, *links[at + 1 :]]
        return [*cause, *links]

    async def _upstream(
        self,
        workflow: Workflow,
        nodes: Mapping[str, WorkflowNode],
        reasons: dict[str, NodeReason],
        leads: Mapping[str, Lead],
        name: str,
    ) -> list[Link]:
        """Follow the dependencies of a node to one that has started."""
        links: list[Link] = []
        while (why := reasons.pop(name, None)) and why.waits_for:
            text = sentence(f"{why.reason}: {formats.gist(', '.join(why.waits_for))}")
            links.append(self._node_link(workflow.workflow_id, name, text))
            name = next((one for one in why.waits_for if one in reasons), why.waits_for[0])
        cause = await self._node(workflow, nodes[name], why, leads) if name in nodes else []
        return [*links[:_MAX_UPSTREAM], *cause]

    def _node_link(self, run_id: str, name: str, text: str, tone: str = "wait") -> Link:
        return Link(f"Node {name}", text, self._url("workflow", id=run_id, node=name), tone=tone)

    def _failed(self, workflow: Workflow, node: WorkflowNode, resumable: bool) -> Link:
        text = sentence(formats.gist(node.error or "it has failed", 400))
        retry = Remedy("Retry node", "workflow/retry", _node_fields(workflow, node))
        link = self._node_link(workflow.workflow_id, node.name, text, "bad")
        return replace(link, remedies=[retry] if resumable else [], root=True)

    async def _node(
        self,
        workflow: Workflow,
        node: WorkflowNode,
        why: NodeReason | None,
        leads: Mapping[str, Lead],
    ) -> list[Link]:
        run_id = workflow.workflow_id
        reason, lead = (why.reason, leads.get(node.name, NO_LEAD)) if why else ("", NO_LEAD)
        link = self._node_link(run_id, node.name, sentence(reason or "it has not started"))
        if node.asks:
            own = _node_fields(workflow, node)
            question = "Nodes that need its success are skipped too."
            remedies = [
                Remedy("Retry node", "workflow/retry", own),
                Remedy("Skip node", "workflow/skip", own, confirm=question),
            ]
            text = sentence(reason.rpartition("; run ")[0] or "its task is dead")
            return [replace(link, text=text, remedies=remedies, tone="bad", root=True)]
        if node.kind == "approve" and node.state is NodeState.OPEN:
            decide = Remedy("Review", href=self._url("approval", workflow=run_id, node=node.name))
            text = sentence(reason.rpartition("; decide with ")[0] or "it needs an approval")
            return [replace(link, text=text, remedies=[decide], root=True)]
        if lead.signal:
            seen = subjects.wait(workflow, node).seen
            send = signal_remedy("workflow", run_id, lead.signal, node=node.name, seen=seen)
            return [replace(link, remedies=[send], root=True)]
        if lead.task_id:
            text = f"{_progress(node)}It is waiting for task {lead.task_id}."
            return [replace(link, text=text), *await self.task(lead.task_id)]
        if lead.workflow_id:
            return _joined(link, await self.workflow(lead.workflow_id))
        if not reason and node.state in _STARTED:
            link = replace(link, text=f"{_progress(node)}It is running.", tone="run")
        return [replace(link, root=True)]


def _node_fields(workflow: Workflow, node: WorkflowNode) -> dict[str, str]:
    seen = subjects.node(workflow, node).seen
    return {"id": workflow.workflow_id, "node": node.name, "seen": seen}


def _progress(node: WorkflowNode) -> str:
    return (
        f"{node.done + node.failed:,} of {node.total:,} items have finished. " if node.total else ""
    )


def _on_hold() -> Link:
    question = "Make sure that the original cluster has stopped. Tasks then start again."
    resume = Remedy("Resume cluster", "cluster/resume", confirm=question)
    return Link("Cluster", "It is on hold after a restore.", remedies=[resume], root=True)


def _raise_key_budget(limit: LimitInfo, key: LimitKey) -> Remedy:
    now = key.budget or 0
    hint = f"Now {now:,} for this key."
    amount = Input("budget", "New budget", max(1, 2 * now), "number", hint, True)
    fields = {"name": limit.name, "key": key.key, "seen": subjects.key_budget(limit, key).seen}
    return Remedy("Raise budget", "limit/key-budget", fields, [amount])
