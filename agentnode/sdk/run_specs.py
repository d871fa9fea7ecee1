"""What `Agent.run` adds to a task, so that a later call finds it again."""

from __future__ import annotations

import dataclasses
import hashlib
import json
from collections.abc import Iterable, Mapping
from typing import Any, Final

import pydantic
import pydantic_core

from coord.client import TaskSpec
from coord.common.json_hints import without_hints

RETENTION_MS: Final = 14 * 86_400_000  # no shorter than the default for failed runs
# A completed task may lose its payload, so this label keeps a digest of the arguments.
ARGUMENTS_LABEL: Final = "run_arguments"
CONFLICT: Final = "IDEMPOTENCY_CONFLICT"


def run_spec(spec: TaskSpec, digest: str) -> TaskSpec:
    """Return a task as `Agent.run` submits it."""
    return dataclasses.replace(
        spec,
        retention_ms=max(spec.retention_ms, RETENTION_MS),
        labels={**spec.labels, ARGUMENTS_LABEL: digest},
    )


def digest_of(arguments: Mapping[str, Any], payload: bytes) -> str:
    """The payload alone would not do, because the order of a set differs between processes."""
    try:
        data = _canonical(list(arguments.values())).encode()
    except TypeError, ValueError:
        is_raw = [isinstance(one, bytes) for one in arguments.values()] == [True]
        data = payload if is_raw else without_hints(payload)
    return hashlib.sha256(data).hexdigest()[:24]


def _canonical(value: object) -> str:
    return json.dumps(value, sort_keys=True, default=_plain)


def _plain(value: Any) -> object:
    if isinstance(value, set | frozenset):
        return sorted(map(_canonical, value))
    if isinstance(value, pydantic.BaseModel):
        return dict(value)
    if dataclasses.is_dataclass(value):
        return {one.name: getattr(value, one.name) for one in dataclasses.fields(value)}
    if isinstance(value, Iterable) or hasattr(value, "get_secret_value"):
        raise TypeError("only the payload has its content")
    return pydantic_core.to_jsonable_python(value)
