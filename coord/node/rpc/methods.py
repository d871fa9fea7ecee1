"""The method table of a node.

A method that only executes a command follows from the command's row in the codec. Services provide
the reads, and replace the methods of commands that need more, such as waiting."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

from coord.node.codec.kinds import ROWS
from coord.node.codec.row import PROTO_METHODS
from coord.node.rpc.call import Method, Service
from coord.node.rpc.defaults import with_defaults
from coord.node.rpc.services.context import Backend
from coord.node.rpc.services.pointer_guard import guarded


class UnservedMethodError(Exception):
    """Nothing serves a method of the proto files: a bug, reported at startup."""


def method_table(backend: Backend, services: Iterable[Service]) -> dict[str, Method]:
    """Return all unary methods by their paths. Raises UnservedMethodError."""
    methods = {
        row.path: Method(row.path, partial(backend.write, row.kind), needs=None, writes=True)
        for row in ROWS.values()
        if row.path
    }
    methods.update({one.path: guarded(one) for service in services for one in service.methods()})
    unary = {path for path, one in PROTO_METHODS.items() if not one.server_streaming}
    if unserved := unary - methods.keys():
        raise UnservedMethodError(
            f"nothing serves {', '.join(sorted(unserved))}: name the method in the `Access.action` "
            "of a command, or add it to a service"
        )
    return {path: with_defaults(backend, one) for path, one in methods.items()}
