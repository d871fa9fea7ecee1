"""What a task of a workflow works on, if that is more than its payload: results of several nodes, a
list of results, or parts of them.

The node sends what is small along with the task. The rest is read here, when it is needed.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Final, NamedTuple

from agentnode.base.held import HeldTask
from agentnode.base.ports import ClaimedTask, FlowsApi
from agentnode.base.services import ContextServices
from agentnode.errors import PermanentError
from coord.client import PayloadForm
from coord.common.records import dataclass
from coord.pb.workflow_pb2 import Argument, NodeInput
from coord.workflow.arguments import field_of, grouped, joined, json_list

_PAGE: Final = 1_000
_OF_NODE: Final = ("an upstream result", "return one from the upstream task")
_OF_WORKFLOW: Final = ("the input of the workflow", "start it with one")

Page = Sequence[bytes | None]
"""Results in their order. None stands for one that is missing."""


@dataclass(frozen=True, slots=True)
class Given:
    """The results of a node: a list, or a single one. `here` are all of them, if they came with the
    task."""

    count: int
    is_list: bool
    here: Page | None
    read: Callable[[int], Awaitable[Page]]
    loop: asyncio.AbstractEventLoop

    async def all(self) -> AsyncIterator[bytes | None]:
        """Yield the results, one page after the other."""
        at = 0
        while at < self.count:
            page = self.here if self.here is not None else await self.read(at)
            for one in page:
                yield one
            at += len(page) or self.count

    async def as_value(self) -> bytes | None:
        """Return the single result, or a JSON list of them in which missing ones are null."""
        found = [data async for data in self.all()]
        if self.is_list:
            return json_list(found)
        return found[0] if found else None


@dataclass(frozen=True, slots=True)
class Blobs:
    """Results for a parameter that takes a list of bytes, which JSON cannot carry."""

    values: list[bytes | None]


@dataclass(frozen=True, slots=True)
class Picked:
    """A field of the result of a node."""

    given: Given
    field: str

    async def as_value(self) -> bytes | None:
        """Return the field as JSON; None if the node has no result. Raises PermanentError if that
        is no object with this field."""
        data = await self.given.as_value()
        return None if data is None else _field(data, self.field, *_OF_NODE)


@dataclass(frozen=True, slots=True)
class Listed:
    """A list of what several nodes have given, and of other values."""

    parts: list[bytes | Given | Picked]

    async def as_value(self) -> bytes:
        """Return it as JSON. What is missing is null."""
        return json_list(
            [one if isinstance(one, bytes) else await one.as_value() for one in self.parts]
        )


class Part(NamedTuple):
    """An argument: for the parameter `name`, or for the next one. None: there is none, because its
    node has failed or was skipped."""

    name: str
    value: bytes | Given | Picked | Listed | Blobs | None


@dataclass(frozen=True, slots=True)
class Payload:
    """A payload whose task says how it holds the arguments. `form` is a `PayloadForm`."""

    data: bytes
    form: int


Input = bytes | Payload | Sequence[Part]
"""What a handler works on."""


def payload_of(claim: ClaimedTask) -> bytes | Payload:
    """Return the payload of a task, with its form if it has one."""
    return Payload(claim.payload, claim.payload_form) if claim.payload_form else claim.payload


def parts_of(
    held: HeldTask, services: ContextServices, doubt: Callable[[str, str], None]
) -> list[Part]:
    """Return what a task works on; [] if that is its payload. Raises PermanentError if the input of
    the workflow does not fit. For `doubt`, see `Run.doubt`."""
    claim, flows = held.claim, services.flows
    place = claim.workflow
    if place is None or claim.payload_form == PayloadForm.NONE:
        return []
    for text in place.warnings:
        doubt(text, text)
    if not (place.arguments or place.inputs or place.items):
        return [Part("", claim.payload or None)] if place.is_value else []
    payload = json_list(place.items) if place.items else claim.payload
    given = {one.node: _given(claim, place.workflow_id, one, flows) for one in place.inputs}
    if not place.arguments:
        return [Part("", one) for one in given.values()] or [Part("", payload)]

    def value_of(one: Argument) -> bytes | Given | Picked:
        if one.HasField("node"):
            return Picked(given[one.node], one.field) if one.field else given[one.node]
        if one.HasField("input"):
            return _field(place.workflow_input, one.input, *_OF_WORKFLOW)
        return payload if one.HasField("item") else one.value

    found = grouped([(one.name, one.in_list, value_of(one)) for one in place.arguments])
    return [Part(name, Listed(one) if isinstance(one, list) else one) for name, one in found]


async def fetched(part: Part) -> Part:
    """Return a part with its value."""
    value = part.value
    if value is None or isinstance(value, bytes | Blobs):
        return part
    return Part(part.name, await value.as_value())


async def as_blobs(part: Part) -> Part:
    """Return a part with each of its results as it is, if it is a list of results."""
    value = part.value
    if isinstance(value, Given) and value.is_list:
        return Part(part.name, Blobs([data async for data in value.all()]))
    if isinstance(value, Listed) and all(isinstance(one, Given) for one in value.parts):
        found = [await one.as_value() for one in value.parts if isinstance(one, Given)]
        return Part(part.name, Blobs(found))
    return await fetched(part)


async def composed(parts: Sequence[Part]) -> bytes:
    """Return parts as one JSON payload: see `coord.workflow.arguments.joined`."""
    found = [await fetched(part) for part in parts]
    return joined([(one.name, one.value if isinstance(one.value, bytes) else b"") for one in found])


def _given(claim: ClaimedTask, workflow_id: str, one: NodeInput, flows: FlowsApi) -> Given:
    async def read(first: int) -> Page:
        return await flows.results(workflow_id, one.node, first=first, limit=_PAGE, task=claim)

    here, loop = None, asyncio.get_running_loop()
    if not one.left_out:
        here = [each.result if each.HasField("result") else None for each in one.results]
    return Given(one.count, one.is_list, here, read, loop)


def _field(data: bytes, name: str, what: str, hint: str) -> bytes:
    """Return a field of a JSON object, or all of it."""
    found = field_of(data, name) if name else data
    if found is None:
        raise PermanentError(f"{what} is not a JSON object with a field {name!r}: {hint}")
    return found
