"""Tasks whose idempotency keys were first submitted before a deploy added optional arguments or
fields. The cluster compares whole tasks, so it still refuses any other difference."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, TypeVar

import pydantic_core

from agentnode.handler.workflow_input import Payload
from agentnode.sdk.run_specs import ARGUMENTS_LABEL, CONFLICT, digest_of
from agentnode.sdk.signature import TaskSignature
from coord.client import Client, NotFoundError, PayloadForm, PermissionDeniedError, TaskSpec
from coord.client.serializer.earlier import Defaults, is_default
from coord.client.serializer.plain import to_json
from coord.client.serializer.unset import with_unset
from coord.client.transport.errors import DefiniteError
from coord.common.json_hints import as_declared, is_declared
from coord.common.pointers import MAX_INLINE_BYTES

_T = TypeVar("_T")


async def submit_or_repeat(
    client: Client,
    signature: TaskSignature,
    specs: Sequence[TaskSpec],
    submit: Callable[[Sequence[TaskSpec]], Awaitable[_T]],
) -> _T:
    """Submit tasks. After a conflict, submit a task as earlier code would have written it."""
    try:
        return await submit(specs)
    except DefiniteError as error:
        task_id = error.metadata.get("task_id")
        if error.reason != CONFLICT or not task_id or len(specs) > 1:  # those have one key
            raise
        stored = await _as_stored(client, signature, specs[0], task_id)
        for earlier in _guesses(signature, specs[0]) if stored is None else stored:
            try:
                return await submit([earlier])
            except DefiniteError as again:
                if again.reason != CONFLICT:
                    raise
        raise


async def _as_stored(
    client: Client, signature: TaskSignature, spec: TaskSpec, task_id: str
) -> list[TaskSpec] | None:
    """Return the task with the first one's payload if that means the same, and otherwise nothing.
    Return None if the payload is unknown, as it may be once the task has completed."""
    try:
        task = await client.tasks.get(task_id)
    except NotFoundError, PermissionDeniedError:
        return None
    if task.payload_dropped:
        return None
    payload, form = task.spec.payload, PayloadForm(task.spec.payload_form)
    with suppress(ValueError, TypeError):
        bare = signature.without_hints
        is_same = bare(signature.rewritten(payload, form)) == bare(spec.payload)
        if is_same and payload != spec.payload and not signature.dropped(Payload(payload, form)):
            labels = dict(spec.labels)
            if ARGUMENTS_LABEL in labels:
                labels[ARGUMENTS_LABEL] = task.spec.labels.get(ARGUMENTS_LABEL, "")
            return [replace(spec, payload=payload, payload_form=form, labels=labels)]
    return []


def _guesses(signature: TaskSignature, spec: TaskSpec) -> Iterator[TaskSpec]:
    """Yield the task without its hints, and without some of the arguments and fields that have
    their defaults."""
    if (bare := signature.without_hints(spec.payload)) != spec.payload:
        yield replace(spec, payload=bare)
    if signature.takes_bytes or not 0 < len(spec.payload) <= MAX_INLINE_BYTES:
        return
    defaults, form = Defaults(), signature.payload_form
    given, parsed = signature.given_in(spec.payload, form), pydantic_core.from_json(spec.payload)
    data: dict[str, Any] = {signature.names[0]: parsed} if form is PayloadForm.SINGLE else parsed
    for one in signature.parameters:
        defaults.find(given[one.name], data[one.name])
        if is_default(given[one.name], one.default):
            defaults.note(signature, data, one.name)
    required = [one.name for one in signature.parameters if one.default is one.empty]
    first = (required or signature.names)[:1]
    for _ in defaults.omissions():
        earlier = _with_arguments(spec, data, first)
        if is_declared(spec.payload) and earlier.payload:
            is_named = earlier.payload_form == PayloadForm.NAMED
            hinted = with_unset(given if is_named else given[first[0]], earlier.payload)
            yield replace(earlier, payload=as_declared(hinted))
        yield earlier


def _with_arguments(spec: TaskSpec, data: dict[str, Any], only: list[str]) -> TaskSpec:
    """Return a task as a function with just these parameters would submit it. A single argument has
    no name, so it must be that of the parameter which would get it, `only`."""
    payload, form = to_json(data), PayloadForm.NAMED
    if not data:
        payload, form = b"", PayloadForm.NONE
    elif [*data] == only:
        payload, form = to_json(*data.values()), PayloadForm.SINGLE
    labels = dict(spec.labels)
    if ARGUMENTS_LABEL in labels:
        labels[ARGUMENTS_LABEL] = digest_of(data, payload)
    return replace(spec, payload=payload, payload_form=form, labels=labels)
