"""The token of an etcd login lasts while it is used."""

import asyncio

import grpc
import pytest

from coord.pb import auth_pb2
from coord.pb import etcd_rpc_pb2 as pb
from coord.security.passwords import hash_password
from tests.support.rpc import refused
from tests.support.secured import secured_node
from tests.support.virtual_time import on_virtual_time
from tests.support.watches import RawWatch

pytestmark = on_virtual_time


@pytest.mark.slow
async def test_a_token_expires_only_when_it_is_idle() -> None:
    async with secured_node() as node:
        await node.put_user("ann", ["reader"], password_hash=hash_password("correct horse"))
        login = pb.AuthenticateRequest(name="ann", password="correct horse")
        token = (await node.stranger.call("/etcdserverpb.Auth/Authenticate", login)).token
        metadata = (("token", token),)
        read = node.channel.unary_unary("/etcdserverpb.KV/Range", bytes, bytes)
        request = pb.RangeRequest(key=b"k").SerializeToString()
        stream = RawWatch(node.channel, metadata)
        await stream.create(key=b"k")
        for idle_s in (50, 295, 295):
            await asyncio.sleep(idle_s)
            await read(request, metadata=metadata)
        assert (await stream.sync()).watch_id == -1
        await asyncio.sleep(370)
        assert (await refused(stream.read()))[0] is grpc.StatusCode.UNAVAILABLE
        code, *_ = await refused(read(request, metadata=metadata))
        assert code is grpc.StatusCode.UNAUTHENTICATED


async def test_other_tokens_cannot_renew_themselves() -> None:
    async with secured_node() as node:
        bob = await node.person("bob", "reader")
        renewal = bob.call("/coord.v1.Auth/CreateToken", auth_pb2.CreateTokenRequest(login=True))
        assert (await refused(renewal))[0] is grpc.StatusCode.INVALID_ARGUMENT
