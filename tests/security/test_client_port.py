"""Attacks and mistakes at the port for clients, and what people are told."""

from __future__ import annotations

import datetime as dt
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coord.client import Client, UnauthenticatedError
from coord.client.transport.discovery import Discovery
from coord.node.config import load_config
from coord.node.node import Node
from coord.security.authority import Signed
from coord.security.credentials import Credentials
from coord.security.identity import Holder
from tests.support.ports import free_port
from tests.support.rpc import refused
from tests.support.secure_nodes import Certificates, SecureCluster, secure_cluster
from tests.support.secured import ADMIN, Person

HOUR = dt.timedelta(hours=1)


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[SecureCluster]:
    async with secure_cluster(tmp_path) as made:
        yield made


async def complaint(address: str, credentials: Credentials | None) -> str:
    """What somebody reads who cannot write with these credentials."""
    async with Client(address, credentials=credentials, use_session=False) as client:
        with pytest.raises(UnauthenticatedError) as refusal:
            await client.kv.put("k", "v")
    assert "\n" not in str(refusal.value)
    assert ADMIN.secret not in str(refusal.value)
    return str(refusal.value)


@pytest.mark.slow
async def test_both_sides_have_to_use_tls(cluster: SecureCluster) -> None:
    roots = cluster.certificates.authority.pem
    good = Credentials(token=ADMIN.text, roots=roots)
    address = cluster.endpoints[0]
    async with Client(address, credentials=good) as client:
        await client.kv.put("k", "v")
    assert "is secured, but this client has no credentials" in await complaint(address, None)
    other = Certificates.create().authority.pem
    wrong = Credentials(token=ADMIN.text, roots=other)
    assert "not issued by a CA that these credentials trust" in await complaint(address, wrong)
    plain = Node(load_config({"in_memory": True, "listen": f"127.0.0.1:{free_port()}"}))
    await plain.start()
    try:
        assert "does not use TLS" in await complaint(plain.config.listen, good)
    finally:
        await plain.stop()


@pytest.mark.slow
async def test_certificates_of_clients(tmp_path: Path) -> None:
    async with secure_cluster(tmp_path, client_certificates=True) as cluster:
        certificates = cluster.certificates

        async def with_certificate(signed: Signed | None) -> str:
            pem = (signed.certificate, signed.key) if signed else (b"", b"")
            shown = Credentials(ADMIN.text, certificates.authority.pem, *pem)
            return await complaint(cluster.endpoints[0], shown)

        admin = (Holder.USER, "admin")
        stranger = Certificates.create().issue(*admin)
        old = certificates.issue_for(*admin, -2 * HOUR, -HOUR)
        early = certificates.issue_for(*admin, HOUR, 2 * HOUR)
        assert "requires a client certificate" in await with_certificate(None)
        assert "was issued by another CA" in await with_certificate(stranger)
        assert "it has expired" in await with_certificate(old)
        assert "it is not valid yet" in await with_certificate(early)


async def test_nobody_but_a_node_forwards(cluster: SecureCluster) -> None:
    """A call that claims to be forwarded may name anybody as its caller."""
    leader, follower = cluster.leader(), cluster.follower()
    other = next(one for one in cluster.nodes if one not in {leader, follower})
    security = cluster.nodes[follower].security
    assert security is not None
    keys = security.forward_keys
    who = "/coord.v1.Auth/WhoAmI"
    async with cluster.channel(leader) as channel:
        stranger = Person(channel)

        async def forwarded(key: str, node_id: str = follower) -> tuple[str, str]:
            claims = {"coord_forwarded": node_id, "coord_principal": "user:admin"}
            _, reason, _, text = await refused(
                stranger.call(who, None, **claims, coord_forward_key=key)
            )
            return reason, text

        for key in ("", "0" * 64, keys.key_for(other), "x"):
            reason, text = await forwarded(key)
            assert reason == "UNKNOWN_FORWARDER"
            assert "cannot verify that node" in text
        assert (await forwarded(keys.key_for(leader), other))[0] == "UNKNOWN_FORWARDER"
        assert (await forwarded(keys.key_for(leader), "n9"))[0] == "UNKNOWN_FORWARDER"
        # The node itself is believed.
        claims = {"coord_forwarded": follower, "coord_principal": "user:admin"}
        me = await stranger.call(who, None, **claims, coord_forward_key=keys.key_for(leader))
        assert me.user == "admin"


@pytest.mark.slow
async def test_a_revoked_client_does_not_probe_before_each_call(cluster, monkeypatch):
    """The node throttles a connection after some failed attempts, and calls then only time out."""
    check_again, probed = Discovery._check_again, []  # the search for a leader also probes
    monkeypatch.setattr(
        Discovery,
        "_check_again",
        lambda self, address: probed.append(address) or check_again(self, address),
    )
    address, roots = cluster.endpoints[0], cluster.certificates.authority.pem
    async with Client(address, credentials=Credentials(ADMIN.text, roots)) as admin:
        await admin.auth.put_user("ann", ["reader"])
        token = await admin.auth.create_token("ann")
        async with Client(address, credentials=Credentials(token.text, roots)) as ann:
            await ann.kv.get("k")
            await admin.auth.revoke_token(token.id)
            for _ in range(8):
                with pytest.raises(UnauthenticatedError):
                    await ann.kv.get("k")
    assert probed == []
