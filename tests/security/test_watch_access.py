"""Access rules for watches, and for leases without keys. See test_intruders.py for the others."""

from __future__ import annotations

import grpc
import pytest

from coord.pb import auth_pb2
from coord.pb import etcd_rpc_pb2 as pb
from coord.security.passwords import hash_password
from tests.support.intruders import ask, attempt
from tests.support.rpc import refused
from tests.support.secured import Person, secured_node
from tests.support.virtual_time import on_virtual_time
from tests.support.watches import RawWatch

pytestmark = on_virtual_time


async def test_a_watch_needs_and_keeps_needing_the_right_to_read() -> None:
    async with secured_node() as node:
        await node.put_role("some", ("read", "key", b"a", b"c"))
        stream = RawWatch(node.channel, (await node.person("ann", "some")).metadata)
        too_wide = await stream.create(key=b"a", range_end=b"d")
        assert (too_wide.canceled, "permission denied" in too_wide.cancel_reason) == (True, True)
        for key in (b"a", b"b"):
            assert not (await stream.create(key=key)).canceled
        await node.put_role("some", ("read", "key", b"a", b"b"))
        for key in (b"b", b"a"):
            await ask(node.admin, "KV/Put", key=key)
        notice = await stream.read()
        assert (notice.watch_id, notice.canceled) == (1, True)
        await stream.sync()
        assert [len(stream.events[watch_id]) for watch_id in (0, 1)] == [1, 0]
        await node.put_role("some")
        assert (await stream.read()).canceled, "also without any event"


async def test_no_event_follows_the_revocation_of_a_token() -> None:
    async with secured_node() as node:
        await node.put_user("ann", ["reader"])
        token, token_id = await node.admin.create_token(user="ann")
        stream = RawWatch(node.channel, Person(node.channel, token).metadata)
        await stream.create(key=b"k")
        await node.admin.call(
            "/coord.v1.Auth/RevokeToken", auth_pb2.RevokeTokenRequest(id=token_id)
        )
        await ask(node.admin, "KV/Put", key=b"k")
        code, _, _, message = await refused(stream.read())
        assert (code, message) == (
            grpc.StatusCode.UNAUTHENTICATED,
            "etcdserver: invalid auth token",
        )


@pytest.mark.slow
async def test_an_expired_login_ends_a_stream_so_that_clients_reconnect() -> None:
    async with secured_node() as node:
        await node.put_user("ann", ["reader"], password_hash=hash_password("correct horse"))
        login = pb.AuthenticateRequest(name="ann", password="correct horse")
        token = (await node.stranger.call("/etcdserverpb.Auth/Authenticate", login)).token
        stream = RawWatch(node.channel, (("token", token),))
        await stream.create(key=b"k")
        assert (await refused(stream.read()))[0] is grpc.StatusCode.UNAVAILABLE


async def test_a_lease_needs_the_right_to_write_some_key() -> None:
    async with secured_node() as node:
        await node.put_role("some", ("write", "key", b"a", b"b"))
        writer, reader = await node.person("ann", "some"), await node.person("bob", "reader")
        await ask(writer, "Lease/LeaseGrant", ID=7, TTL=60)
        for method in ("Grant", "KeepAlive", "Revoke"):
            assert (
                await attempt(reader, f"Lease/Lease{method}", ID=7)
            ).reason == "PERMISSION_DENIED"
        await ask(writer, "KV/Put", key=b"a", lease=7)
        await ask(writer, "Lease/LeaseRevoke", ID=7)
