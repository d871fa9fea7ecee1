"""The JSON Schemas of workflows: inputs and answers are compared with them before they are logged.

Schemas and values come from users, so the work happens in `coord.workflow.sandbox`. A thread waits
for it. That thread also imports the validators, which would slow every start of a node."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from functools import partial
from typing import Any, Final

from coord.common.pointers import is_pointer
from coord.core.workflows.definitions.model import Approval, Definition
from coord.core.workflows.operations.approvals import Decide, answer_schema
from coord.core.workflows.operations.definitions import PutDefinition
from coord.core.workflows.operations.start import StartWorkflow
from coord.core.workflows.queries.views import schema_of_input
from coord.core.workflows.state.tables import flow_tables
from coord.node.rpc.call import Call
from coord.node.rpc.services.context import Backend, checked
from coord.node.rpc.services.sandboxed import Sandboxed
from coord.node.runtime import errors
from coord.workflow.problems import Path, Problem

_MAX_MESSAGE_CHARS: Final = 4_000


class WorkflowSchemas:
    """The comparisons on one node."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._sandboxed = Sandboxed(backend)

    async def check(self, call: Call, command: Any) -> None:
        """Raise CallError if a schema is none, or if a value does not match the schema that the
        definition has for it."""
        if isinstance(command, PutDefinition):
            await self._check_schemas(call, command.definition)
        elif isinstance(command, StartWorkflow):
            is_large = is_pointer(command.input)
            state = await self._backend.newest() if is_large else self._backend.state
            schema = schema_of_input(state, command.id, command.definition, call.namespace)
            if schema and is_large:
                await self._compare_upload(call, schema, command.input)
            else:
                await self._compare(call, "input", schema, command.input)
        elif isinstance(command, Decide) and (command.approve or command.answer):
            tables, caller = flow_tables(self._backend.state), self._backend.rules.caller(call)
            schema = checked(answer_schema(tables, call.namespace, command, caller))
            await self._compare(call, "answer", schema, command.answer)

    async def _check_schemas(self, call: Call, definition: Definition) -> None:
        schemas: dict[Path, bytes] = {("input_schema",): definition.input_schema}
        for node in definition.nodes:
            if isinstance(node.does, Approval):
                schemas[(f"nodes.{node.name}.approve.answer_schema",)] = node.does.answer_schema
        schemas = {path: schema for path, schema in schemas.items() if schema}
        if schemas and (
            found := await self._sandboxed.run(call, partial(_schema_problems, schemas))
        ):
            field = found[0].path[0]
            own = [replace(one, path=one.path[1:]) for one in found if one.path[0] == field]
            _raise(str(field), map(str, own))

    async def _compare(self, call: Call, field: str, schema: bytes, value: bytes) -> None:
        if schema:
            _raise(field, await self._sandboxed.run(call, partial(_value_problems, schema, value)))

    async def _compare_upload(self, call: Call, schema: bytes, pointer: bytes) -> None:
        compare = partial(_value_problems, schema)
        _raise("input", await self._sandboxed.run_on_upload(call, pointer, compare))


def _schema_problems(schemas: dict[Path, bytes]) -> list[Problem]:
    from coord.workflow.schemas import schema_problems

    return schema_problems(schemas, on_node=True)


def _value_problems(schema: bytes, value: bytes | list[bytes]) -> list[str]:
    from coord.workflow.values import value_problems

    return value_problems(schema, value)


def _raise(field: str, problems: Iterable[str]) -> None:
    """Raise what is wrong with a value, in one line."""
    if said := "; ".join(problems):
        said = said.encode(errors="backslashreplace").decode()  # JSON allows lone surrogates
        raise errors.invalid(f"{field}: {said[:_MAX_MESSAGE_CHARS]}", field)
