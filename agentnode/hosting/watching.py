"""Reports what a run is waiting for, so that `Agent.run` never hangs silently."""

from __future__ import annotations

import asyncio
from collections.abc import Hashable
from contextlib import suppress
from itertools import islice
from typing import Final, Literal, NamedTuple, NoReturn

from agentnode.hosting.quiet import notify
from coord.client import Client, CoordError, FailedPreconditionError, NodeState, WorkflowState
from coord.client.transport.stand_in import stand_in
from coord.common.advice import cited, command_line

_MIN_PERIOD_S: Final = 0.5
_MAX_PERIOD_S: Final = 5.0
_MAX_EXAMINED: Final = 50
_PROGRESSING: Final = frozenset(
    {
        "RUNNING",
        "FINISHED",
        "NEXT",
        "BEHIND",
        "NO_FREE_SLOT",
        "WORKERS_AT_CAPACITY",
        "BACKOFF",
        "GIVEN_BACK",
        "CLEANUP",
        "CLEANUP_PENDING",
        "RELEASE",
        "PINNED",
    }
)


class Ref(NamedTuple):
    """A task or a workflow."""

    kind: Literal["task", "workflow"]
    id: str

    def __str__(self) -> str:
        return f"{self.kind} {self.id}"


async def report_waits(client: Client, run: Ref, *, has_id: bool) -> NoReturn:
    """Print each wait of a run and its descendants once. Raises FailedPreconditionError if one of
    them is parked, because this process cannot continue it. `has_id` says whether the caller has
    named the run."""
    before, period_s = _Survey(client), _MIN_PERIOD_S
    while True:
        await asyncio.sleep(period_s)
        period_s *= 1.1
        if stand_in() is None:  # on virtual time, a run may sleep for months
            period_s = min(period_s, _MAX_PERIOD_S)
        now = _Survey(client)
        await now.examine(run)
        if now.parked:
            raise _parked_error(run, now.parked, has_id)
        for key, text in now.waits.items():
            if key not in before.waits:
                notify(text)
        before = now


def _parked_error(run: Ref, parked: dict[str, str], has_id: bool) -> FailedPreconditionError:
    (task_id, summary), *others = parked.items()
    lines = [summary]
    if others:
        lines.append(f"Pass all parked tasks of the run to that command: {' '.join(parked)}.")
    if run.kind == "task":
        cancel = cited("coord task cancel", run.id)
    else:
        cancel = cited("coord workflow cancel", run.id)
    lines.append(
        f"Then repeat this call. To start over instead, run {cancel} and repeat the"
        f" call{' with a new id' * has_id}."
    )
    return FailedPreconditionError("\n".join(lines), "PARKED", {"task_id": task_id})


class _Survey:
    """The waits of a run at one moment. Similar ones share a key."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self.waits: dict[Hashable, str] = {}
        self.parked: dict[str, str] = {}  # the explanation of each task, by its ID

    async def examine(self, run: Ref) -> None:
        found = [run]
        for one in islice(found, _MAX_EXAMINED):
            with suppress(CoordError):  # the wait for the result reports an outage
                found += await (self._task(one) if one.kind == "task" else self._workflow(one))

    async def _task(self, ref: Ref) -> list[Ref]:
        why = await self._client.tasks.explain(ref.id)
        reasons = frozenset(why.reasons) - _PROGRESSING
        children = [
            Ref("workflow" if one.is_workflow else "task", one.id)
            for one in why.relatives.children
            if not one.finished and (why.state.finished or not one.cleanup)
        ]
        if (
            any(one.name in ("journal", "payload") for one in why.blocked_by)
            and "PARKED" in reasons
        ):
            self.parked[ref.id] = why.summary
        elif reasons and not why.state.finished:
            approvals = await self._client.tasks.approvals(ref.id)
            for one in approvals:
                command = command_line(
                    "coord task approve", ref.id, one.name, ("--request", one.request_id)
                )
                self.waits[ref, one.request_id] = f"{ref} is waiting for approval: {command}"
            if not approvals and not (children and "WAITING" in reasons):
                self.waits.setdefault(reasons, why.summary)
        return children

    async def _workflow(self, ref: Ref) -> list[Ref]:
        found = await self._client.workflows.get(ref.id, omit_large=True)
        nodes = [one for one in (*found.nodes, *found.handlers) if one.state is NodeState.OPEN]
        parts = [Ref("workflow", one.workflow_id) for one in nodes if one.workflow_id]
        parts += [Ref("task", one) for node in nodes for one in reversed(node.task_ids)]
        for one in nodes:
            if one.kind == "approve":
                options = ("--request", one.request_id or None), ("--approve", True)
                command = command_line("coord workflow decide", ref.id, one.name, *options)
                self.waits[ref, command] = f"{ref} is waiting for approval: {command}"
        waiting = tuple(one.name for one in nodes if one.kind == "wait" or one.asks)
        if waiting or found.queued or found.state is WorkflowState.PAUSED:
            why = await self._client.workflows.explain(ref.id)
            self.waits[found.state, waiting] = why.summary
        return parts
