"""Nodes that join with a token, and tokens that let nobody in. All nodes are real, in this
process."""

from __future__ import annotations

import datetime as dt
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coord.client import Client, FailedPreconditionError
from coord.node import security
from coord.node.join import JoinError
from coord.security.tokens import TokenKind, new_token, token_in
from tests.support.founded_cluster import FoundedCluster, founded_cluster
from tests.support.waiting import eventually


@pytest.fixture
async def place(tmp_path: Path) -> AsyncIterator[FoundedCluster]:
    async with founded_cluster(tmp_path) as cluster:
        yield cluster


@pytest.mark.slow
async def test_a_node_joins_and_needs_the_token_only_once(place: FoundedCluster) -> None:
    token = await place.token()
    configuration = await place.join(token)
    await place.start(configuration)
    await place.client.cluster.promote_member("n2")
    members = await place.client.cluster.members()
    assert [(one.id, one.learner) for one in members] == [("n1", False), ("n2", False)]
    assert await place.join("any text") == configuration
    assert not (configuration.parent / "tls" / "ca.key").exists()


@pytest.mark.slow
async def test_a_node_gets_new_certificates_from_the_leader(
    place: FoundedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It has no key of the authority, and follows when the authority is replaced."""
    monkeypatch.setattr(security, "LOOK_AGAIN_S", 0.05)
    monkeypatch.setattr(security, "RENEW_AGAIN_S", 0.05)
    configuration = await place.join(await place.token())
    await place.start(configuration)
    await place.client.cluster.promote_member("n2")
    own = configuration.parent / "tls" / "ca.crt"
    place.files.replace_authority(dt.timedelta(hours=1))
    roots = (place.files.certificates_of("n1") / "ca.crt").read_bytes()
    await eventually(lambda: own.read_bytes() == roots)
    await place.client.kv.put("a", b"1")


async def test_a_token_lets_one_node_in_even_if_the_reply_was_lost(place: FoundedCluster) -> None:
    token = await place.token()
    first = await place.join(token)
    first.unlink()  # as if the node had been killed before it kept the reply
    assert await place.join(token) == first
    with pytest.raises(JoinError, match="used"):
        await place.join(token, "another machine")
    page = await place.client.auth.audit()
    seen = [(one.action, one.outcome) for one in page.records]
    assert ("coord.v1.Auth/Join", "UNAUTHENTICATED") in seen


async def test_a_removed_node_does_not_come_back_with_its_token(place: FoundedCluster) -> None:
    token = await place.token()
    configuration = await place.join(token)
    await place.client.cluster.remove_member("n2")
    configuration.unlink()
    with pytest.raises(JoinError):
        await place.join(token)
    assert [one.id for one in await place.client.cluster.members()] == ["n1"]
    await place.join(await place.token())  # with a new one it does


async def test_a_token_is_for_one_node_id(place: FoundedCluster) -> None:
    token = await place.token("n2")
    with pytest.raises(JoinError, match="n3"):
        await place.join(token, "n3", "n3")
    assert len(await place.client.cluster.members()) == 1


async def test_an_expired_token_lets_nobody_in(place: FoundedCluster) -> None:
    token = await place.token(ttl_ms=1)
    with pytest.raises(JoinError, match="expired"):
        await place.join(token)


async def test_only_the_cluster_of_the_token_is_trusted(place: FoundedCluster) -> None:
    """Somebody between the two sides shows a certificate of another authority."""
    token = token_in(await place.token())
    other = new_token(TokenKind.JOIN, "A" * len(token.fingerprint), token.endpoints)
    with pytest.raises(JoinError, match="a different cluster"):
        await place.join(other.text)


async def test_what_is_no_join_token_is_not_sent(place: FoundedCluster) -> None:
    token = await place.token()
    admin = (await place.client.auth.create_token()).text
    for text, says in (
        (token[:60], "malformed"),
        (admin, "this is a client token"),
        ("secret", "not a cluster token"),
    ):
        with pytest.raises(JoinError, match=says) as caught:
            await place.join(text)
        assert text not in str(caught.value)


async def test_a_leader_without_the_key_of_the_authority_says_so(place: FoundedCluster) -> None:
    token = await place.token()
    (place.files.certificates_of("n1") / "ca.key").unlink()
    with pytest.raises(JoinError, match="coord init --add"):
        await place.join(token)
    async with Client(credentials=place.files.credentials) as client:
        with pytest.raises(FailedPreconditionError, match="coord init --add"):
            await client.auth.create_join_token("n3")
        await client.auth.create_token()
        assert "n3" not in [one.node_id for one in await client.auth.list_tokens()]


async def test_where_clients_need_certificates_a_token_is_not_enough(tmp_path: Path) -> None:
    async with founded_cluster(tmp_path, client_certificates=True) as cluster:
        with pytest.raises(JoinError, match="coord init --add"):
            await cluster.join(await cluster.token())
        path = cluster.files.certify_user("ann")
        await cluster.client.auth.put_user("ann", ["reader"])
        async with Client(credentials=path, use_session=False) as client:
            found = await client.auth.whoami()
            assert (found.user, found.method) == ("ann", "certificate")
