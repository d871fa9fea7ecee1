"""The search for stored workflow definitions that break the rule in `coord.common.gating`, or have
one of the mistakes in `coord.workflow.bypasses`. An earlier release may have stored them."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple

from coord.client.transport.errors import NotFoundError
from coord.client.workflow_types import WorkflowState
from coord.common.advice import cited
from coord.pb import workflow_pb2 as pb
from coord.workflow.bypasses import ends_with_decision, unguarded_timeouts, unseen_rejections
from coord.workflow.decisions import ignoring_nodes

if TYPE_CHECKING:
    from coord.client.client import Client

_MAX_LISTED: Final = 1_000  # names, and workflows in each unfinished state
_FILE: Final = "FILE is a YAML file or FILE.py:FUNCTION."


class Ungated(NamedTuple):
    """A definition in which `node` also runs after `approval` is rejected, or with a `bypass`."""

    name: str
    node: str = ""
    approval: str = ""
    bypass: str = ""  # its description and remedy
    child: str = ""  # the child workflow that has the node, if the definition itself does not
    workflow_id: str = ""  # an unfinished workflow that uses the definition
    schedule: str = ""  # a schedule that starts it by its digest

    @property
    def message(self) -> str:
        subject = f"the stored workflow {self.name!r}"
        if self.workflow_id:
            subject = f"unfinished workflows {self.name!r}, such as {self.workflow_id}"
        elif self.schedule:
            subject = f"the workflow {self.name!r} of schedule {self.schedule!r}"
        if self.bypass:
            inside = f"the child workflow {self.child!r} of " if self.child else ""
            return f"in {inside}{subject}, {self.bypass}"
        where = f" of the child workflow {self.child!r}" if self.child else ""
        return (
            f"in {subject}, node {self.node!r}{where} also runs if the approval"
            f" {self.approval!r} is rejected"
        )

    @property
    def advice(self) -> str:
        action = f"run `coord workflow definition put FILE`. {_FILE}"
        if self.workflow_id:
            action = (
                f"run `coord workflow upgrade --all FILE`. {_FILE} Until then, cancel such a"
                " workflow instead of rejecting its approval."
            )
        elif self.schedule:
            put = cited("coord schedule put", self.schedule)
            action = f"store the schedule again: restart a worker that declares it, or use {put}."
        if self.bypass:
            return f"Correct the definition. Then {action}"
        return (
            "Give the node a condition on the decision, such as `.when(approval.approved)` in"
            f" Python. Then {action}"
        )


async def ungated_definitions(
    client: Client, scheduled: Iterable[tuple[str, str]]
) -> list[Ungated]:
    """Return such definitions among those that start by name, that unfinished workflows use, or
    that are `scheduled`: pairs of a schedule's name and its definition's name or digest."""
    search = _Search(client)
    latest = await client.workflows.list_definitions(limit=_MAX_LISTED)
    found = [one for info in latest if (one := await search.first_in(info.digest))]
    names = {info.name for info in latest}
    for schedule, definition in scheduled:
        if definition not in names and (one := await search.first_in(definition)):
            found.append(one._replace(schedule=schedule))
    in_use: dict[str, Ungated] = {}
    for state in WorkflowState.RUNNING, WorkflowState.PAUSED:
        for workflow in await client.workflows.list(state=state, limit=_MAX_LISTED):
            if one := await search.first_in(workflow.digest):
                in_use.setdefault(one.name, one._replace(workflow_id=workflow.workflow_id))
    return [*found, *in_use.values()]


class _Search:
    """Reads each definition once."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._found: dict[str, Ungated | None] = {}
        self._definitions: dict[str, pb.WorkflowDefinition] = {}

    async def first_in(self, digest: str) -> Ungated | None:
        """Return the first mistake in a definition or its child workflows."""
        if digest not in self._found:
            self._found[digest] = None
            with suppress(NotFoundError):  # it has been deleted
                if definition := (await self._client.workflows.get_definition(digest)).definition:
                    self._definitions[digest] = definition
                    self._found[digest] = await self._examine(digest, definition)
        return self._found[digest]

    async def _examine(self, digest: str, definition: pb.WorkflowDefinition) -> Ungated | None:
        children = [node.workflow.digest for node in definition.nodes if node.workflow.digest]
        below = [one for child in children if (one := await self.first_in(child))]
        known = self._definitions
        approvals = {node.name for node in definition.nodes if ends_with_decision(node, known)}
        if own := ignoring_nodes(definition, approvals):
            return Ungated(definition.name, *own[0])
        bypasses = (*unseen_rejections(definition, known), *unguarded_timeouts(definition))
        if bypasses:
            return Ungated(definition.name, bypass=bypasses[0].message)
        if below:
            return below[0]._replace(name=definition.name, child=below[0].child or below[0].name)
        return None
