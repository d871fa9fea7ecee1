"""The methods of the HTTP API, found in the proto descriptors. A new method needs no code here,
unless it acquires something for its caller's session."""

from __future__ import annotations

import importlib
import pkgutil
import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from typing import Any, Final

from google.protobuf.message_factory import GetMessageClass

from coord import pb
from coord.client.transport.channel import ClientMethod

_REQUEST_HEADER: Final = "coord.v1.RequestHeader"
# A method that is not recognized here counts as a write, which is the safe mistake.
_READ: Final = re.compile(
    r"(Get|List|Read|Wait|Explain|Find|Observe|Await|Diagnose|WhoAmI|Results|History|QueueStats"
    r"|Status|NodeStatus|NodeDigest|BackupBarrier|Count)([A-Z].*)?"
)
_TIED_TO_SESSION: Final = (
    *("/coord.v1.Tasks/Claim", "/coord.v1.Scheduling/SetWorker", "/coord.v1.TaskTypes/Declare"),
    *("/coord.v1.Locks/Acquire", "/coord.v1.Locks/Join", "/coord.v1.Locks/Leave"),
)
_PUBLIC: Final = ("/coord.v1.Auth/Login", "/coord.v1.Auth/GetRoots")


@dataclass(frozen=True, slots=True)
class ApiMethod:
    """A unary method. A `public` one needs no credentials. With `has_header`, its request can name
    a session. With `needs_session` it must, because what it acquires lasts as long as that."""

    descriptor: Any
    call: ClientMethod[Any, Any]
    reads: bool
    public: bool
    has_header: bool
    needs_session: bool

    @property
    def path(self) -> str:
        return self.call.path


@cache
def descriptors() -> dict[str, Any]:
    """Return the descriptor of every method in the proto files, by its gRPC path."""
    return dict(_descriptors())


@cache
def api_methods() -> dict[str, ApiMethod]:
    """Return the unary methods of coord.v1 by their paths."""
    return {
        path: _method(path, one)
        for path, one in descriptors().items()
        if path.startswith("/coord.") and not (one.client_streaming or one.server_streaming)
    }


def client_method(path: str) -> ClientMethod[Any, Any]:
    """Return how the client calls the method with this path."""
    one = descriptors()[path]
    request, response = GetMessageClass(one.input_type), GetMessageClass(one.output_type)
    is_about_caller = path.startswith("/coord.v1.Auth/")
    is_shared = _READ.fullmatch(one.name) is not None and not is_about_caller
    return ClientMethod(path, request, response, alone=not is_shared, bulky=is_shared)


def _descriptors() -> Iterator[tuple[str, Any]]:
    for module in pkgutil.iter_modules(pb.__path__):
        if module.name.endswith("_pb2"):
            file = importlib.import_module(f"{pb.__name__}.{module.name}").DESCRIPTOR
            for service in file.services_by_name.values():
                for method in service.methods:
                    yield f"/{service.full_name}/{method.name}", method


def _method(path: str, descriptor: Any) -> ApiMethod:
    header = descriptor.input_type.fields_by_name.get("header")
    has_header = header is not None and header.message_type.full_name == _REQUEST_HEADER
    return ApiMethod(
        descriptor,
        client_method(path),
        reads=_READ.fullmatch(descriptor.name) is not None,
        public=path in _PUBLIC,
        has_header=has_header,
        needs_session=path in _TIED_TO_SESSION,
    )
