"""Forked processes: what they can use of this client, and what they must not touch.

The threads of gRPC do not survive a fork. Its asynchronous form cannot start again in a child whose
parent has used it: calls hang there, or the child crashes. This is also true when the parent has
closed all its clients, and whatever GRPC_ENABLE_FORK_SUPPORT says. So a child can make clients only
if no ancestor has used one.
"""

from __future__ import annotations

import os

from coord.client.transport.errors import ClientClosedError

_MADE_BEFORE = "the client was created before a fork; create a new one in this process"
_USED_BEFORE = (
    "this process was forked after a coord client was used, which gRPC does not support: fork "
    "before using the first client, or start processes with the spawn method"
)


class _Lineage:
    """The facts known about this process and its ancestors."""

    def __init__(self) -> None:
        self.forks = 0  # from which this process descends; a count costs less than getpid
        self.used_after: int | None = None  # the number of forks when gRPC was first used

    def forked(self) -> None:
        self.forks += 1


_lineage = _Lineage()
if hasattr(os, "register_at_fork"):  # Windows has no fork
    os.register_at_fork(after_in_child=_lineage.forked)


def forks() -> int:
    """Return a number that differs between a parent and a child that was forked after the call."""
    return _lineage.forks


def note_use() -> None:
    """Note that this process uses gRPC from now on."""
    if _lineage.used_after is None:
        _lineage.used_after = _lineage.forks


def check_same_process(made_after: int) -> None:
    """Raise ClientClosedError in a child of the process in which `forks` returned `made_after`."""
    if made_after != _lineage.forks:
        raise ClientClosedError(_USED_BEFORE if _is_spoiled() else _MADE_BEFORE, "FORKED")


def check_new() -> None:
    """Raise ClientClosedError where a new client cannot work."""
    if _is_spoiled():
        raise ClientClosedError(_USED_BEFORE, "FORKED")


def _is_spoiled() -> bool:
    return _lineage.used_after not in {None, _lineage.forks}
