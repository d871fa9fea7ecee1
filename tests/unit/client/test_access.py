"""What clients show to nodes, whom they trust, and what they say when the two do not fit."""

from __future__ import annotations

from pathlib import Path

import grpc
import pytest

from coord.client import Client, Credentials, UnauthenticatedError, UnavailableError
from coord.client.transport import access as access_module
from coord.client.transport.roots import Speaks, greet, roots_of
from coord.security.channels import Pem
from coord.security.credentials import save_credentials
from coord.security.tokens import fingerprint_of
from tests.support.certificates import (
    NodePort,
    access_token,
    authority,
    full_credentials,
    user_certificate,
)
from tests.support.client import fake_cluster
from tests.support.client_methods import methods
from tests.support.ports import free_port

SECRET = "s3cret"


@pytest.fixture(autouse=True)
def _no_credentials(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in ("COORD_TOKEN", "COORD_CREDENTIALS", "COORD_NAMESPACE", "COORD_ENDPOINTS"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))


async def test_a_token_alone_is_enough() -> None:
    token = access_token(authority()).text
    async with fake_cluster(3, NodePort(authority()), {token}) as nodes:
        async with Client([node.address for node in nodes], token=token) as client:
            await client.kv.put("a", b"1")
            assert (await client.kv.get("a")).value == b"1"
            assert client.session_id
        shown = {call.get("authorization") for node in nodes for call in node.metadata}
        assert shown == {f"Bearer {token}"}


async def test_calls_that_travel_alone_show_the_token_too() -> None:
    token = access_token(authority()).text
    async with fake_cluster(1, NodePort(authority()), {token}) as nodes:
        nodes[0].streams = False
        async with Client(nodes[0].address, token=token, namespace="team") as client:
            await client.kv.put("team/a", b"1")
        assert {call.get("coord-namespace") for call in nodes[0].metadata} == {"team"}


async def test_a_certificate_identifies_a_client_too() -> None:
    port = NodePort(authority(), clients_need_certificates=True)
    async with fake_cluster(1, port) as (node,):
        async with Client(node.address, credentials=full_credentials(authority())) as client:
            await client.kv.put("a", b"1")
        token, signed = access_token(authority()).text, user_certificate(authority())
        mixed = Credentials(token, b"", signed.certificate, signed.key)
        async with Client(node.address, credentials=mixed) as client:  # learns the authority
            await client.kv.put("a", b"2")


async def _refused(address: str, **given: object) -> str:
    async with Client(address, timeout_ms=5_000, **given) as client:  # type: ignore[arg-type]
        with pytest.raises(UnauthenticatedError) as caught:
            await client.kv.put("a", b"1")
    assert caught.value.definite
    assert not caught.value.retryable
    return str(caught.value)


async def test_what_does_not_fit_is_said_in_a_line() -> None:
    token = access_token(authority()).text
    async with fake_cluster(1) as (plain,):
        assert "does not use TLS" in await _refused(plain.address, token=token)
        roots = Credentials(token, authority().pem)
        assert "does not use TLS" in await _refused(plain.address, credentials=roots)
        assert plain.metadata == []  # it has not seen the token
    async with fake_cluster(1, NodePort(authority()), {token}) as (secured,):
        assert "has no credentials" in await _refused(secured.address)
        other = access_token(authority("other")).text
        assert "a different cluster" in await _refused(secured.address, token=other)
        roots = Credentials(token, authority("other").pem)
        assert "not issued by a CA" in await _refused(secured.address, credentials=roots)
        roots = Credentials(token, authority().pem, server_name="elsewhere")
        assert "does not match the server_name" in await _refused(
            secured.address, credentials=roots
        )
        wrong = access_token(authority()).text
        assert "UNAUTHENTICATED" in await _refused(secured.address, token=wrong)
    port = NodePort(authority(), clients_need_certificates=True)
    async with fake_cluster(1, port) as (mutual,):
        for given in (Credentials(token), Credentials(token, authority().pem)):
            assert "requires a client certificate" in await _refused(
                mutual.address, credentials=given
            )


async def test_a_node_without_the_right_port_does_not_stop_the_others() -> None:
    token = access_token(authority()).text
    async with (
        fake_cluster(1) as (plain,),
        fake_cluster(1, NodePort(authority()), {token}) as (secured,),
        Client([plain.address, secured.address], token=token) as client,
    ):
        await client.kv.put("a", b"1")


async def test_nobody_in_between_can_add_an_authority() -> None:
    """A node of somebody else may tell any authorities. Only that of the token counts."""
    port = NodePort(authority("evil"), authority())
    fingerprint = fingerprint_of(authority().certificate)
    async with fake_cluster(1, port) as (evil,):
        with pytest.raises(UnauthenticatedError, match="not issued by a CA"):
            await roots_of(evil.address, fingerprint)


async def test_what_speaks_at_a_port() -> None:
    async with fake_cluster(1) as (plain,):
        assert (await greet(plain.address, 5)).speaks is Speaks.PLAIN
    async with fake_cluster(1, NodePort(authority())) as (secured,):
        assert (await greet(secured.address, 5)).speaks is Speaks.TLS
    address = f"127.0.0.1:{free_port()}"
    assert (await greet(address, 5)).speaks is Speaks.NOTHING
    with pytest.raises(UnavailableError) as caught:
        await roots_of(address, "f", own=Pem(b""))
    assert caught.value.retryable


async def test_a_changed_file_is_used_at_once_when_the_old_token_ends(tmp_path: Path) -> None:
    path = tmp_path / "credentials.toml"
    old, new = (access_token(authority()).text for _ in range(2))
    save_credentials(path, Credentials(old, authority().pem))
    tokens = {old}
    async with fake_cluster(1, NodePort(authority()), tokens) as (node,):
        async with Client(node.address, credentials=path) as client:
            await client.kv.put("a", b"1")
            save_credentials(path, Credentials(new, authority().pem))
            tokens.add(new)
            tokens.remove(old)
            await client.kv.put("a", b"2")
        assert node.count(methods.OPEN_SESSION) == 1


async def test_authorities_can_be_replaced_under_a_client(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A client that has only a token asks for the authorities again while it trusts the old one."""
    monkeypatch.setattr(access_module, "ASK_PERIOD_S", 0.0)
    token = access_token(authority()).text
    port = NodePort(authority(), authority("next"))
    async with (
        fake_cluster(1, port, {token}) as (node,),
        Client(node.address, token=token) as client,
    ):
        await client.kv.put("a", b"1")
        await client.kv.put("a", b"2")
        port.replace(authority("next"))
        await node.stop()
        await node.start()
        await client.kv.put("a", b"3")


async def test_a_refusal_after_an_unknown_outcome_leaves_it_unknown() -> None:
    from coord.client import OutcomeUnknownError
    from tests.support.client import lose_reply, refuse

    async with fake_cluster(1) as (node,), Client(node.address) as client:
        await client.open_session()
        denied = refuse(grpc.StatusCode.PERMISSION_DENIED, "PERMISSION_DENIED")
        node.next_calls(methods.PUT, lose_reply, denied)
        with pytest.raises(OutcomeUnknownError, match="before the outcome was known"):
            await client.kv.put("a", b"1")


async def test_a_node_whose_certificate_is_no_good_is_passed_over() -> None:
    """The client had found it well, and knows it as the leader."""
    token = access_token(authority()).text
    port = NodePort(authority())
    async with fake_cluster(3, port, {token}) as nodes:
        endpoints = [node.address for node in nodes]
        async with Client(endpoints, credentials=Credentials(token, authority().pem)) as client:
            await client.kv.put("a", b"1")
            assert nodes[0].count(methods.PUT) == 1
            await nodes[0].stop()
            nodes[0].certificates = NodePort(authority("other"))
            await nodes[0].start()
            await client.kv.put("a", b"2")
            assert nodes[0].count(methods.PUT) == 1


async def test_a_certificate_may_be_renewed_while_a_client_learns_the_authority(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    port, token = NodePort(authority()), access_token(authority()).text

    async def greet_then_renew(address: str, timeout_s: float, *, direct: bool) -> object:
        monkeypatch.setattr("coord.client.transport.roots.greet", greet)
        greeting = await greet(address, timeout_s, direct=direct)
        port.replace(authority())
        return greeting

    monkeypatch.setattr("coord.client.transport.roots.greet", greet_then_renew)
    async with fake_cluster(1, port) as (node,):
        with pytest.raises(UnavailableError, match="changed while connecting") as caught:
            await roots_of(node.address, token.split(".")[1])
        assert caught.value.retryable
        assert await roots_of(node.address, token.split(".")[1]) == authority().pem
