"""The definitions that the cluster stores."""

from __future__ import annotations

import builtins
from typing import Final

from coord.client.context import ClientContext
from coord.client.transport.stale import Stale
from coord.client.workflow_types import (
    DefinitionInfo,
    StoredDefinition,
)
from coord.client.workflows import methods
from coord.client.workflows.convert import (
    definition_from,
)
from coord.client.workflows.definitions import (
    NewDefinition,
    new_definition,
)
from coord.pb import common_pb2
from coord.pb import workflow_pb2 as pb

_PAGE: Final = 1_000


class StoredDefinitions:
    """The methods of `Workflows` about definitions."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core

    async def put(
        self, definition: NewDefinition, *, timeout_ms: int | None = None
    ) -> StoredDefinition:
        """Store a definition under its digest, with all that it needs. Doing it again changes
        nothing. It can have any form that `start` takes. Raises InvalidArgumentError or
        DefinitionError for a definition with a mistake."""
        bundle = new_definition(definition)
        for one in bundle.needs:
            await self._put(one.definition, timeout_ms)
        return await self._put(bundle.definition, timeout_ms)

    async def _put(
        self, definition: pb.WorkflowDefinition, timeout_ms: int | None
    ) -> StoredDefinition:
        def build(header: common_pb2.RequestHeader) -> pb.PutDefinitionRequest:
            return pb.PutDefinitionRequest(header=header, definition=definition)

        reply = await self._core.write(methods.PUT_DEFINITION, build, timeout_ms)
        return StoredDefinition(reply.digest, reply.version)

    async def get_definition(
        self, definition: str, *, stale: Stale | None = None, timeout_ms: int | None = None
    ) -> DefinitionInfo:
        """Return a definition by its digest, or the newest one of a name. Raises NotFoundError when
        there is none."""
        request = pb.GetDefinitionRequest(definition=definition)
        reply = await self._core.read(methods.GET_DEFINITION, request, timeout_ms, stale=stale)
        return definition_from(reply.info, reply.definition)

    async def list_definitions(
        self,
        limit: int = 1_000,
        after: str = "",
        *,
        stale: Stale | None = None,
        timeout_ms: int | None = None,
    ) -> builtins.list[DefinitionInfo]:
        """Return the newest definition of each name behind the name `after`, in order."""
        deadline = self._core.deadline(timeout_ms)
        if stale is not None:
            stale.begin()
        found: builtins.list[DefinitionInfo] = []
        while True:
            request = pb.ListDefinitionsRequest(
                limit=min(limit - len(found), _PAGE),
                after_name=found[-1].name if found else after,
            )
            reply = await self._core.ask(methods.LIST_DEFINITIONS, request, deadline, stale)
            found += [definition_from(one) for one in reply.definitions]
            if not reply.more or not reply.definitions or len(found) >= limit:
                return found

    async def delete_definition(self, digest: str, *, timeout_ms: int | None = None) -> None:
        """Delete a definition. Workflows that were started with it keep it. Raises NotFoundError
        when there is none."""

        def build(header: common_pb2.RequestHeader) -> pb.DeleteDefinitionRequest:
            return pb.DeleteDefinitionRequest(header=header, digest=digest)

        await self._core.write(methods.DELETE_DEFINITION, build, timeout_ms)
