"""The routes of etcd's JSON gateway, and how each reaches the cluster."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing
from enum import Enum, auto
from functools import partial
from typing import Any, Final

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route
from starlette.types import Receive, Scope, Send

from coord.client.keys.confinement import confine
from coord.client.keys.leases import confine_lease
from coord.client.transport.errors import CoordError, UnimplementedError
from coord.pb.etcd_rpc_pb2 import LeaseRevokeRequest
from coord.web.api.calls import converted, json_response
from coord.web.api.json_reader import read_message, read_messages
from coord.web.api.methods import client_method
from coord.web.api.operations import reach_a_node
from coord.web.callers import (
    check_writable,
    client_for,
    json_body,
    login_client,
    reader_of,
    while_connected,
)
from coord.web.context import web_of
from coord.web.errors import invalid
from coord.web.etcd import streams
from coord.web.etcd.answers import ResultStream, error_response, message_json

VERSION: Final = '{"etcdserver":"3.5.13","etcdcluster":"3.5.0"}'
_MAX_STREAMED_REQUESTS: Final = 1_000
_LONGEST_WAIT_MS: Final = 30 * 86_400_000


class Kind(Enum):
    """How a method is called."""

    READ = auto()
    LOGIN = auto()
    WRITE = auto()  # deduplicated in this process's session, so it is retried across a failover
    WRITE_ONCE = auto()
    REPEATABLE = auto()
    WAIT = auto()  # repeatable, and without a time limit
    KEEP_ALIVE = auto()
    WATCH = auto()
    OBSERVE = auto()


METHODS: Final = {
    "kv/range": ("/etcdserverpb.KV/Range", Kind.READ),
    "kv/put": ("/etcdserverpb.KV/Put", Kind.WRITE),
    "kv/deleterange": ("/etcdserverpb.KV/DeleteRange", Kind.WRITE),
    "kv/txn": ("/etcdserverpb.KV/Txn", Kind.WRITE),
    "kv/compaction": ("/etcdserverpb.KV/Compact", Kind.WRITE),
    "watch": ("/etcdserverpb.Watch/Watch", Kind.WATCH),
    "lease/grant": ("/etcdserverpb.Lease/LeaseGrant", Kind.WRITE),
    "lease/revoke": ("/etcdserverpb.Lease/LeaseRevoke", Kind.WRITE),
    "lease/keepalive": ("/etcdserverpb.Lease/LeaseKeepAlive", Kind.KEEP_ALIVE),
    "lease/timetolive": ("/etcdserverpb.Lease/LeaseTimeToLive", Kind.READ),
    "lease/leases": ("/etcdserverpb.Lease/LeaseLeases", Kind.READ),
    "kv/lease/revoke": ("/etcdserverpb.Lease/LeaseRevoke", Kind.WRITE),
    "kv/lease/timetolive": ("/etcdserverpb.Lease/LeaseTimeToLive", Kind.READ),
    "kv/lease/leases": ("/etcdserverpb.Lease/LeaseLeases", Kind.READ),
    "cluster/member/list": ("/etcdserverpb.Cluster/MemberList", Kind.READ),
    "maintenance/alarm": ("/etcdserverpb.Maintenance/Alarm", Kind.READ),
    "maintenance/status": ("/etcdserverpb.Maintenance/Status", Kind.READ),
    "auth/authenticate": ("/etcdserverpb.Auth/Authenticate", Kind.LOGIN),
    "lock/lock": ("/v3lockpb.Lock/Lock", Kind.WAIT),
    "lock/unlock": ("/v3lockpb.Lock/Unlock", Kind.WRITE_ONCE),
    "election/campaign": ("/v3electionpb.Election/Campaign", Kind.WAIT),
    "election/proclaim": ("/v3electionpb.Election/Proclaim", Kind.WRITE_ONCE),
    "election/leader": ("/v3electionpb.Election/Leader", Kind.READ),
    "election/observe": ("/v3electionpb.Election/Observe", Kind.OBSERVE),
    "election/resign": ("/v3electionpb.Election/Resign", Kind.REPEATABLE),
}
"""The gRPC method behind each path below /v3/."""

_STREAMS: Final = {
    Kind.KEEP_ALIVE: streams.keep_alive,
    Kind.WATCH: streams.watch,
    Kind.OBSERVE: streams.observe,
}
_CHANGE_NOTHING: Final = (Kind.READ, Kind.LOGIN, Kind.WATCH, Kind.OBSERVE)


def routes() -> list[Route]:
    """Return the routes of the gateway."""
    return [
        Route("/v3/{name:path}", _Gateway(), methods=["POST"]),
        Route("/v3beta/{name:path}", _Gateway(), methods=["POST"]),
        Route("/version", _version),
        Route("/health", _health),
    ]


class _Gateway:
    """An ASGI endpoint, so that it also sees the errors of a stream that has not started."""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            response = await _serve(Request(scope, receive))
            await response(scope, receive, send)
        except CoordError as error:
            await error_response(error)(scope, receive, send)


async def _serve(request: Request) -> Response:
    name = request.path_params["name"]
    if name not in METHODS:
        raise UnimplementedError(f"coord does not serve /v3/{name[:100]}", "UNIMPLEMENTED")
    path, kind = METHODS[name]
    if kind not in _CHANGE_NOTHING:
        check_writable(request)
    method, body = client_method(path), await json_body(request, is_public=kind is Kind.LOGIN)
    if kind in _STREAMS:
        read_all = partial(read_messages, body, method.request, _MAX_STREAMED_REQUESTS)
        messages = await converted(len(body), read_all)
        if not messages or (kind is Kind.OBSERVE and len(messages) > 1):
            raise invalid("the body must contain the request, as JSON")
        results = _results(request, method, kind, messages)
        return ResultStream(web_of(request).streams, results, reader_of(request))
    read = partial(read_message, body, method.request, ignore_unknown=True)
    reply = await _call(request, method, kind, await converted(len(body), read))
    return json_response(await converted(reply.ByteSize(), partial(message_json, reply)))


async def _call(request: Request, method: streams.Method, kind: Kind, message: Any) -> Any:
    lease = login_client(request, message.name) if kind is Kind.LOGIN else client_for(request)
    async with lease as client:
        core = client._core
        confine(core, message)
        if isinstance(message, LeaseRevokeRequest) or getattr(message, "keys", False):
            await confine_lease(core, message.ID, None)
        if kind in {Kind.READ, Kind.LOGIN}:
            return await core.read(method, message, None)
        if kind is Kind.WRITE:
            return await core.writer.write_with_metadata(method, message, core.deadline(None))
        if kind is Kind.WAIT:
            deadline = core.deadline(None, wait_ms=_LONGEST_WAIT_MS)
            call = core.caller.call(method, message, deadline, wait_ms=_LONGEST_WAIT_MS)
            return await while_connected(request, call, reads=False)
        repeatable = kind is Kind.REPEATABLE
        return await core.caller.call(method, message, core.deadline(None), repeatable=repeatable)


async def _results(
    request: Request, method: streams.Method, kind: Kind, messages: list[Any]
) -> AsyncGenerator[str | None]:
    async with (
        client_for(request) as client,
        aclosing(_STREAMS[kind](client, method, messages)) as responses,
    ):
        for message in messages:
            confine(client._core, message)
        async for one in responses:
            yield one and await converted(one.ByteSize(), partial(message_json, one))


async def _version(request: Request) -> Response:
    return json_response(VERSION)


async def _health(request: Request) -> Response:
    try:
        await reach_a_node(web_of(request))
    except CoordError:
        return Response('{"health":"false"}\n', 503, media_type="application/json")
    return json_response('{"health":"true"}')
