"""gRPC metadata carries only printable ASCII; names and pasted tokens may have anything."""

from __future__ import annotations

import pytest

from coord.client import Client, InvalidArgumentError
from coord.node.rpc.metadata import check_forwardable
from coord.node.runtime.errors import CallError
from tests.support.rpc import local_node


async def test_a_namespace_may_have_any_letters() -> None:
    async with local_node() as node:
        for namespace in ("équipe", "团队", "%C3%A9quipe"):
            async with Client(node.address, namespace=namespace) as client:
                await client.tasks.submit("q", b"")
        queues = {name[0] for name in node.server.state_machine.state.task_tables.queues}
        assert queues == {"équipe", "团队", "%C3%A9quipe"}


@pytest.mark.parametrize("namespace", ["a\nb", "é/x", "caf\udce9"])
async def test_an_invalid_namespace_is_rejected(namespace: str) -> None:
    async with local_node() as node, Client(node.address, namespace=namespace) as client:
        with pytest.raises(InvalidArgumentError, match="namespace"):
            await client.tasks.list("q")


@pytest.mark.parametrize("token", ["\u201ccoord.abc\u201d", "coord.a\nbc"])
def test_a_token_with_a_stray_character_is_rejected_unshown(token: str) -> None:
    with pytest.raises(ValueError, match="token") as caught:
        Client("127.0.0.1:1", token=token)
    assert "coord.a" not in str(caught.value)


@pytest.mark.parametrize("pair", [("k", "é"), ("k", "a\nb"), ("K", "v"), ("k-bin", "v")])
def test_a_follower_forwards_only_what_grpc_can_send(pair: tuple[str, str]) -> None:
    check_forwardable([("coord-namespace", "team"), ("trace-bin", b"\xff")])
    with pytest.raises(CallError, match="cannot be forwarded"):
        check_forwardable([pair])
