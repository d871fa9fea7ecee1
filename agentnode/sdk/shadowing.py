"""Refuses an option, such as a map's `window=`, that has the name of one of the function's own
parameters. That parameter would silently get its default."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Iterable, Sequence
from typing import Any, cast

from agentnode.handler.draft import current, is_drawing
from agentnode.handler.parenthood import is_caller_spared
from agentnode.sdk.signature import TaskSignature


def refuse_shadowing(
    name: str, signature: TaskSignature, method: str, args: Sequence[Any], options: Iterable[str]
) -> None:
    """Raise TypeError if one of the options names a parameter that `args` leave unbound."""
    for one in signature.parameters[len(args) :]:
        if one.name not in options:
            continue
        by_position = "" if one.kind is one.KEYWORD_ONLY else ", or pass it by position"
        text = (
            f"{one.name}= is an option of {method}(), so the parameter {one.name!r} of {name!r}"
            f" does not get it: rename the parameter{by_position}"
        )
        if not is_caller_spared():
            raise TypeError(text)
        if is_drawing():
            current().warn(text)


def unshadowed[F: Callable[..., Any]](method: F) -> F:
    """Check the calls of a workflow's method, whose keyword-only parameters are options."""
    options = frozenset(method.__kwdefaults__ or ())

    @functools.wraps(method)
    def checked(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        refuse_shadowing(self.name, self._signature, method.__name__, args, options & kwargs.keys())
        return method(self, *args, **kwargs)

    is_async = inspect.iscoroutinefunction(method)
    return cast("F", inspect.markcoroutinefunction(checked) if is_async else checked)
