"""The first start of a node that joins a cluster with a token.

The node draws its key, asks a member to sign a certificate for it, and keeps all that it needs in
one directory: coord.toml, tls/ and later data/. From then on it starts without the token."""

from __future__ import annotations

import asyncio
import os
import socket
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import grpc
import grpc.aio
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec

from coord.client.transport.errors import CoordError, from_rpc_error
from coord.client.transport.roots import roots_of
from coord.client.transport.wording import HUNG_UP
from coord.common.textfiles import read_pem
from coord.node.config import DEFAULT_CLIENT_PORT, PEER_PORT_OFFSET, with_port
from coord.node.provision.configuration import CONFIGURATION_FILE, TLS_DIRECTORY, NodeConfiguration
from coord.pb import auth_pb2 as pb
from coord.security.authority import private_pem
from coord.security.channels import DIRECT, Pem, Security, aio_channel
from coord.security.node_files import CERTIFICATE_FILE, KEY_FILE, ROOTS_FILE, identity_of
from coord.security.private_files import PUBLIC, replace_file
from coord.security.signing import load_key, request_for
from coord.security.tokens import Token, TokenKind, token_in

PATIENCE_S: Final = 30.0
_CALL_S: Final = 10.0
_AGAIN_S: Final = 0.5
_HUNG_UP_S: Final = 2.0
_NEEDS_CERTIFICATE: Final = (
    "the cluster requires client certificates, and a new node does not have one yet: create its "
    "files with `coord init --add` (docs/operations/security.md)"
)
_JOIN: Final = "/coord.v1.Auth/Join"
_ANY_HOSTS: Final = ("0.0.0.0", "[::]")
_DATA_MARK: Final = "IDENTITY"  # what each data directory has


class JoinError(Exception):
    """A node that could not join. The message is one line that says what to do."""


@dataclass(frozen=True, slots=True)
class Newcomer:
    """What the operator says about a node that joins. What is empty is found out: the id stands in
    the token, and the address is the one from which this machine reaches the cluster."""

    directory: Path
    node_id: str = ""
    listen: str = ""
    peer_listen: str = ""


@dataclass(frozen=True, slots=True)
class _Places:
    """Where a node listens, and where others reach it."""

    listen: str
    peer_listen: str
    address: str
    peer_address: str


def join(text: str, newcomer: Newcomer, patience_s: float = PATIENCE_S) -> Path:
    """Return the configuration of the node. If there is none yet, get a certificate with the token
    in `text`. Raises JoinError."""
    configuration = newcomer.directory / CONFIGURATION_FILE
    if configuration.exists():
        return configuration
    if (newcomer.directory / _DATA_MARK).exists():
        raise JoinError(
            f"{newcomer.directory} already contains a node's data; use a different --data-dir"
        )
    try:
        token = token_in(text)
    except ValueError as error:
        raise JoinError(str(error)) from None
    if token.kind is not TokenKind.JOIN or not token.endpoints:
        raise JoinError(
            "this is a client token; create a join token with: coord token create --node ID"
        )
    try:
        asyncio.run(_join(token, newcomer, patience_s))
    except OSError as error:
        raise JoinError(f"{error.filename or newcomer.directory}: {error.strerror}") from None
    return configuration


async def _join(token: Token, newcomer: Newcomer, patience_s: float) -> None:
    """Ask one member after another, and again as long as that may help."""
    key = _own_key(newcomer.directory / TLS_DIRECTORY)
    begun = time.monotonic()
    deadline = begun + patience_s
    while True:
        for endpoint in token.endpoints:
            try:
                places = _places_of(newcomer, endpoint)
                reply = await _ask(endpoint, token, newcomer.node_id, places, key)
            except CoordError as error:
                if error.message == HUNG_UP and time.monotonic() > begun + _HUNG_UP_S:
                    raise JoinError(_NEEDS_CERTIFICATE) from None
                if not error.retryable or time.monotonic() > deadline:
                    raise JoinError(str(error)) from None
            else:
                return _keep(newcomer.directory, places, reply)
        await asyncio.sleep(_AGAIN_S)


async def _ask(
    endpoint: str, token: Token, node_id: str, places: _Places, key: ec.EllipticCurvePrivateKey
) -> pb.JoinResponse:
    roots = await roots_of(endpoint, token.fingerprint, direct=True)
    request = pb.JoinRequest(
        secret=token.secret,
        node_id=node_id,
        address=places.address,
        peer_address=places.peer_address,
        certificate_request=request_for(key),
    )
    async with aio_channel(endpoint, DIRECT, Security(Pem(roots))) as channel:
        call: Any = channel.unary_unary(
            _JOIN,
            request_serializer=pb.JoinRequest.SerializeToString,
            response_deserializer=pb.JoinResponse.FromString,
        )
        try:
            reply: pb.JoinResponse = await call(request, timeout=_CALL_S)
        except grpc.aio.AioRpcError as error:
            raise from_rpc_error(error) from None
    return reply


def _own_key(folder: Path) -> ec.EllipticCurvePrivateKey:
    """Return the key of this node. It is kept before it is used, because the token is bound to it:
    a node that was interrupted can ask again."""
    path = folder / KEY_FILE
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    if path.exists():
        return load_key(read_pem(path))
    key = ec.generate_private_key(ec.SECP256R1())
    replace_file(path, private_pem(key))
    return key


def _places_of(newcomer: Newcomer, endpoint: str) -> _Places:
    listen = newcomer.listen
    own_host = _own_host(endpoint)
    if not listen:
        loopback = own_host.startswith(("127.", "[::1"))
        any_host = own_host if loopback else _ANY_HOSTS[own_host.startswith("[")]
        listen = f"{any_host}:{DEFAULT_CLIENT_PORT}"
    peer_listen = newcomer.peer_listen or with_port(listen, PEER_PORT_OFFSET)
    for option, address in (("--listen", listen), ("--peer-listen", peer_listen)):
        _require_free(option, address)
    return _Places(
        listen, peer_listen, _reachable(listen, own_host), _reachable(peer_listen, own_host)
    )


def _own_host(endpoint: str) -> str:
    """Return the address of this machine towards a member. Nothing is sent."""
    host, _, port = endpoint.rpartition(":")
    found = socket.getaddrinfo(host.strip("[]"), int(port), type=socket.SOCK_DGRAM)
    family, kind, protocol, _, place = found[0]
    with socket.socket(family, kind, protocol) as probe:
        probe.connect(place)
        own = str(probe.getsockname()[0])
    return f"[{own}]" if family == socket.AF_INET6 else own


def _reachable(listen: str, own_host: str) -> str:
    host, _, port = listen.rpartition(":")
    return f"{own_host}:{port}" if host in _ANY_HOSTS else listen


def _require_free(option: str, address: str) -> None:
    host, _, port = address.rpartition(":")
    family = socket.AF_INET6 if host.startswith("[") else socket.AF_INET
    try:
        socket.create_server((host.strip("[]"), int(port)), family=family).close()
    except OSError as error:
        raise JoinError(
            f"cannot listen on {address}: {_reason(error)}; choose another address with {option}"
        ) from None


def _reason(error: OSError) -> str:
    """Return what the system says, without what Python adds to it."""
    return os.strerror(error.errno) if error.errno and error.errno > 0 else str(error)


def _keep(directory: Path, places: _Places, reply: pb.JoinResponse) -> None:
    """Write the files. The configuration comes last: it says that the node has joined."""
    identity = identity_of(x509.load_pem_x509_certificate(reply.certificate))
    if identity is None:
        raise JoinError("the cluster issued a certificate without an identity")
    configuration = NodeConfiguration(
        reply.cluster_id,
        identity.name,
        tuple(f"{one.id}={one.peer_address},{one.address}" for one in reply.members),
        places.listen,
        places.peer_listen,
    )
    replace_file(directory / TLS_DIRECTORY / ROOTS_FILE, reply.roots, PUBLIC)
    replace_file(directory / TLS_DIRECTORY / CERTIFICATE_FILE, reply.certificate, PUBLIC)
    replace_file(directory / CONFIGURATION_FILE, configuration.text().encode())
