"""The leader's reading of declared options from compressed and uploaded payloads.

The state machine cannot look inside these, so the leader logs the values with the request. The
task's version is chosen later, so it reads them for every declaration that may apply."""

from __future__ import annotations

from functools import partial
from typing import Final

from coord.codec.row import MAX_PARTS
from coord.codec.tasks.types import reading_in
from coord.codec.values import plain_of
from coord.core.base.digests import digest_of
from coord.core.base.request import RequestId
from coord.core.base.values import Compressed
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.declared.arguments import read_all
from coord.core.tasks.declared.options import open_options
from coord.core.tasks.declared.records import Binding
from coord.core.tasks.spec import TaskSpec
from coord.pb.task_pb2 import SubmitRequest
from coord.pb.task_type_pb2 import PayloadReading
from coord.pointers import is_pointer
from coord.rpc.call import Call
from coord.rpc.services.context import Backend
from coord.rpc.services.sandboxed import Sandboxed
from coord.runtime import errors
from coord.workflow import sandbox

_CPU_S: Final = 5.0


class PayloadReader:
    """Adds `SubmitRequest.readings`."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._sandboxed = Sandboxed(backend)

    async def complete(self, call: Call, command: SubmitTasks, identity: RequestId | None) -> None:
        """Add the readings that a submit needs to its call and its command. Only an upload makes
        this wait, so other submits keep their order."""
        opaque = [
            (index, spec.payload, bindings)
            for index, spec in enumerate(command.tasks)
            if not spec.payload_form
            and (isinstance(spec.payload, Compressed) or is_pointer(spec.payload))
            and (bindings := self._bindings(call, spec))
        ]
        if not opaque or self._backend.is_repeat(identity):
            return
        self._backend.authorize(call, command)
        if sum(len(one.options) for _, _, bindings in opaque for one in bindings) > 2 * MAX_PARTS:
            why = "the tasks take too many options from their payloads: submit fewer at a time"
            raise errors.invalid(why, "tasks")
        readings = []
        for index, payload, bindings in opaque:
            if isinstance(payload, Compressed):
                found = read_all(bindings, plain_of(payload, payload.stored))
            else:
                await self._backend.newest()
                read = partial(_read_upload, bindings)
                found = await self._sandboxed.run_on_upload(call, payload, read)
            readings += [
                PayloadReading(index=index, binding=digest_of(binding), values=values)
                for binding, values in zip(bindings, found, strict=True)
            ]
        message = SubmitRequest.FromString(call.raw)
        del message.readings[:]
        message.readings.extend(readings)
        call.rewrite(message)
        command.readings = tuple(map(reading_in, readings))

    def _bindings(self, call: Call, spec: TaskSpec) -> list[Binding]:
        declared = self._backend.state.task_tables.declared
        found = declared.candidates((call.namespace, spec.queue), spec.type)
        return list(dict.fromkeys(one.binding for one in found if open_options(one, spec)))


def _read_upload(bindings: list[Binding], pieces: list[bytes]) -> list[dict[str, str]]:
    try:
        found: list[dict[str, str]] = sandbox.call(read_all, bindings, cpu_s=_CPU_S, data=pieces)
    except sandbox.OverLimitError:
        why = "the payload is too complex to read its declared keys: set them as options"
        raise errors.invalid(why, "payload") from None
    return found
