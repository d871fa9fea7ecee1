"""Upgrades of running workflows to one definition."""

from __future__ import annotations

import builtins
from collections.abc import Mapping
from typing import Final, Protocol

from coord.client.context import ClientContext
from coord.client.deployment_types import UpgradeResult
from coord.client.durations import Duration
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import DefiniteError, FailedPreconditionError
from coord.client.workflow_types import (
    Between,
    DefinitionInfo,
    FactValue,
    NodeState,
    StoredDefinition,
    Workflow,
    WorkflowState,
)
from coord.client.workflows.convert import version_message
from coord.client.workflows.definitions import NewDefinition, definition_of, version_of
from coord.client.workflows.stored import with_children
from coord.pb import common_pb2
from coord.pb import workflow_pb2 as pb
from coord.workflow.bundle import Bundle
from coord.workflow.places import in_places

UPGRADE_WORKFLOW = ClientMethod(
    "/coord.v1.Workflows/Upgrade", pb.UpgradeWorkflowRequest, pb.UpgradeWorkflowResponse
)

_UPGRADABLE: Final = (WorkflowState.RUNNING, WorkflowState.PAUSED)
_GONE: Final = frozenset({"WORKFLOW_ENDED", "WORKFLOW_NOT_FOUND"})
_HOLDS_FOR_ALL: Final = frozenset({"PERMISSION_DENIED", "UNAUTHENTICATED"})

Filter = Mapping[str, FactValue | Between] | None


class _Workflows(Protocol):
    async def put(
        self, definition: NewDefinition, *, timeout_ms: Duration | None
    ) -> StoredDefinition: ...

    async def get_definition(
        self, definition: str, *, timeout_ms: Duration | None
    ) -> DefinitionInfo: ...

    async def get(
        self, workflow_id: str, *, omit_large: bool, timeout_ms: Duration | None
    ) -> Workflow: ...

    async def list(
        self,
        name: str,
        state: WorkflowState,
        *,
        attributes: Filter,
        timeout_ms: Duration | None,
    ) -> builtins.list[Workflow]: ...


class Upgrade:
    """One definition, and the calls that give it to workflows. `timeout_ms` bounds each call."""

    def __init__(
        self,
        core: ClientContext,
        workflows: _Workflows,
        definition: object,
        timeout_ms: Duration | None,
    ) -> None:
        self._core = core
        self._workflows = workflows
        self._timeout_ms = timeout_ms
        self._given = definition_of(definition)
        self._renamed: dict[str, str] = {}  # the stored digests of its child workflows
        self._version = version_message(version_of(definition))

    async def apply(self, workflow_id: str) -> str:
        """Upgrade one workflow, and return its new digest."""
        places = await self._places(workflow_id)
        await self._store_children()
        return await self._apply(workflow_id, await self._definition(), places)

    async def apply_to_all(
        self, state: WorkflowState, attributes: Filter, *, dry_run: bool
    ) -> list[UpgradeResult]:
        """Upgrade the workflows that have the definition's name and match the filters."""
        if state and state not in _UPGRADABLE:
            raise ValueError(f"only running and paused workflows can be upgraded, not {state} ones")
        wanted = await self._definition()
        matches = await self._matches(wanted.name, state, attributes)
        if dry_run or not matches:
            return [UpgradeResult(one.workflow_id, one.digest) for one in matches]
        await self._store_children()
        results = []
        for one in matches:
            name = one.workflow_id
            try:
                digest = await self._apply(name, wanted, await self._places(name))
            except DefiniteError as error:
                if error.retryable or error.reason in _HOLDS_FOR_ALL:
                    raise
                if error.reason not in _GONE:
                    results.append(UpgradeResult(name, one.digest, error.message))
            else:
                results.append(UpgradeResult(name, digest))
        return results

    async def _matches(self, name: str, state: WorkflowState, attributes: Filter) -> list[Workflow]:
        found: dict[str, Workflow] = {}
        for one in (state,) if state else _UPGRADABLE:
            listed = await self._workflows.list(
                name, one, attributes=attributes, timeout_ms=self._timeout_ms
            )
            found |= {workflow.workflow_id: workflow for workflow in listed}
        return sorted(found.values(), key=lambda workflow: -workflow.create_revision)

    async def _store_children(self) -> None:
        for one in self._given.needs if isinstance(self._given, Bundle) else ():
            stored = await self._workflows.put(one, timeout_ms=self._timeout_ms)
            self._renamed[one.digest] = stored.digest

    async def _definition(self) -> pb.WorkflowDefinition:
        if isinstance(self._given, Bundle):
            return self._given.definition
        known = await self._workflows.get_definition(self._given, timeout_ms=self._timeout_ms)
        return known.definition or pb.WorkflowDefinition()

    async def _places(self, workflow_id: str) -> list[tuple[str, bool]]:
        """Return the nodes of a workflow in their order, and whether each has begun."""
        found = await self._workflows.get(workflow_id, omit_large=True, timeout_ms=self._timeout_ms)
        return [(node.name, node.state is not NodeState.BLOCKED) for node in found.nodes]

    async def _apply(
        self, workflow_id: str, wanted: pb.WorkflowDefinition, places: list[tuple[str, bool]]
    ) -> str:
        while True:
            ordered = with_children(in_places(wanted, places), self._renamed)
            stored = await self._workflows.put(ordered, timeout_ms=self._timeout_ms)
            try:
                return await self._request(workflow_id, stored.digest)
            except FailedPreconditionError:
                before, places = places, await self._places(workflow_id)
                if places == before:
                    raise  # otherwise, other nodes have begun meanwhile

    async def _request(self, workflow_id: str, digest: str) -> str:
        def build(header: common_pb2.RequestHeader) -> pb.UpgradeWorkflowRequest:
            return pb.UpgradeWorkflowRequest(
                header=header, id=workflow_id, definition=digest, version=self._version
            )

        return (await self._core.write(UPGRADE_WORKFLOW, build, self._timeout_ms)).digest
