"""The leader's reading of declared options from compressed, uploaded and complex payloads.

The state machine cannot look inside the first two, and the third would stall every node. So the
leader logs the values with the request. The task's version is chosen later, so it reads them for
every declaration that may apply."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from coord.common.pointers import is_pointer
from coord.core.base.digests import digest_of
from coord.core.base.json_values import parse_cost_us
from coord.core.base.request import RequestId
from coord.core.base.values import Compressed, inline_only
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.declared.arguments import read_all, read_each
from coord.core.tasks.declared.options import open_options
from coord.core.tasks.declared.records import Binding
from coord.core.tasks.spec import TaskSpec
from coord.node.codec.row import MAX_PARTS
from coord.node.codec.tasks.types import reading_in
from coord.node.codec.values import plain_of
from coord.node.rpc.call import Call
from coord.node.rpc.services.context import Backend
from coord.node.rpc.services.sandboxed import Sandboxed
from coord.node.runtime import errors
from coord.pb.task_pb2 import SubmitRequest
from coord.pb.task_type_pb2 import PayloadReading
from coord.workflow import sandbox

_CPU_S: Final = 5.0
_MAX_BLOCKING_US: Final = 25_000


class PayloadReader:
    """Adds `SubmitRequest.readings`."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._sandboxed = Sandboxed(backend)

    async def complete(self, call: Call, command: SubmitTasks, identity: RequestId | None) -> None:
        """Add the readings that a submit needs to its call and its command. Only uploads and
        complex payloads make this wait, so other submits keep their order."""
        if self._backend.is_repeat(identity):
            return
        wanted = self._wanted(call, command.tasks)
        if not wanted:
            return
        self._backend.authorize(call, command)
        count = sum(len(one.options) for bindings in wanted.values() for one in bindings)
        if count > 2 * MAX_PARTS:
            why = "the tasks take too many options from their payloads: submit fewer at a time"
            raise errors.invalid(why, "tasks")
        found = await self._read(call, command.tasks, wanted)
        readings = [
            PayloadReading(index=index, binding=digest_of(binding), values=values)
            for index, bindings in wanted.items()
            for binding, values in zip(bindings, found[index], strict=True)
        ]
        message = SubmitRequest.FromString(call.raw)
        del message.readings[:]
        message.readings.extend(readings)
        call.rewrite(message)
        command.readings = tuple(map(reading_in, readings))

    def _wanted(self, call: Call, specs: list[TaskSpec]) -> dict[int, list[Binding]]:
        """Return the bindings of the tasks that the leader must read, by position."""
        wanted, cost_us = {}, 0
        for index, spec in enumerate(specs):
            if spec.payload_form:
                continue
            if isinstance(spec.payload, bytes) and not is_pointer(spec.payload):
                cost_us += parse_cost_us(spec.payload)
            else:
                wanted[index] = self._bindings(call, spec)
        if cost_us > _MAX_BLOCKING_US:
            wanted = {
                at: self._bindings(call, one)
                for at, one in enumerate(specs)
                if not one.payload_form
            }
        return {index: bindings for index, bindings in wanted.items() if bindings}

    async def _read(
        self, call: Call, specs: list[TaskSpec], wanted: dict[int, list[Binding]]
    ) -> dict[int, list[dict[str, str]]]:
        found, plain = {}, dict[int, bytes]()
        for index, bindings in wanted.items():
            payload = specs[index].payload
            if isinstance(payload, Compressed):
                plain[index] = plain_of(payload, payload.stored)
            elif is_pointer(payload):
                await self._backend.newest()
                read = partial(_in_sandbox, read_all, bindings)
                found[index] = await self._sandboxed.run_on_upload(call, payload, read)
            else:
                plain[index] = inline_only(payload)
        if sum(map(parse_cost_us, plain.values())) <= _MAX_BLOCKING_US:
            return found | {index: read_all(wanted[index], data) for index, data in plain.items()}
        parts = [(wanted[index], len(data)) for index, data in plain.items()]
        read = partial(_in_sandbox, read_each, parts, list(plain.values()))
        return found | dict(zip(plain, await self._sandboxed.run(call, read), strict=True))

    def _bindings(self, call: Call, spec: TaskSpec) -> list[Binding]:
        declared = self._backend.state.task_tables.declared
        found = declared.candidates((call.namespace, spec.queue), spec.type)
        return list(dict.fromkeys(one.binding for one in found if open_options(one, spec)))


def _in_sandbox(read: Callable[..., Any], how: object, pieces: list[bytes]) -> Any:
    try:
        return sandbox.call(read, how, cpu_s=_CPU_S, data=pieces)
    except sandbox.OverLimitError:
        why = "the payload is too complex to read its declared keys: set them as options"
        raise errors.invalid(why, "payload") from None
