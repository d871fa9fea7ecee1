"""Suggestions for mistyped task types, for the command line and MCP."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from coord.client.tasks.queues import Queues
from coord.client.tasks.task_types import undeclared
from coord.client.transport.errors import CoordError

_TIMEOUT_MS: Final = 2_000


async def type_warnings(queues: Queues, submitted: Iterable[tuple[str, str]]) -> list[str]:
    """Return warnings about pairs of a queue and a type. Their tasks are already submitted, so a
    failed lookup is not an error."""
    warnings = []
    with suppress(CoordError):
        for queue, name in submitted:
            if not name:
                continue
            types = await queues.task_types(queue, timeout_ms=_TIMEOUT_MS)
            if not types or undeclared(types, queue, name):
                with suppress(CoordError):  # the caller may be restricted to its own queues
                    types = await queues.task_types(timeout_ms=_TIMEOUT_MS)
                warnings.append(undeclared(types, queue, name))
    return [one for one in warnings if one]
