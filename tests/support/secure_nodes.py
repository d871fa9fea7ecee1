"""Real nodes with TLS in this process, and the certificates of their cluster."""

from __future__ import annotations

import datetime as dt
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc.aio
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from coord.core.auth.queries import guarded
from coord.node.config import ServerConfig, load_config
from coord.node.node import Node
from coord.security.authority import Authority, Signed
from coord.security.channels import Pem, Security, aio_channel
from coord.security.identity import Holder, Identity
from coord.security.private_files import replace_file
from coord.storage.wal.bootstrap import permit_founding
from tests.support.ports import free_ports
from tests.support.rpc import Stubs, WithMetadata
from tests.support.secured import ADMIN, authorization
from tests.support.waiting import eventually

CLUSTER = "secured"
IDS = ("n1", "n2", "n3")


@dataclass(frozen=True, slots=True)
class Certificates:
    """An authority, and what it signs for one cluster."""

    authority: Authority
    cluster_id: str = CLUSTER

    @classmethod
    def create(cls, cluster_id: str = CLUSTER) -> Certificates:
        return cls(Authority.create(cluster_id), cluster_id)

    def issue(self, holder: Holder, name: str, days: int = 30) -> Signed:
        return self.authority.issue(Identity(self.cluster_id, holder, name), days=days)

    def issue_for(
        self, holder: Holder, name: str, begins: dt.timedelta, ends: dt.timedelta
    ) -> Signed:
        """A certificate that is valid for a certain time, counted from now."""
        signed = self.issue(holder, name)
        like, now = x509.load_pem_x509_certificate(signed.certificate), dt.datetime.now(dt.UTC)
        builder = x509.CertificateBuilder(
            like.issuer,
            like.subject,
            like.public_key(),
            like.serial_number,
            now + begins,
            now + ends,
            list(like.extensions),
        )
        certificate = builder.sign(self.authority.key, hashes.SHA256())
        return Signed(certificate.public_bytes(serialization.Encoding.PEM), signed.key)

    def write(self, folder: Path, node_id: str, roots: bytes = b"", days: int = 90) -> Path:
        """Write the files of a node, and return their directory."""
        signed = self.issue(Holder.NODE, node_id, days)
        folder.mkdir(parents=True, exist_ok=True)
        replace_file(folder / "ca.crt", roots or self.authority.pem)
        replace_file(folder / "node.key", signed.key)
        replace_file(folder / "node.crt", signed.certificate)
        return folder

    def security(self, user: str = "") -> Security:
        """How a client secures its connections: with the certificate of a user, or without one."""
        if not user:
            return Security(Pem(self.authority.pem))
        signed = self.issue(Holder.USER, user)
        return Security(Pem(self.authority.pem, signed.certificate, signed.key))


class SecureCluster:
    """Three nodes with TLS. `settings` go to every node."""

    def __init__(self, folder: Path, host: str = "127.0.0.1", **settings: Any) -> None:
        self.folder = folder
        self.certificates = Certificates.create()
        self.nodes: dict[str, Node] = {}
        ports = iter(free_ports(2 * len(IDS)))
        self.members = ";".join(f"{one}={host}:{next(ports)},{host}:{next(ports)}" for one in IDS)
        self._settings = settings
        permit_founding(folder / IDS[0] / "data")

    def tls_dir(self, node_id: str) -> Path:
        return self.folder / node_id / "tls"

    def config(self, node_id: str) -> ServerConfig:
        return load_config(
            {
                "cluster_id": CLUSTER,
                "node_id": node_id,
                "members": self.members,
                "data_dir": str(self.folder / node_id / "data"),
                "tls_dir": str(self.tls_dir(node_id)),
                "shutdown_grace_ms": 500,
                "bootstrap_wait_ms": 0,
                "hold_back_ms": 20,
                "admin_token_hash": ADMIN.secret_hash.hex(),
                **self._settings,
            }
        )

    async def start(self, node_id: str) -> Node:
        if not self.tls_dir(node_id).exists():
            self.certificates.write(self.tls_dir(node_id), node_id)
        node = Node(self.config(node_id))
        await node.start()
        self.nodes[node_id] = node
        return node

    async def stop_all(self) -> None:
        """Stop the last one first: each puts back how the process collected garbage before it."""
        for node_id in reversed(list(self.nodes)):
            await self.nodes.pop(node_id).stop()

    @property
    def endpoints(self) -> list[str]:
        return [node.config.listen for node in self.nodes.values()]

    def leader(self) -> str:
        """Whom every running node takes for the leader; empty if they do not agree."""
        seen = {node.server.leadership.leader_id for node in self.nodes.values()}
        return next(iter(seen)) or "" if len(seen) == 1 else ""

    def follower(self) -> str:
        return next(one for one in self.nodes if one != self.leader())

    async def wait_for_leader(self) -> str:
        await eventually(lambda: bool(self.leader()), 20, "a leader")
        return self.leader()

    async def wait_for_rules(self) -> None:
        """Wait until every node knows the administrator."""
        for node in self.nodes.values():
            machine = node.server.state_machine
            await eventually(lambda machine=machine: guarded(machine.state), 20, "rules")

    def channel(self, node_id: str, user: str = "") -> grpc.aio.Channel:
        return aio_channel(
            self.nodes[node_id].config.listen, security=self.certificates.security(user)
        )

    @asynccontextmanager
    async def stubs(self, node_id: str, user: str = "") -> AsyncIterator[Stubs]:
        """Stubs for the administrator, or for a user with a certificate."""
        async with self.channel(node_id, user) as channel:
            yield Stubs(channel if user else WithMetadata(channel, authorization(ADMIN)))


@asynccontextmanager
async def secure_cluster(
    folder: Path, prepare: Callable[[SecureCluster], None] = lambda _: None, **settings: Any
) -> AsyncIterator[SecureCluster]:
    """Three nodes with TLS that have a leader. `prepare` may make their certificates."""
    cluster = SecureCluster(folder, **settings)
    prepare(cluster)
    async with AsyncExitStack() as stack:
        stack.push_async_callback(cluster.stop_all)
        for node_id in IDS:
            await cluster.start(node_id)
        await cluster.wait_for_leader()
        await cluster.wait_for_rules()
        yield cluster
