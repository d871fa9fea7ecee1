"""One node in this process whose cluster has rules, and people who call it."""

from __future__ import annotations

import contextvars
import itertools
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from typing import Any

import grpc.aio
from google.protobuf import descriptor_pool
from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from coord.core.auth.queries import guarded
from coord.pb import auth_pb2, cluster_pb2
from coord.security.tokens import Token, TokenKind, new_token
from coord.testing.transport import InMemoryChannel
from tests.support.rpc import LocalNode, local_node
from tests.support.waiting import eventually

ADMIN = new_token(TokenKind.ACCESS)


def connector(node: LocalNode) -> Callable[[], InMemoryChannel]:
    """Each channel has its own peer name, because a node limits failed logins by connection."""
    context, ports = contextvars.copy_context(), itertools.count(1)
    return lambda: InMemoryChannel(node.server.handlers, f"peer:{next(ports)}", context)


def method_of(path: str) -> MethodDescriptor:
    """The descriptor of a method."""
    _, service, name = path.split("/")
    found = descriptor_pool.Default().FindServiceByName(service)  # type: ignore[no-untyped-call]
    method: MethodDescriptor = found.methods_by_name[name]
    return method


def authorization(token: Token | str) -> tuple[str, str]:
    """The metadata that shows a token."""
    return "authorization", f"Bearer {token.text if isinstance(token, Token) else token}"


class Person:
    """Somebody who calls a node. Without a token, that is a stranger."""

    def __init__(
        self, channel: grpc.aio.Channel, token: Token | str = "", namespace: str = ""
    ) -> None:
        self.channel = channel
        self.metadata: tuple[tuple[str, str], ...] = (authorization(token),) if token else ()
        if namespace:
            self.metadata += (("coord-namespace", namespace),)
        self._sequence = 0

    async def call(self, path: str, request: Message | None = None, **metadata: str) -> Any:
        """Make a call, and return the response."""
        method = method_of(path)
        answer = GetMessageClass(method.output_type)
        sent = request or GetMessageClass(method.input_type)()
        more = tuple((name.replace("_", "-"), value) for name, value in metadata.items())
        stub = self.channel.unary_unary(path, type(sent).SerializeToString, answer.FromString)
        return await stub(sent, metadata=(*self.metadata, *more), timeout=10)

    async def open_session(self, ttl_ms: int = 10_000) -> int:
        """The id of a new session."""
        self._sequence += 1
        nonce = f"{id(self)} {self._sequence}".encode()
        request = GetMessageClass(method_of("/coord.v1.Sessions/Open").input_type)(
            ttl_ms=ttl_ms, nonce=nonce, kind="client"
        )
        return int((await self.call("/coord.v1.Sessions/Open", request)).session_id)

    async def create_token(self, **fields: Any) -> tuple[Token, str]:
        """A new token and its id."""
        token = new_token(TokenKind.ACCESS)
        request = auth_pb2.CreateTokenRequest(secret_hash=token.secret_hash, **fields)
        return token, (await self.call("/coord.v1.Auth/CreateToken", request)).id


class Secured:
    """A node with rules. `admin` may do everything."""

    def __init__(self, node: LocalNode) -> None:
        self.node = node
        self.channel = node.stubs.channel
        self.admin = Person(self.channel, ADMIN)
        self.stranger = Person(self.channel)

    async def put_user(
        self, name: str, roles: Iterable[str | tuple[str, str]] = (), **fields: Any
    ) -> None:
        """Make a user, or change one. A role is a name, or a name and a namespace."""
        pairs = [(one, "") if isinstance(one, str) else one for one in roles]
        bindings = [auth_pb2.Binding(role=role, namespace=where) for role, where in pairs]
        request = auth_pb2.PutUserRequest(name=name, bindings=bindings, **fields)
        await self.admin.call("/coord.v1.Auth/PutUser", request)

    async def put_role(self, name: str, *rules: tuple[str, str, bytes, bytes]) -> None:
        """Make a role of (verb, thing, first name, end)."""
        shown = [auth_pb2.Rule(verb=v, thing=t, first=first, end=end) for v, t, first, end in rules]
        await self.admin.call(
            "/coord.v1.Auth/PutRole", auth_pb2.PutRoleRequest(name=name, rules=shown)
        )

    async def person(self, name: str, *roles: str | tuple[str, str], namespace: str = "") -> Person:
        """A new user with these roles, and a token."""
        await self.put_user(name, roles)
        token, _ = await self.admin.create_token(user=name)
        return Person(self.channel, token, namespace)


@asynccontextmanager
async def secured_node(**settings: Any) -> AsyncIterator[Secured]:
    """A node that leads a cluster of one, whose rules hold."""
    async with local_node(admin_token_hash=ADMIN.secret_hash, **settings) as node:
        if "level" in settings:  # only the highest level is raised by itself
            request = cluster_pb2.RaiseLevelRequest(level=settings["level"])
            await Person(node.stubs.channel).call("/coord.v1.Cluster/RaiseLevel", request)
        await eventually(lambda: guarded(node.server.state_machine.state))
        yield Secured(node)
