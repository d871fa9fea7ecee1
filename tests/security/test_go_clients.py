"""etcdctl and grpcurl connect over TLS, whoever issued the certificates of the nodes.

tests/unit/security/test_legacy_usage.py checks the same property without these programs."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from coord.client import Client, Credentials
from coord.node import security
from coord.security.credentials import load_credentials
from coord.security.node_certificates import NodeCertificates
from coord.security.tokens import fingerprint_of
from tests.support.etcdctl import use_watches_and_leases
from tests.support.founded_cluster import founded_cluster
from tests.support.legacy_certificates import add_legacy_usage
from tests.support.ordinary_ca import mount, new_ca, new_leaf
from tests.support.secure_nodes import CLUSTER, IDS, SecureCluster, secure_cluster
from tests.support.secured import ADMIN
from tests.support.waiting import eventually

PASSWORD = "correct horse battery"


def needs(program: str) -> pytest.MarkDecorator:
    return pytest.mark.skipif(shutil.which(program) is None, reason=f"{program} is not installed")


async def run(*command: str | Path) -> str:
    process = await asyncio.create_subprocess_exec(
        *command,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        env=os.environ | {"ETCDCTL_API": "3"},
    )
    out, err = await process.communicate()
    assert process.returncode == 0, err.decode()
    return out.decode()


async def etcdctl_put(address: str, roots: Path) -> str:
    return await run(
        *("etcdctl", f"--endpoints=https://{address}", f"--cacert={roots}", "--dial-timeout=20s"),
        *(f"--user=ann:{PASSWORD}", "put", "a", "1"),
    )


@needs("grpcurl")
async def test_grpcurl(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COORD_REFLECTION", "true")
    async with founded_cluster(tmp_path) as cluster:
        await cluster.client.auth.whoami()
        admin, roots = load_credentials(cluster.files.credentials), "authority/ca.crt"
        grpcurl = ("grpcurl", "-cacert", cluster.files.directory / roots)
        assert "coord.v1.Auth" in await run(*grpcurl, admin.endpoints, "list")
        header = f"authorization: Bearer {admin.token}"
        answer = await run(*grpcurl, "-H", header, admin.endpoints, "coord.v1.Auth/WhoAmI")
        assert json.loads(answer)["user"] == "admin"


@pytest.mark.slow
async def test_upgraded_nodes_replace_their_legacy_certificates(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """n1 signs its own. n2 has joined with a token, so it asks the leader."""
    monkeypatch.setattr(security, "LOOK_AGAIN_S", 0.05)
    monkeypatch.setattr(security, "RETRY_UPGRADE_S", 0.05)
    async with founded_cluster(tmp_path) as cluster:
        own = cluster.files.certificates_of("n1")
        configuration = await cluster.join(await cluster.token())
        for node_id, directory in ("n1", own), ("n2", configuration.parent / "tls"):
            add_legacy_usage(directory, own / "ca.key")
            assert NodeCertificates(directory, "c", node_id).files.is_legacy
        joined = await cluster.start(configuration)
        assert joined.security is not None
        certificates = joined.security.certificates
        await eventually(lambda: not certificates.files.is_legacy, 20)
        await eventually(lambda: not NodeCertificates(own, "c", "n1").files.is_legacy, 20)
        if shutil.which("etcdctl"):
            await cluster.client.auth.put_user("ann", roles=["worker"], password=PASSWORD)
            roots = cluster.files.certificates_of("n1") / "ca.crt"
            assert await etcdctl_put(joined.config.advertise, roots) == "OK\n"


@pytest.mark.slow
async def test_a_cluster_with_secrets_of_cert_manager(tmp_path: Path) -> None:
    """With default usages and keys, only an intermediate in ca.crt, and only host names."""
    issuer = new_ca("issuer", new_ca("root"))

    def prepare(cluster: SecureCluster) -> None:
        for node_id in IDS:
            uri = f"coord://{CLUSTER}/node/{node_id}"
            leaf = new_leaf(issuer, uri, ["localhost"], key="RSA-2048")
            mount(cluster.tls_dir(node_id), leaf, issuer.pem)

    token = replace(ADMIN, fingerprint=fingerprint_of(issuer.certificate)).text
    async with secure_cluster(tmp_path, prepare, host="localhost") as cluster:
        follower = cluster.nodes[cluster.follower()].config.advertise
        async with Client(follower, credentials=Credentials(token, server_name="")) as client:
            await client.auth.put_user("ann", roles=["worker"], password=PASSWORD)
        if shutil.which("etcdctl"):
            assert await etcdctl_put(follower, cluster.tls_dir("n1") / "ca.crt") == "OK\n"


@pytest.mark.slow
@needs("etcdctl")
async def test_watches_and_leases_through_a_follower(tmp_path: Path) -> None:
    async with founded_cluster(tmp_path) as cluster:
        follower = await cluster.start(await cluster.join(await cluster.token()))
        await cluster.client.auth.put_user("ann", roles=["worker"], password=PASSWORD)
        roots = cluster.files.certificates_of("n1") / "ca.crt"
        members = await use_watches_and_leases(
            f"--endpoints=https://{follower.config.advertise}",
            *(f"--cacert={roots}", f"--user=ann:{PASSWORD}"),
        )
        assert f"https://{follower.config.advertise}" in members
