"""A worker declares its task types, so that tasks that are submitted by name get their options.

It first sends only a fingerprint, which is enough for all but the first worker of a build. A
declaration belongs to a session, so it is repeated in each new one. The only failure that stops
a worker is a conflict with another application, while the worker starts."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import inspect
import re
import textwrap
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from math import inf
from pathlib import PurePath
from typing import Final

from agentnode.base.declarations import Declaration
from agentnode.base.declared_limits import define_limit
from agentnode.base.logs import get_logger
from agentnode.base.ports import CoordError, is_worth_repeating
from agentnode.base.prerequisites import Prerequisites, limits_of
from agentnode.errors import WorkerRefusedError
from agentnode.handler.registry import Handler, Registry
from agentnode.interpreter.functions import globals_of
from agentnode.worker.application import application_of
from coord.client import Client, InvalidArgumentError, LimitBudget, Rate
from coord.client.limits import budget_message
from coord.client.tasks.task_types import CONFLICT_REMEDY, declare_types
from coord.common.records import dataclass
from coord.pb import task_type_pb2 as pb
from coord.pb.scheduling_pb2 import Rate as RateMessage

_RETRY_S: Final = 0.5
_REFUSED_S: Final = 60.0
_FIELD_OF_TYPE: Final = re.compile(r"types\[(\d+)\]")
_MAX_DESCRIPTION_CHARS: Final = 4_000
_MAX_PLACE_CHARS: Final = 200
_MAX_LISTED: Final = 1_000  # the cluster's limit

log = get_logger("agentnode.task_types")


@dataclass(slots=True)
class _Catalog:
    """The types of one queue. `session_id` is the session that has declared them."""

    request: pb.DeclareTaskTypesRequest
    limits: Mapping[str, Rate | LimitBudget]
    session_id: int = 0
    refusal: str = ""
    recheck_at_s: float = inf  # when the cluster may know of more conflicts


class TypeDeclarer:
    """Declares the handlers of a registry in a worker's queues."""

    def __init__(self, client: Client, registry: Registry | None, queues: Sequence[str]) -> None:
        self.tried = asyncio.Event()  # the cluster has answered for each queue
        self.refusal: WorkerRefusedError | None = None
        self.admitted = asyncio.Event()  # the worker sets it; from then on, nothing refuses it
        self._client, self._registry, self._queues = client, registry, queues
        self._connected = asyncio.Event()

    def connected(self) -> None:
        """Note that the worker has a new stream, and so perhaps a new session."""
        self._connected.set()

    async def run(self) -> None:
        """Keep the types declared, until cancelled."""
        try:
            catalogs = await _catalogs(self._registry, self._queues) if self._registry else []
            while catalogs and self.refusal is None:
                self._connected.clear()
                waits = await asyncio.gather(*map(self._attempt, catalogs))
                if self.refusal or _RETRY_S not in waits:  # or a task could lack its options
                    self.tried.set()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(min(filter(None, waits), default=None)):
                        await self._connected.wait()
        except Exception:
            log.exception("could not declare task types")
        finally:
            self.tried.set()

    async def _attempt(self, catalog: _Catalog) -> float:
        """Return after how many seconds to try again, or 0."""
        now_s = asyncio.get_running_loop().time
        try:
            session_id = await self._client.open_session()
            catalog.request.exclusive = not self.admitted.is_set()
            if session_id != catalog.session_id:
                _note_conflicts(catalog, await self._declare(catalog), now_s())
                catalog.session_id = session_id
            elif now_s() >= catalog.recheck_at_s:
                reply = await declare_types(self._client._core, _short(catalog.request))
                _note_conflicts(catalog, reply, now_s())
        except CoordError as error:
            if is_worth_repeating(error):
                return _RETRY_S
            if error.reason == "TASK_TYPE_CONFLICT":
                self.refusal = None if self.admitted.is_set() else WorkerRefusedError(str(error))
                return _RETRY_S
            if catalog.refusal != error.reason:
                catalog.refusal = error.reason
                log.warning(
                    "could not declare task types: tasks submitted by name may lack their options",
                    queue=catalog.request.queue,
                    error=str(error),
                )
            return _REFUSED_S
        return 0 if catalog.recheck_at_s == inf else max(1.0, catalog.recheck_at_s - now_s())

    async def _declare(self, catalog: _Catalog) -> pb.DeclareTaskTypesResponse:
        core, whole = self._client._core, catalog.request
        await self._list_schedules(whole)
        reply = await declare_types(core, _short(whole))
        is_new = not (reply.declared or reply.known)
        for name, value in catalog.limits.items():
            queue = whole.queue if name in whole.rates or name in whole.budgets else ""
            await self._define_limit(name, value, queue, is_new=is_new)
        if reply.declared:
            return reply
        while True:
            try:
                reply = await declare_types(core, whole)
                break
            except InvalidArgumentError as error:
                if not _drop_refused(whole, error):
                    raise
        if reply.earlier_task_ids:
            log.warning(
                "tasks were submitted by name before their type was declared, and lack its options",
                queue=whole.queue,
                examples=list(reply.earlier_task_ids),
            )
        return reply

    async def _list_schedules(self, request: pb.DeclareTaskTypesRequest) -> None:
        """A list that may be incomplete is sent without the application, so it pauses nothing."""
        assert self._registry is not None
        names, application = set(self._registry.schedules), application_of(self._registry)
        try:
            names |= await self._registry._owners.awaited_schedules(self._client)
        except CoordError as error:
            if is_worth_repeating(error):
                raise
            application = ""
        request.schedules[:] = sorted(names)[:_MAX_LISTED]
        request.application = application if len(names) <= _MAX_LISTED else ""

    async def _define_limit(
        self, name: str, value: Rate | LimitBudget, queue: str, *, is_new: bool
    ) -> None:
        try:
            await define_limit(self._client, name, value, queue=queue, is_restart=not is_new)
        except CoordError as error:
            if is_worth_repeating(error):
                raise
            if isinstance(value, Rate):  # a budget is created by the first start of its workflow
                event = "could not set a task's rate: use `coord limit set`"
                log.warning(event, limit=name, error=str(error))


def _short(whole: pb.DeclareTaskTypesRequest) -> pb.DeclareTaskTypesRequest:
    return pb.DeclareTaskTypesRequest(
        queue=whole.queue,
        fingerprint=whole.fingerprint,
        code=whole.code,
        application=whole.application,
        schedules=whole.schedules,
        rates=whole.rates,
        budgets=whole.budgets,
        exclusive=whole.exclusive,
    )


def _note_conflicts(catalog: _Catalog, reply: pb.DeclareTaskTypesResponse, now_s: float) -> None:
    catalog.recheck_at_s = now_s + reply.recheck_ms / 1000 if reply.recheck_ms else inf
    own = {one.name for one in catalog.request.types}
    for one in reply.conflicts:
        if one.name in own:
            log.warning(
                "a task type has different handlers, which run each other's tasks",
                type=one.name,
                queue=catalog.request.queue,
                handlers=list(one.definitions),
                remedy=CONFLICT_REMEDY,
            )


def _drop_refused(request: pb.DeclareTaskTypesRequest, error: CoordError) -> bool:
    """Remove what the cluster has refused, so that the other types still get their options. Return
    whether anything was removed."""
    size = request.ByteSize()
    refused = _FIELD_OF_TYPE.match(error.metadata.get("field", ""))
    if refused and len(request.types) > 1:
        name = request.types.pop(int(refused[1])).name
        log.warning("could not declare a task's options", type=name, error=str(error))
    elif error.reason == "TOO_LARGE":
        for one in request.types:
            _drop_documentation(one)
        if request.ByteSize() < size:
            log.warning("task types are too large to include their schemas", queue=request.queue)
    return request.ByteSize() < size


def _drop_documentation(one: pb.TaskType) -> None:
    one.description = one.payload_schema = one.result_schema = ""


async def _catalogs(registry: Registry, queues: Sequence[str]) -> list[_Catalog]:
    declared, definitions = [], []
    for handler in registry:
        declared.append((handler, _declaration(handler)))
        definitions.append((_definition(handler), _source(handler)))
        await asyncio.sleep(0)  # a schema can take milliseconds
    catalogs, usual = [], registry.queues
    budgets = {name: one for name, one in registry._budgets.items() if one is not None}
    for queue in dict.fromkeys(queues):
        request = pb.DeclareTaskTypesRequest(queue=queue, version=registry.version)
        rates, default = dict[str, Rate](), registry.find("", queue)
        for handler, one in declared:
            own = request.types.add()
            own.CopyFrom(one.type)
            if handler.queue not in ("", queue) and queue in usual:
                own.unlisted = True
                _drop_documentation(own)
            if handler is default:
                own.aliases.append("")
            if one.rate is not None:
                own.rate_limit = f"{handler.queue if own.unlisted else queue}/{handler.name}"
                rates |= {} if own.unlisted else {own.rate_limit: one.rate}
        content = request.SerializeToString(deterministic=True) + repr(rates).encode()
        # The code is separate, so that an edit alone is a restart to `define_limit`.
        request.fingerprint, request.code = _hash(content), _hash(repr(definitions).encode())
        for own, (definition, source) in zip(request.types, definitions, strict=True):
            own.definition, own.source = definition, source
        limits = limits_of(Prerequisites(rates=rates, budgets=budgets))
        if application_of(registry):  # a script does not replace the values of connected workers
            _list_limits(request, limits)
        catalogs.append(_Catalog(request, limits))
    return catalogs


def _list_limits(
    request: pb.DeclareTaskTypesRequest, limits: Mapping[str, Rate | LimitBudget]
) -> None:
    for name, value in list(limits.items())[:_MAX_LISTED]:
        if isinstance(value, Rate):
            request.rates[name].CopyFrom(RateMessage(**asdict(value)))
        else:
            request.budgets[name].CopyFrom(budget_message(value))


def _hash(content: bytes) -> str:
    return hashlib.blake2b(content, digest_size=16).hexdigest()


def _definition(handler: Handler) -> str:
    """Return "MODULE:FUNCTION@HASH", or "" if the function has no file. It is the same in every
    directory, and whether the file is run or imported."""
    try:
        function = inspect.unwrap(handler.function)
        scope, source = globals_of(function), inspect.getsource(function)
        module = scope.get("__package__"), PurePath(scope["__file__"]).stem
        place = f"{'.'.join(filter(None, module))}:{function.__name__}"
    except Exception:  # the file may have been replaced since it was imported
        return ""
    text = "".join(source.split()).encode(errors="replace")
    return f"{ascii(place)[1:-1][:_MAX_PLACE_CHARS]}@{_hash(text)[:8]}"


def _source(handler: Handler) -> str:
    """Return a hash of the function's source, or "". Unlike a definition, it covers indentation
    and the spaces in strings, and needs no file."""
    try:
        source = textwrap.dedent(inspect.getsource(handler.function))
    except Exception:  # as in `_definition`
        return ""
    return _hash(source.encode(errors="replace"))


def _declaration(handler: Handler) -> Declaration:
    found = Declaration(pb.TaskType())
    try:
        found = handler.declaration() if handler.declaration else found
    except Exception as error:  # the other handlers are still declared
        log.warning("could not declare a task's options", type=handler.name, error=str(error))
    for option, why in found.problems.items():
        log.warning(
            "the cluster cannot compute an option, so a submit by name must set it itself",
            type=handler.name,
            option=option,
            why=why,
        )
    text = inspect.getdoc(handler.function) if inspect.isroutine(handler.function) else ""
    found.type.name = handler.name
    found.type.aliases.extend([one for one in handler.aliases if one != handler.name])
    found.type.description = (text or "")[:_MAX_DESCRIPTION_CHARS].encode(errors="replace").decode()
    return found
