"""The fingerprint of a worker's code, with which it rejects payloads.

The cluster keeps a parked task from workers with the same fingerprint. It covers the schemas of the
handlers' parameters and their custom validators. A change that it misses costs only time: a newly
started worker always tries a parked task."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from pydantic import TypeAdapter

from agentnode.base.values import UNUSABLE, annotated
from agentnode.handler.registry import Registry
from agentnode.interpreter.functions import bytecode_of
from coord.client.serializer.annotations import annotation_of, signature_of

# Addresses of objects, and the ids in the references of pydantic, differ between processes.
_PER_PROCESS: Final = re.compile(r" at 0x[0-9a-f]+|(?<=:)(?:str:)?\d{6,}")


def fingerprint_of(registry: Registry) -> str:
    """Return a short text that is equal in all processes that have loaded the same handlers."""
    found = hashlib.sha256(registry.version.encode())
    for handler in sorted(registry, key=lambda one: one.name):
        for part in (handler.name, *_parameters(handler.function)):
            found.update(_PER_PROCESS.sub("", part).encode(errors="replace") + b"\0")
    return found.hexdigest()[:16]


def _parameters(function: Any) -> Iterator[str]:
    for name, parameter in signature_of(function).parameters.items():
        yield f"{name} {parameter.default is parameter.empty}"
        hint = None
        try:
            hint = annotation_of(annotated(function), name, extras=True)
            yield from _parts(TypeAdapter(hint).core_schema)
        except UNUSABLE:  # the context, for example
            yield repr(hint)


def _parts(value: object) -> Iterator[str]:
    """Yield the content of a pydantic schema, with the bytecode of its validators."""
    if isinstance(value, Mapping):
        for key, item in value.items():
            yield str(key)
            yield from _parts(item)
    elif isinstance(value, list | tuple):
        for item in value:
            yield from _parts(item)
    elif isinstance(value, set | frozenset):
        yield from sorted(map(repr, value))
    elif bytecode := bytecode_of(value):
        instructions, operands = bytecode
        yield instructions
        yield from _parts(operands)
    else:
        yield repr(value)
