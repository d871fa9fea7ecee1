"""Who gets in: tokens, passwords, JWTs; and who does not any more."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from coord.core.auth.queries import list_audit
from coord.pb import auth_pb2, cluster_pb2, lock_pb2, task_pb2, work_pb2
from coord.pb import etcd_rpc_pb2 as etcd
from coord.security.jwts import JwtRules
from coord.security.passwords import hash_password
from coord.security.tokens import Token, TokenKind, new_token
from tests.support.jwts import sign
from tests.support.rpc import refused
from tests.support.secured import Person, Secured, secured_node
from tests.support.waiting import eventually

AUTH = "/coord.v1.Auth/"
WHO = f"{AUTH}WhoAmI"
KEY = ec.generate_private_key(ec.SECP256R1())
ISSUER = "https://id.example"


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Secured]:
    file = tmp_path / "keys.pem"
    file.write_bytes(
        KEY.public_key().public_bytes(
            serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
        )
    )
    async with secured_node(jwt=JwtRules(ISSUER, "test", keys=file)) as node:
        yield node


async def reason(person: Person, path: str = WHO, request: Any = None, **metadata: str) -> str:
    return (await refused(person.call(path, request, **metadata)))[1]


# ---- tokens


async def test_a_token_ends_when_it_is_revoked(node: Secured) -> None:
    await node.put_user("ann", ["reader"])
    token, token_id = await node.admin.create_token(user="ann")
    ann = Person(node.channel, token)
    assert (await ann.call(WHO)).token_id == token_id
    await node.admin.call(f"{AUTH}RevokeToken", auth_pb2.RevokeTokenRequest(id=token_id))
    assert await reason(ann) == "UNAUTHENTICATED"


async def test_streams_end_soon_after_their_token(node: Secured) -> None:
    await node.put_user("ann", ["worker"])
    token, token_id = await node.admin.create_token(user="ann")
    ann = Person(node.channel, token)
    stream = ann.channel.stream_stream("/coord.v1.Work/Work")(metadata=ann.metadata)
    hello = work_pb2.WorkerHello(
        session_id=await ann.open_session(), queues=["q"], lease_ttl_ms=5_000, worker="w"
    )
    await stream.write(work_pb2.WorkerMessage(hello=hello).SerializeToString())
    assert work_pb2.ServerMessage.FromString(await stream.read()).welcome
    await node.admin.call(f"{AUTH}RevokeToken", auth_pb2.RevokeTokenRequest(id=token_id))
    _, why, _, _ = await refused(stream.read())
    assert why == "UNAUTHENTICATED"


async def test_a_token_expires_by_itself(node: Secured) -> None:
    token, _ = await node.admin.create_token(ttl_ms=2_500)
    person = Person(node.channel, token)
    stream = person.channel.stream_stream("/coord.v1.Stream/Calls")(metadata=person.metadata)
    assert (await person.call(WHO)).expires_unix_ms
    assert (await refused(stream.read()))[1] == "UNAUTHENTICATED"
    assert await reason(person) == "UNAUTHENTICATED"


async def test_a_disabled_user_is_out(node: Secured) -> None:
    ann = await node.person("ann", "reader")
    await ann.call(WHO)
    await node.put_user("ann", ["reader"], disabled=True)
    assert await reason(ann) == "UNAUTHENTICATED"


async def test_the_token_of_a_task_ends_with_its_lease(node: Secured) -> None:
    worker = await node.person("ann", "worker")
    task = task_pb2.TaskSpec(queue="q", type="t")
    await node.admin.call("/coord.v1.Tasks/Submit", task_pb2.SubmitRequest(tasks=[task]))
    header = {"session_id": await worker.open_session(), "sequence": 1}
    claim = task_pb2.ClaimRequest(header=header, queues=["q"], max_tasks=1, lease_ttl_ms=60_000)
    held = (await worker.call("/coord.v1.Tasks/Claim", claim)).tasks[0]
    lease = {"task_id": held.task_id, "fencing_token": held.fencing_token}
    token, _ = await worker.create_token(**lease)
    tool = Person(node.channel, token)
    assert (await tool.call(WHO)).user == "ann"
    await worker.call("/coord.v1.Tasks/Complete", task_pb2.CompleteRequest(items=[lease]))
    assert await reason(tool) == "UNAUTHENTICATED"


async def test_the_token_of_an_etcd_client_stands_elsewhere(node: Secured) -> None:
    token, _ = await node.admin.create_token()
    assert (await node.stranger.call(WHO, token=token.text)).user == "admin"


@pytest.mark.parametrize(
    ("text", "why"),
    [
        (new_token(TokenKind.ACCESS).text, "ask an administrator"),
        (new_token(TokenKind.JOIN).text, "this is a join token"),
        ("coord.x.short", "malformed"),
        ("something else", "neither a token of this cluster nor a JWT"),
    ],
    ids=["unknown", "for joining", "damaged", "something else"],
)
async def test_wrong_tokens_are_refused_with_advice(node: Secured, text: str, why: str) -> None:
    _, code, _, message = await refused(Person(node.channel, text).call(WHO))
    assert code == "UNAUTHENTICATED"
    assert why in message
    assert text not in message


async def test_who_guesses_waits(node: Secured) -> None:
    reasons = [await reason(Person(node.channel, "coord.x.short")) for _ in range(20)]
    assert set(reasons) == {"UNAUTHENTICATED"}
    assert await reason(Person(node.channel, new_token(TokenKind.ACCESS))) == "BUSY"
    assert (await node.admin.call(WHO)).user == "admin", "who is known comes in"


# ---- passwords


async def login(node: Secured, user: str, password: str) -> Token:
    token = new_token(TokenKind.ACCESS)
    request = auth_pb2.LoginRequest(
        user=user, password=password, secret_hash=token.secret_hash, ttl_ms=60_000
    )
    await node.stranger.call(f"{AUTH}Login", request)
    return token


@pytest.mark.slow
async def test_a_password_gives_a_token(node: Secured, capfd: pytest.CaptureFixture[str]) -> None:
    password = "correct horse"
    await node.put_user("ann", ["reader"], password_hash=hash_password(password))
    me = await Person(node.channel, await login(node, "ann", password)).call(WHO)
    assert (me.user, me.expires_unix_ms > time.time() * 1_000) == ("ann", True)
    for user, wrong in (("ann", "correct horsf"), ("nobody", password), ("admin", "")):
        _, why, _, message = await refused(login(node, user, wrong))
        assert (why, message) == ("UNAUTHENTICATED", "invalid user name or password")
    listed = await node.admin.call(f"{AUTH}ListTokens", auth_pb2.ListTokensRequest(user="ann"))
    assert [one.kind for one in listed.tokens] == ["login"]
    said = "".join(capfd.readouterr())
    assert password not in said
    assert "correct horsf" not in said


async def test_a_new_password_ends_the_tokens_of_the_old_one(node: Secured) -> None:
    await node.put_user("ann", password_hash=hash_password("correct horse"))
    ann = Person(node.channel, await login(node, "ann", "correct horse"))
    await ann.call(WHO)
    await node.put_user("ann", password_hash=hash_password("another horse"))
    assert await reason(ann) == "UNAUTHENTICATED"


@pytest.mark.slow
async def test_wrong_passwords_are_slowed_down(node: Secured) -> None:
    guesses = [refused(login(node, "admin", f"guess {n}")) for n in range(12)]
    reasons = sorted(reason for _, reason, _, _ in await asyncio.gather(*guesses))
    assert reasons == ["BUSY"] * 2 + ["UNAUTHENTICATED"] * 10


# ---- JWTs


def signed(**changes: Any) -> str:
    claims = {"iss": ISSUER, "aud": "test", "sub": "ann", "exp": int(time.time()) + 60}
    return sign(claims | changes, KEY)


async def test_a_jwt_names_a_user_of_the_cluster(node: Secured) -> None:
    ann = Person(node.channel, signed())
    assert await reason(ann) == "UNAUTHENTICATED", "there is no such user"
    await node.put_user("ann", ["reader"])
    me = await ann.call(WHO)
    assert (me.user, me.method) == ("ann", "jwt")
    assert await reason(Person(node.channel, signed(aud="other"))) == "UNAUTHENTICATED"


# ---- forgeries


@pytest.mark.parametrize(
    "forged",
    [
        {"coord_principal": "user:admin"},
        {"coord_forwarded": "n2"},
        {"coord_forwarded": "n2", "coord_principal": "user:admin"},
        {"coord_forwarded": "n1", "coord_principal": "", "coord_forward_key": "0" * 64},
        {"coord_forwarded": "", "coord_principal": ":", "coord_forward_key": ""},
    ],
)
async def test_nobody_names_its_own_principal(node: Secured, forged: dict[str, str]) -> None:
    ann = await node.person("ann")
    for person in (node.stranger, ann):
        why = await reason(person, f"{AUTH}ListUsers", **forged)
        assert why in ("UNAUTHENTICATED", "UNKNOWN_FORWARDER", "PERMISSION_DENIED")


async def test_changes_beside_the_log_are_in_the_audit_log(node: Secured) -> None:
    request = cluster_pb2.TransferLeaderRequest(target="n1")
    await node.admin.call("/coord.v1.Cluster/TransferLeader", request)

    def noted() -> list[tuple[str, str, str]]:
        records, _ = list_audit(node.node.server.state_machine.state)
        return [(one.user, one.subject, one.outcome) for one in records]

    await eventually(lambda: ("admin", 'target: "n1"', "done") in noted(), what="it is noted")


async def test_refused_calls_are_in_the_audit_log(node: Secured) -> None:
    ann = await node.person("ann")
    for _ in range(3):
        await reason(ann, f"{AUTH}ListUsers")
        await reason(node.stranger, f"{AUTH}ListUsers")

    def noted() -> dict[tuple[str, str], int]:
        records, _ = list_audit(node.node.server.state_machine.state)
        times = Counter[tuple[str, str]]()  # a slow node sends its notes in several parts
        for one in records:
            if one.action.endswith("ListUsers"):
                times[one.user, one.outcome] += one.times
        return times

    expected = {("ann", "PERMISSION_DENIED"): 3, ("", "UNAUTHENTICATED"): 3}
    await eventually(lambda: noted() == expected, what="all calls are noted")


async def test_a_refused_read_is_in_the_audit_log_with_what_it_named(node: Secured) -> None:
    await node.put_role("some", ("read", "queue", b"open", b"open\0"))
    ann = await node.person("ann", "some")
    submit = task_pb2.SubmitRequest(tasks=[{"queue": "open"}, {"queue": "salaries"}])
    made = (await node.admin.call("/coord.v1.Tasks/Submit", submit)).tasks
    wait = task_pb2.WaitTasksRequest(task_ids=["t999", *[task.task_id for task in made]])
    await reason(ann, "/coord.v1.Locks/Get", lock_pb2.GetLockRequest(name="vault"))
    await reason(ann, "/coord.v1.Tasks/Wait", wait)

    def noted() -> list[str]:
        records, _ = list_audit(node.node.server.state_machine.state)
        return [one.subject for one in records if one.outcome == "PERMISSION_DENIED"]

    await eventually(lambda: noted() == ["vault", "salaries"], what="both are noted")


async def test_the_refusal_of_a_huge_key_costs_little(node: Secured) -> None:
    """It takes seconds to decode so many bytes that are not text."""
    ann, key = await node.person("ann"), b"\xff" * 4_000_000
    began_s = time.thread_time()
    assert await reason(ann, "/etcdserverpb.KV/Range", etcd.RangeRequest(key=key))
    assert await reason(ann, "/etcdserverpb.KV/Put", etcd.PutRequest(key=key))
    assert time.thread_time() - began_s < 0.4
