"""Connections between nodes under TLS, and who may have one."""

from __future__ import annotations

from pathlib import Path

import pytest
import structlog
import uvloop

from coord.replication.forward_keys import ForwardKeys
from coord.replication.peers.tls import PeerSecurity
from coord.security.node_certificates import NodeCertificates
from tests.support.secure_nodes import Certificates
from tests.support.transports import Node, linked
from tests.support.waiting import eventually


@pytest.fixture
def certificates() -> Certificates:
    return Certificates.create("c")


def security(folder: Path, certificates: Certificates, node_id: str) -> PeerSecurity:
    directory = certificates.write(folder / node_id, node_id)
    return PeerSecurity(NodeCertificates(directory, "c", node_id), ForwardKeys())


async def test_large_messages_both_ways(tmp_path: Path, certificates: Certificates) -> None:
    a_security = security(tmp_path, certificates, "a")
    b_security = security(tmp_path, certificates, "b")
    async with Node("a", security=a_security) as a, Node("b", security=b_security) as b:
        await linked(a, b)
        blob = b"x" * 3_000_000
        assert a.transport.send("b", blob)
        assert b.transport.send("a", blob)
        await eventually(lambda: b.messages == [("a", blob)] and a.messages == [("b", blob)])


def test_connections_are_accepted_on_uvloop(tmp_path: Path, certificates: Certificates) -> None:
    """It is the loop of `coord serve`, and reads from a connection before anybody asks for it."""
    a_security = security(tmp_path, certificates, "a")
    b_security = security(tmp_path, certificates, "b")

    async def again_and_again() -> None:
        async with Node("a", security=a_security) as a, Node("b", security=b_security) as b:
            for _ in range(5):
                await linked(a, b)
                a.transport.set_peers({})
                b.transport.set_peers({})
                await eventually(lambda: not a.transport.connected("b"))
                await eventually(lambda: not b.transport.connected("a"))

    with structlog.testing.capture_logs() as lines:
        uvloop.run(again_and_again())
    assert [line for line in lines if line["event"] == "peer_handshake_failed"] == []


async def test_peers_give_each_other_their_forwarding_keys(
    tmp_path: Path, certificates: Certificates
) -> None:
    a_security = security(tmp_path, certificates, "a")
    b_security = security(tmp_path, certificates, "b")
    async with Node("a", security=a_security) as a, Node("b", security=b_security) as b:
        await linked(a, b)
        ours, theirs = a_security.forward_keys, b_security.forward_keys
        assert theirs.is_from("a", ours.key_for("b"))
        assert ours.is_from("b", theirs.key_for("a"))
        a.transport.set_peers({})
        assert not ours.is_from("b", theirs.key_for("a"))


async def test_one_side_without_tls(tmp_path: Path, certificates: Certificates) -> None:
    """Neither direction works, and both nodes say why."""
    b_security = security(tmp_path, certificates, "b")
    with structlog.testing.capture_logs() as lines:
        async with Node("plain") as plain, Node("b", security=b_security) as b:
            plain.transport.set_peers({"b": b.address})
            b.transport.set_peers({"plain": plain.address})

            def said(node_id: str, text: str) -> bool:
                said = [line for line in lines if line.get("node_id") == node_id]
                return any(text in line.get("reason", line.get("why", "")) for line in said)

            await eventually(lambda: said("b", "the peer does not use TLS"))
            await eventually(lambda: said("plain", "the peer uses TLS"))
            assert not plain.transport.connected("b")
            assert not b.transport.connected("plain")
