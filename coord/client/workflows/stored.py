"""Stored workflow definitions."""

from __future__ import annotations

import builtins
from collections.abc import Iterable
from contextlib import suppress

from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.paging import Pager
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import NotFoundError
from coord.client.transport.stale import Stale
from coord.client.workflow_types import (
    DefinitionInfo,
    StoredDefinition,
)
from coord.client.workflows.convert import (
    definition_from,
)
from coord.client.workflows.definitions import (
    NewDefinition,
    new_definition,
)
from coord.pb import common_pb2
from coord.pb import workflow_pb2 as pb
from coord.workflow.bundle import Bundle
from coord.workflow.problems import DefinitionError
from coord.workflow.sparing import is_caller_spared

_SERVICE = "/coord.v1.Workflows/"
PUT_DEFINITION = ClientMethod(
    _SERVICE + "PutDefinition", pb.PutDefinitionRequest, pb.PutDefinitionResponse
)
GET_DEFINITION = ClientMethod(
    _SERVICE + "GetDefinition", pb.GetDefinitionRequest, pb.GetDefinitionResponse, bulky=True
)
LIST_DEFINITIONS = ClientMethod(
    _SERVICE + "ListDefinitions", pb.ListDefinitionsRequest, pb.ListDefinitionsResponse, bulky=True
)
DELETE_DEFINITION = ClientMethod(
    _SERVICE + "DeleteDefinition", pb.DeleteDefinitionRequest, pb.DeleteDefinitionResponse
)


class StoredDefinitions:
    """The `Workflows` methods that manage definitions."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core

    async def put(
        self, definition: NewDefinition, *, timeout_ms: Duration | None = None
    ) -> StoredDefinition:
        """Store a definition and its dependencies, identified by digest. Accepts the same forms of
        definition as `start`. The call is idempotent. Raises InvalidArgumentError or
        DefinitionError if the definition is invalid."""
        bundle = new_definition(definition)
        if not is_caller_spared():
            await self._check_stored_children(bundle, timeout_ms)
        # A cluster that is not fully upgraded ignores newer fields, and so computes other digests.
        renamed: dict[str, str] = {}
        for one in bundle.needs:
            stored = await self._put(with_children(one.definition, renamed), timeout_ms)
            if stored.digest != one.digest:
                renamed[one.digest] = stored.digest
        return await self._put(with_children(bundle.definition, renamed), timeout_ms)

    async def _check_stored_children(self, bundle: Bundle, timeout_ms: Duration | None) -> None:
        """Raise DefinitionError if a node ignores a rejection in a child workflow that is named by
        its digest. Such a child was not available when the definition was built."""
        known = {one.digest: one.definition for one in bundle.all}
        unread = [*known.values()]
        while unread:
            for digest in {node.workflow.digest for node in unread.pop().nodes} - {"", *known}:
                with suppress(NotFoundError):  # the cluster reports that when the parent is stored
                    stored = await self.get_definition(digest, timeout_ms=timeout_ms)
                    assert stored.definition is not None
                    known[digest] = stored.definition
                    unread.append(stored.definition)
        if len(known) > len(bundle.all):
            from coord.workflow.bypasses import unseen_rejections  # loads pydantic, which is slow

            found = [p for one in bundle.all for p in unseen_rejections(one.definition, known)]
            if found:
                raise DefinitionError(found)

    async def _put(
        self, definition: pb.WorkflowDefinition, timeout_ms: Duration | None
    ) -> StoredDefinition:
        spared = is_caller_spared()

        def build(header: common_pb2.RequestHeader) -> pb.PutDefinitionRequest:
            return pb.PutDefinitionRequest(header=header, definition=definition, is_spared=spared)

        reply = await self._core.write(PUT_DEFINITION, build, timeout_ms)
        return StoredDefinition(reply.digest, reply.version)

    async def get_definition(
        self, definition: str, *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> DefinitionInfo:
        """Return a definition by digest, or the latest one with a given name. Raises NotFoundError
        if it does not exist."""
        request = pb.GetDefinitionRequest(definition=definition)
        reply = await self._core.read(GET_DEFINITION, request, timeout_ms, stale=stale)
        return definition_from(reply.info, reply.definition)

    async def list_definitions(
        self,
        limit: int | None = None,
        after: str = "",
        *,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[DefinitionInfo]:
        """Return the latest definition for up to `limit` names, sorted by name and starting after
        the name `after`."""
        request = pb.ListDefinitionsRequest(after_name=after)
        pager = Pager(self._core, timeout_ms, limit or None, stale)
        return await pager.collect(
            LIST_DEFINITIONS, request, "definitions", definition_from, after_name="name"
        )

    async def delete_definition(self, digest: str, *, timeout_ms: Duration | None = None) -> None:
        """Delete a definition. Workflows that were started with it are not affected. Raises
        NotFoundError if it does not exist."""

        def build(header: common_pb2.RequestHeader) -> pb.DeleteDefinitionRequest:
            return pb.DeleteDefinitionRequest(header=header, digest=digest)

        await self._core.write(DELETE_DEFINITION, build, timeout_ms)


def with_children(
    definition: pb.WorkflowDefinition, renamed: dict[str, str]
) -> pb.WorkflowDefinition:
    """Return a definition that refers to its child workflows by their stored digests."""
    if not renamed:
        return definition
    found = pb.WorkflowDefinition()
    found.CopyFrom(definition)
    rename_children(found.nodes, renamed)
    return found


def rename_children(nodes: Iterable[pb.NodeSpec], renamed: dict[str, str]) -> None:
    """Do the same for some nodes, in place."""
    for node in nodes:
        if node.workflow.digest in renamed:
            node.workflow.digest = renamed[node.workflow.digest]
