"""The JSON Schemas of workflows: inputs and answers are compared with them before they are logged.

Schemas and values come from users, so the work happens in `coord.workflow.sandbox`. A thread waits
for it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from typing import Any, Final, TypeVar

import structlog

from coord import clock
from coord.core.base.values import Read
from coord.core.blobs.queries import chunk_of, uploaded_content
from coord.core.workflows.definitions.model import Approval, Definition
from coord.core.workflows.operations.approvals import Decide, answer_schema
from coord.core.workflows.operations.definitions import PutDefinition
from coord.core.workflows.operations.start import StartWorkflow
from coord.core.workflows.queries.views import schema_of_input
from coord.core.workflows.state.tables import flow_tables
from coord.pointers import is_pointer
from coord.rpc.call import Call
from coord.rpc.services.context import Backend, checked
from coord.runtime import errors
from coord.workflow.problems import Path
from coord.workflow.sandbox import SandboxError
from coord.workflow.schemas import schema_problems
from coord.workflow.values import value_problems

_MAX_WAITING: Final = 64
_MAX_MESSAGE_CHARS: Final = 4_000
_RETRY_AFTER_MS: Final = 1_000

T = TypeVar("T")
log = structlog.get_logger("coord.rpc")


class WorkflowSchemas:
    """The comparisons on one node."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._thread = ThreadPoolExecutor(1, "coord-schemas")
        self._waiting = 0
        self._has_upload = False

    async def check(self, call: Call, command: Any) -> None:
        """Raise CallError if a schema is none, or if a value does not match the schema that the
        definition has for it."""
        if isinstance(command, PutDefinition):
            await self._check_schemas(command.definition)
        elif isinstance(command, StartWorkflow):
            is_large = is_pointer(command.input)
            state = await self._backend.newest() if is_large else self._backend.state
            schema = schema_of_input(state, command.id, command.definition, call.namespace)
            if schema and is_large:
                await self._compare_upload(call, schema, command.input)
            else:
                await self._compare("input", schema, command.input)
        elif isinstance(command, Decide) and (command.approve or command.answer):
            tables, caller = flow_tables(self._backend.state), self._backend.rules.caller(call)
            schema = checked(answer_schema(tables, call.namespace, command, caller))
            await self._compare("answer", schema, command.answer)

    async def _check_schemas(self, definition: Definition) -> None:
        schemas: dict[Path, bytes] = {("input_schema",): definition.input_schema}
        for node in definition.nodes:
            if isinstance(node.does, Approval):
                schemas[(f"nodes.{node.name}.approve.answer_schema",)] = node.does.answer_schema
        schemas = {path: schema for path, schema in schemas.items() if schema}
        if schemas and (found := await self._run(partial(schema_problems, schemas, on_node=True))):
            field = found[0].path[0]
            own = [replace(one, path=one.path[1:]) for one in found if one.path[0] == field]
            _raise(str(field), map(str, own))

    async def _compare(self, field: str, schema: bytes, value: bytes | list[bytes]) -> None:
        if schema:
            _raise(field, await self._run(partial(value_problems, schema, value)))

    async def _compare_upload(self, call: Call, schema: bytes, pointer: bytes) -> None:
        """Compare a large input. Only one is in memory at a time."""
        if self._has_upload:
            raise errors.busy(_RETRY_AFTER_MS, "another large input is being validated")
        self._has_upload = True
        try:
            await self._compare("input", schema, await self._read_upload(call, pointer))
        finally:
            self._has_upload = False

    async def _read_upload(self, call: Call, pointer: bytes) -> list[bytes]:
        backend, pieces = self._backend, list[bytes]()
        caller = backend.rules.caller(call)
        user = "" if caller is None else caller.user

        def next_piece(read: Read) -> bytes | None:
            version = checked(uploaded_content(backend.state, call.namespace, user, pointer))
            chunk = chunk_of(backend.state, version, len(pieces))
            return None if chunk is None else read(chunk)

        while (piece := await backend.with_values(call, next_piece)) is not None:
            pieces.append(piece)
            await asyncio.sleep(0)
        return pieces

    async def _run(self, check: Callable[[], T]) -> T:
        if self._waiting >= _MAX_WAITING:
            raise errors.busy(_RETRY_AFTER_MS)
        self._waiting += 1
        try:
            if clock.is_virtual():  # it would not wait for a child that is slow to start
                return check()
            return await asyncio.get_running_loop().run_in_executor(self._thread, check)
        except SandboxError as error:
            log.warning("the process that checks JSON Schemas is unavailable", reason=str(error))
            cause = "the node's process for checking JSON Schemas is unavailable (see its log)"
            raise errors.busy(_RETRY_AFTER_MS, cause) from error
        finally:
            self._waiting -= 1


def _raise(field: str, problems: Iterable[str]) -> None:
    """Raise what is wrong with a value, in one line."""
    if said := "; ".join(problems):
        said = said.encode(errors="backslashreplace").decode()  # JSON allows lone surrogates
        raise errors.invalid(f"{field}: {said[:_MAX_MESSAGE_CHARS]}", field)
