"""The arguments of maps in workflow functions: which of them are lists, and whether they fit."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from agentnode.handler.results import Item
from agentnode.sdk.signature import TaskSignature
from coord.workflow.builder import each
from coord.workflow.expressions import Items


def with_lists(
    name: str,
    signature: TaskSignature,
    args: Sequence[Any],
    kwargs: Mapping[str, Any],
    *,
    batched: bool = False,
) -> tuple[list[Any], dict[str, Any]]:
    """Return the arguments of a map with the first one as a list of items, and with literal lists
    as plain data. Raises TypeError for a list whose items the function cannot take."""
    first, *others = args
    given = [each(first), *others]
    try:
        names = signature.names_of(given, kwargs)
        found = {
            parameter: _checked(signature, parameter, one, batched)
            if isinstance(one, Items)
            else one
            for parameter, one in names.items()
        }
    except TypeError as error:
        raise TypeError(f"{name}: {error}") from None
    return [*found.values()][: len(given)], {one: found[one] for one in kwargs}


def _checked(signature: TaskSignature, parameter: str, items: Items, batched: bool) -> Items:
    over = items.over
    if isinstance(over, str) or "flatten" in over:
        return items
    if signature.annotation(parameter) is bytes:
        raise TypeError(
            f"{parameter!r} takes bytes, but this list is JSON: let a task commit the bytes with"
            " Result(..., items=...), and map over its .items"
        )
    if "value" not in over:
        return items
    if any(isinstance(one, Item) for one in over["value"]):
        raise TypeError("an Item must be committed by a task: return Result(..., items=...)")
    if batched:
        return each(signature.as_json(parameter, over["value"]))
    return each([signature.as_json(parameter, one) for one in over["value"]])
