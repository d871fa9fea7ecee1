"""The application's classes whose objects are not data, like the clients of a library."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Final

# Unlike a table of classes, an attribute survives `dataclass(slots=True)`, which copies the class.
_MARK: Final = "__agentnode_service__"


def service[C: type](kind: C, /) -> C:
    """Mark a class and its subclasses as services, whose objects are not part of a step's data.
    A step may then change their attributes, for example to refresh a token or to fill a cache, and
    their settings may differ in a replay.

    A replay does not repeat such changes, and does not tell two objects of the class apart. So keep
    a run's own state out of a service, and pass whatever identifies a call as an argument.
    """
    if not isinstance(kind, type):
        raise TypeError(
            f"agentnode.service takes a class, not a {type(kind).__name__}: write"
            " @agentnode.service above the class statement"
        )
    setattr(kind, _MARK, True)
    _is_marked.cache_clear()
    return kind


@lru_cache(4_096)
def _is_marked(kind: type) -> bool:
    return any(_MARK in vars(base) for base in kind.__mro__)


is_service: Final[Callable[[type], bool]] = _is_marked
"""Returns whether a class or one of its bases is marked."""


def service_remedy(kind: type) -> str:
    """Return the advice for an error about the attributes of one of the application's classes."""
    return (
        f"If {kind.__name__} is a client or a service, whose attributes do not belong to the run,"
        " mark the class with @agentnode.service. A resumed run does not get back what steps have"
        " changed in a service"
    )
