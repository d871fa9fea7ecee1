"""Requests for the status of nodes, with one short deadline for all of them.

If Ctrl-C interrupts a call on a blocking gRPC channel, closing the channel may take for ever. So a
thread makes the calls, which no signal interrupts, and the caller waits for it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from typing import TypeVar

import grpc

from coord.localcluster.secured import OPEN, Access
from coord.pb import cluster_pb2, cluster_pb2_grpc, etcd_rpc_pb2, etcd_rpc_pb2_grpc
from coord.security.channels import blocking_channel

ASK_SECONDS = 1.0
# Otherwise, a new channel inherits the growing reconnect delay of earlier channels that failed.
OPTIONS = (("grpc.use_local_subchannel_pool", 1), ("grpc.enable_retries", 0))


Answer = TypeVar("Answer")


def ask_nodes(
    addresses: Sequence[str], access: Access = OPEN
) -> dict[str, cluster_pb2.NodeStatusResponse]:
    """Return what the nodes at these client addresses say of themselves. Silent nodes are left
    out."""
    return _in_a_thread(lambda: _ask_nodes(addresses, access))


def serves_reads(address: str, access: Access = OPEN) -> bool:
    """Return whether a linearizable read through this node succeeds. If so, a leader serves."""
    return _in_a_thread(lambda: _serves_reads(address, access))


def _in_a_thread(ask: Callable[[], Answer]) -> Answer:
    with ThreadPoolExecutor(max_workers=1) as thread:
        return thread.submit(ask).result()


def _ask_nodes(
    addresses: Sequence[str], access: Access
) -> dict[str, cluster_pb2.NodeStatusResponse]:
    answers = {}
    with ExitStack() as stack:
        calls = {}
        for address in addresses:
            channel = stack.enter_context(blocking_channel(address, OPTIONS, access.security))
            stub = cluster_pb2_grpc.ClusterStub(channel)  # type: ignore[no-untyped-call]
            request = cluster_pb2.NodeStatusRequest()
            calls[address] = stub.NodeStatus.future(
                request, timeout=ASK_SECONDS, metadata=access.metadata
            )
        for address, call in calls.items():
            with suppress(grpc.RpcError):
                answers[address] = call.result()
    return answers


def _serves_reads(address: str, access: Access) -> bool:
    with blocking_channel(address, OPTIONS, access.security) as channel:
        stub = etcd_rpc_pb2_grpc.KVStub(channel)  # type: ignore[no-untyped-call]
        try:
            request = etcd_rpc_pb2.RangeRequest(key=b"\0", limit=1)
            stub.Range(request, timeout=ASK_SECONDS, metadata=access.metadata)
        except grpc.RpcError:
            return False
    return True
