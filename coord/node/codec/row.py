"""The rows of the command table: the number of a command in the log, and the conversion of its
request and its reply.

Each domain has a module with its own `Kind` and `ROWS`; `coord.node.codec.kinds` lists them.
`row_of` makes a row from the declaration of a command and from the proto files."""

from __future__ import annotations

import dataclasses
import importlib
import pkgutil
from collections.abc import Callable, Iterator
from enum import IntEnum
from typing import Any, Final

from google.protobuf.descriptor import FieldDescriptor, MethodDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from coord import pb
from coord.common.records import NamedTuple
from coord.core.base.refusal import Rejected
from coord.core.base.request import Done
from coord.core.batch import Command
from coord.core.domains import REGISTRY
from coord.node.codec.compressed import Compressible, with_compressed
from coord.node.codec.lookup import ReplyBuilder, header_only


class KindError(Exception):
    """A row conflicts with another, the core or a proto file: a bug, reported at startup."""


class Kind(IntEnum):
    """The number of a command in the log. Each domain has a subclass for its own commands.

    A number is permanent: it is never reused and never changes its meaning. A new command gets a
    free number. A node stops if it does not know a number (UnknownCommandError)."""


Decoder = Callable[[Any], Command]
"""A function that makes the command from a parsed request message. Raises DecodeError or
UnknownCommandError."""


class Counted(NamedTuple):
    """A list in a request whose length is checked before its items are decoded. `refusal` is
    returned if it is longer than `limit`; None means the default refusal."""

    field: str
    limit: int
    refusal: Rejected | None = None


MAX_PARTS: Final = 8_192
"""The maximum number of messages and texts in the lists of most requests, at any depth. No request
within its limits has more."""


class KindRow(NamedTuple):
    """One kind of command. `request` is the message whose bytes are in the log entry. `decode`
    makes a `command` from it. `encode` makes the response; None means a response of the etcd API.
    `path` is the gRPC method that takes this request, or empty if only nodes create the command.

    `level` is the feature level that introduced the command, or 0 for the first commands. A
    leader does not propose a command before its level is reached. (RAISE_LEVEL is the exception,
    because it raises the level. The leader proposes it only when the builds of all members know
    it.)"""

    kind: Kind
    request: type[Message]
    command: type
    decode: Decoder
    encode: ReplyBuilder | None
    level: int = 0
    counted: tuple[Counted, ...] = ()
    max_parts: int = MAX_PARTS
    path: str = ""
    compressible: Compressible | None = None


def _methods() -> Iterator[tuple[str, MethodDescriptor]]:
    for module in pkgutil.iter_modules(pb.__path__):
        if module.name.endswith("_pb2"):
            file = importlib.import_module(f"{pb.__name__}.{module.name}").DESCRIPTOR
            for service in file.services_by_name.values():
                for method in service.methods:
                    yield f"/{service.full_name}/{method.name}", method


PROTO_METHODS: Final = dict(_methods())
"""Every method in the proto files, by its path."""


def row_of(
    kind: Kind,
    command: type,
    decode: Decoder | None = None,
    encode: ReplyBuilder | None = None,
    *,
    reply: type = Done,
    request: type[Message] | None = None,
    level: int = 0,
    counted: tuple[Counted, ...] = (),
    max_parts: int = MAX_PARTS,
    compressible: Compressible | None = None,
) -> KindRow:
    """Return the row of a command. Its `Access.action` names the gRPC method, which determines the
    request and the response. A command that only nodes create passes `request` and `encode`.

    Without `decode`, the request must have the same fields as the command. Without `encode`, each
    field of the response must be a field of the class `reply`. Raises KindError otherwise."""
    path = ""
    if request is None:
        if command not in REGISTRY.commands:
            raise KindError(f"no domain in the core: {command.__name__}")
        path = f"/{REGISTRY.commands[command].access.action}"
        if path not in PROTO_METHODS:
            raise KindError(f"the action of {command.__name__} is not in the proto files: {path}")
        method = PROTO_METHODS[path]
        request = GetMessageClass(method.input_type)
        if encode is None and not path.startswith("/etcdserverpb."):
            encode = _encoder(GetMessageClass(method.output_type), reply)
    elif encode is None:
        raise KindError(f"{command.__name__} has no gRPC method, so its row needs `encode`")
    decode = decode or _decoder(request, command)
    if compressible is not None:
        decode = with_compressed(decode, compressible)
    return KindRow(
        kind, request, command, decode, encode, level, counted, max_parts, path, compressible
    )


def _decoder(request: type[Message], command: type) -> Decoder:
    """Generate a function that copies each field of a request to the field of the same name."""
    fields = _fields_of(request)
    names = [field.name for field in dataclasses.fields(command) if field.init]
    if unmatched := fields.keys() ^ set(names):
        raise KindError(
            f"{request.__name__} and {command.__name__} differ in {', '.join(sorted(unmatched))}: "
            "use the same names, or pass `decode`"
        )
    values = ", ".join(_value_of(fields[name]) for name in names)
    source = f"lambda m: command({values})"
    decode: Decoder = eval(source, {"command": command})  # noqa: S307
    return decode


def _value_of(field: FieldDescriptor) -> str:
    """Return the expression that reads a field of the message `m`. A map becomes a dict, a list
    becomes a tuple, and an optional field that is not set becomes None."""
    value, inner = f"m.{field.name}", field.message_type
    if inner is not None:
        if inner.GetOptions().map_entry and inner.fields_by_name["value"].message_type is None:
            return f"dict({value})"
        raise KindError(f"{field.full_name} contains a message: pass `decode`")
    if field.is_repeated:
        return f"tuple({value})"
    return f"{value} if m.HasField({field.name!r}) else None" if field.has_presence else value


def _encoder(response: type[Message], reply: Any) -> ReplyBuilder:
    """Generate a function that fills each field of a response from the field of the same name."""
    names = _fields_of(response).keys()
    if not names:
        return header_only(response)
    if missing := names - set(reply._fields):
        raise KindError(
            f"{reply.__name__} lacks {', '.join(sorted(missing))} of {response.__name__}: "
            "pass a `reply` with these fields, or `encode`"
        )
    values = ", ".join(f"{name}=reply.{name}" for name in names)
    source = f"lambda command, reply, lookup: response({values})"
    encode: ReplyBuilder = eval(source, {"response": response})  # noqa: S307
    return encode


def _fields_of(message: Any) -> dict[str, FieldDescriptor]:
    return {field.name: field for field in message.DESCRIPTOR.fields if field.name != "header"}
