"""Certificates that are replaced while a node runs."""

from __future__ import annotations

import asyncio
import datetime as dt
import threading
from collections.abc import AsyncIterator
from pathlib import Path
from unittest.mock import Mock

import pytest
import structlog
from cryptography import x509

from coord.node import security as node_security
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.security import NodeSecurity
from coord.pb.auth_pb2 import JoinResponse
from coord.security.identity import Holder, Identity
from coord.security.signing import NodeAuthority, key_in
from tests.support.secure_nodes import CLUSTER, Certificates
from tests.support.waiting import eventually


@pytest.fixture
def certificates() -> Certificates:
    return Certificates.create()


@pytest.fixture
async def watched(
    tmp_path: Path, certificates: Certificates, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[tuple[NodeSecurity, list[structlog.typing.EventDict]]]:
    """A node's certificates that are looked at all the time, and what is logged about them."""
    monkeypatch.setattr(node_security, "LOOK_AGAIN_S", 0.01)
    folder = certificates.write(tmp_path, "n1", days=29)
    with structlog.testing.capture_logs() as lines:
        security = NodeSecurity(
            folder, CLUSTER, "n1", clients_need_certificates=False, log=structlog.get_logger()
        )
        watching = asyncio.create_task(security.watch())
        yield security, lines
        watching.cancel()
        await asyncio.gather(watching, return_exceptions=True)


async def test_new_files_are_used(
    watched: tuple[NodeSecurity, list[structlog.typing.EventDict]],
    tmp_path: Path,
    certificates: Certificates,
) -> None:
    security, lines = watched
    before, channels = security.pem(), security.present()
    await eventually(lambda: lines)
    assert lines[0]["event"] == "node.certificate_expires_soon"
    assert "expires in 28 days" in lines[0]["why"]
    assert security.pem() is before
    assert security.present() is channels
    certificates.write(tmp_path, "n1", days=300)
    await eventually(lambda: security.pem() != before)
    assert security.expires_at - dt.timedelta(days=200) > dt.datetime.now(dt.UTC)
    assert security.present().pem == security.pem()
    assert [line["event"] for line in lines].count("node.certificate_expires_soon") == 1


async def test_files_that_cannot_be_used_change_nothing(
    watched: tuple[NodeSecurity, list[structlog.typing.EventDict]],
    tmp_path: Path,
    certificates: Certificates,
) -> None:
    security, lines = watched
    before = security.pem()
    other = certificates.issue(Holder.NODE, "n1")
    (tmp_path / "node.crt").write_bytes(other.certificate)

    def reports() -> list[str]:
        return [line["why"] for line in lines if line["event"] == "node.certificates_not_replaced"]

    await eventually(reports)
    assert "does not match node.crt" in reports()[0]
    assert security.pem() is before
    (tmp_path / "node.key").write_bytes(other.key)
    await eventually(lambda: security.pem().key == other.key)
    assert len(reports()) == 1


async def test_a_node_without_the_key_of_the_authority_renews_without_blocking(
    tmp_path: Path, certificates: Certificates, monkeypatch: pytest.MonkeyPatch
) -> None:
    readers: set[threading.Thread] = set()
    read = NodeAuthority._read

    def noted(authority: NodeAuthority, name: str) -> bytes:
        readers.add(threading.current_thread())
        return read(authority, name)

    monkeypatch.setattr(NodeAuthority, "_read", noted)
    monkeypatch.setattr(node_security, "LOOK_AGAIN_S", 0.01)
    ending = certificates.issue_for(Holder.NODE, "n1", dt.timedelta(-30), dt.timedelta(days=1))
    folder = certificates.write(tmp_path, "n1")
    (folder / "node.key").write_bytes(ending.key)
    (folder / "node.crt").write_bytes(ending.certificate)

    async def leader(request: bytes) -> JoinResponse:
        identity = Identity(CLUSTER, Holder.NODE, "n1")
        signed = certificates.authority.sign(identity, key_in(request).key, ["127.0.0.1"])
        return JoinResponse(certificate=signed, roots=certificates.authority.pem)

    security = NodeSecurity(
        folder, CLUSTER, "n1", clients_need_certificates=False, log=structlog.get_logger()
    )
    security.ask_leader = leader
    watching = asyncio.create_task(security.watch())
    await eventually(lambda: security.expires_at - dt.timedelta(days=2) > dt.datetime.now(dt.UTC))
    watching.cancel()
    await asyncio.gather(watching, return_exceptions=True)
    assert readers
    assert threading.main_thread() not in readers


async def test_certificates_are_dated_by_the_time_that_a_majority_has_reached(
    tmp_path, certificates, monkeypatch
):
    """By this machine's clock a renewal is due, and the peers report only after two checks."""
    monkeypatch.setattr(node_security, "LOOK_AGAIN_S", 0.01)
    folder, day_ms, checks = certificates.write(tmp_path, "n1", days=30), 86_400_000, []
    (folder / "ca.key").touch(0o600)
    (folder / "ca.key").write_bytes(certificates.authority.key_pem)
    clock, ahead = ClusterClock(), dt.timedelta(days=25)
    monkeypatch.setattr(node_security, "utc_now", lambda: dt.datetime.now(dt.UTC) + ahead)
    clock.peers = Mock(
        correct=lambda own_ms: own_ms,  # no majority overrules it
        reached_ms=lambda own_ms, _: own_ms - 20 * day_ms * (len(checks) > 2),
        is_checked=lambda own_ms: checks.append(own_ms) or len(checks) > 2,
    )
    security = NodeSecurity(
        folder, CLUSTER, "n1", clients_need_certificates=False, log=Mock(), clock=clock
    )
    before = (folder / "node.crt").read_bytes()
    watching = asyncio.create_task(security.watch())
    await eventually(lambda: len(checks) > 3)
    watching.cancel()
    assert (folder / "node.crt").read_bytes() == before
    own = x509.load_pem_x509_certificate(before)
    issued = security.authority.issue("n2", own.public_key(), ()).certificate
    begins = x509.load_pem_x509_certificate(issued).not_valid_before_utc
    assert (begins - own.not_valid_before_utc).days == 5
