"""The authorities of a cluster, as a node tells them to somebody who has only a token.

The first connection trusts the certificate that the node shows, whoever that is. Of what comes over
it, only the authority counts whose fingerprint is in the token. A second connection trusts that one
alone, and gets all authorities of the cluster. So nobody between the two sides can add another."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import ssl
from enum import StrEnum
from functools import partial
from typing import Any, Final, NamedTuple

import grpc
import grpc.aio

from coord.client.transport.errors import (
    CoordError,
    UnauthenticatedError,
    UnavailableError,
    from_rpc_error,
    no_trust,
)
from coord.pb import auth_pb2 as pb
from coord.security.channels import DIRECT, Pem, Security, aio_channel
from coord.security.identity import NODE_NAME
from coord.security.proxies import Proxy, host_of, proxy_for
from coord.security.tokens import fingerprints_in

GET_ROOTS: Final = "/coord.v1.Auth/GetRoots"
_ALPN: Final = ["h2"]  # gRPC ends connections without it
_OPTIONS: Final = (
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.max_receive_message_length", 256 * 1024),
)


class Speaks(StrEnum):
    """What a port speaks."""

    NOTHING = "nothing"  # nobody listens, or there is no answer
    PLAIN = "plain"  # something, but no TLS
    TLS = "tls"


class Greeting(NamedTuple):
    """What a port speaks, and the certificate that it shows (PEM)."""

    speaks: Speaks
    leaf: bytes = b""


async def greet(address: str, timeout_s: float, *, direct: bool = False) -> Greeting:
    """Look what speaks at `address` (host:port). Nothing secret is sent there. The connection takes
    the same route as gRPC's; `direct` bypasses any proxy."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_alpn_protocols(_ALPN)
    proxy = None if direct else proxy_for(address)
    try:
        async with asyncio.timeout(timeout_s):
            writer = await _connect(address, proxy, context)
    except ssl.SSLError as error:
        return Greeting(_refused(error))
    except OSError, OverflowError, asyncio.IncompleteReadError, asyncio.LimitOverrunError:
        return Greeting(Speaks.NOTHING)
    shown: bytes | None = writer.get_extra_info("ssl_object").getpeercert(True)
    writer.transport.abort()
    with contextlib.suppress(OSError):
        await writer.wait_closed()
    return Greeting(Speaks.TLS, ssl.DER_cert_to_PEM_cert(shown).encode() if shown else b"")


async def _connect(
    address: str, proxy: Proxy | None, context: ssl.SSLContext
) -> asyncio.StreamWriter:
    """Open a TLS connection, directly or through an HTTP CONNECT tunnel."""
    if proxy is None:
        host, port = host_of(address), int(address.rpartition(":")[2])
        _, writer = await asyncio.open_connection(
            host, port, ssl=context, server_hostname=NODE_NAME
        )
        return writer
    request = f"CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n"
    if proxy.login:
        login = base64.b64encode(proxy.login.encode()).decode()
        request += f"Proxy-Authorization: Basic {login}\r\n"
    reader, writer = await asyncio.open_connection(proxy.host.strip("[]"), proxy.port)
    with contextlib.ExitStack() as on_failure:
        on_failure.callback(writer.transport.abort)
        writer.write(f"{request}\r\n".encode())
        response = await reader.readuntil(b"\r\n\r\n")
        if not response.partition(b" ")[2].startswith(b"2"):
            raise ConnectionRefusedError("the proxy refused the tunnel")
        await writer.start_tls(context, server_hostname=NODE_NAME)
        on_failure.pop_all()
    return writer


def _refused(error: ssl.SSLError) -> Speaks:
    if isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError):
        return Speaks.NOTHING
    return Speaks.TLS if "ALERT" in (error.reason or "") else Speaks.PLAIN


async def roots_of(
    address: str,
    fingerprint: str,
    *,
    own: Pem | None = None,
    timeout_s: float = 5.0,
    server_name: str = NODE_NAME,
    direct: bool = False,
) -> bytes:
    """Return the certificates of the authorities that the cluster at `address` trusts (PEM).

    `fingerprint` is that of the token. `own` has the certificate of the caller, which nodes may
    demand. Raises UnavailableError, which may be retryable, and UnauthenticatedError."""
    own = own or Pem(b"")
    greeting = await _greeted(address, timeout_s, direct=direct)
    ask = partial(ask_roots, address, server_name=server_name, direct=direct)
    try:
        told = await ask(greeting.leaf, own, timeout_s)
    except UnauthenticatedError:
        if await greet(address, timeout_s, direct=direct) == greeting:
            raise
        message = f"the certificate of the node at {address} changed while connecting"
        raise UnavailableError(message, "UNREACHABLE", retryable=True) from None
    known = matching(told, fingerprint)
    if not known:
        raise no_trust(
            f"the node at {address} belongs to a different cluster than the token: check the "
            "endpoints, or get a new token"
        )
    return await ask(known, own, timeout_s)


def naming_proxy(error: CoordError, address: str) -> CoordError:
    """Return the error of a failed connection to `address`, extended by its proxy if it has one."""
    proxy = proxy_for(address)
    if proxy is None or error.reason != "UNREACHABLE" or error.message.endswith(proxy.explain("")):
        return error
    return UnavailableError(proxy.explain(error.message), error.reason, retryable=True)


def matching(roots: bytes, fingerprint: str) -> bytes:
    """Return those of the certificates (PEM) that have this fingerprint; empty if none has."""
    return b"".join(pem for own, pem in fingerprints_in(roots) if own == fingerprint)


async def ask_roots(
    address: str,
    trusted: bytes,
    own: Pem,
    timeout_s: float,
    *,
    server_name: str = NODE_NAME,
    direct: bool = False,
) -> bytes:
    """Return the authorities that a node names, if its certificate is from a trusted one. Raises
    CoordError."""
    security = Security(Pem(trusted, own.certificate, own.key), server_name)
    options = (*_OPTIONS, *DIRECT) if direct else _OPTIONS
    async with aio_channel(address, options, security) as channel:
        get_roots: Any = channel.unary_unary(
            GET_ROOTS,
            request_serializer=pb.GetRootsRequest.SerializeToString,
            response_deserializer=pb.GetRootsResponse.FromString,
        )
        try:
            reply: pb.GetRootsResponse = await get_roots(pb.GetRootsRequest(), timeout=timeout_s)
        except grpc.aio.AioRpcError as error:
            raise from_rpc_error(error) from None
    return reply.roots


async def unverified_fingerprint(address: str, timeout_s: float = 5.0) -> str:
    """Return the fingerprint of the authority that a node tells. Somebody has to compare it before
    it means anything. Raises CoordError."""
    greeting = await _greeted(address, timeout_s)
    told = await ask_roots(address, greeting.leaf, Pem(b""), timeout_s)
    return next((fingerprint for fingerprint, _ in fingerprints_in(told)), "")


async def _greeted(address: str, timeout_s: float, *, direct: bool = False) -> Greeting:
    """Return the greeting of a node that has TLS. Raises CoordError."""
    greeting = await greet(address, timeout_s, direct=direct)
    if greeting.speaks is Speaks.NOTHING:
        error = UnavailableError(f"no node answers at {address}", "UNREACHABLE", retryable=True)
        raise error if direct else naming_proxy(error, address)
    if greeting.speaks is Speaks.PLAIN:
        raise no_trust(
            f"the node at {address} does not use TLS, so the credentials were not sent: omit "
            "them, or secure the node"
        )
    return greeting
