"""The changes of the members of a local cluster."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from coord.client.sync import Client
from coord.client.transport.errors import CoordError, NotFoundError
from coord.localcluster.errors import LocalClusterError
from coord.localcluster.secured import Access
from coord.localcluster.state import NodeLayout


def join(endpoints: Sequence[str], node: NodeLayout, access: Access, timeout_ms: int) -> None:
    """Make a running node a member, and return when it votes. If it does not get there, it is
    removed again."""
    with _client(endpoints, access, timeout_ms) as client:
        try:
            client.cluster.add_member(node.node_id, node.client_address, node.peer_address)
            client.cluster.promote_member(node.node_id)
        except BaseException as error:
            leave(endpoints, node.node_id, access, timeout_ms, force=True)
            if isinstance(error, CoordError):
                raise LocalClusterError(f"{node.node_id} could not join: {error}") from error
            raise


def leave(
    endpoints: Sequence[str], node_id: str, access: Access, timeout_ms: int, *, force: bool = False
) -> None:
    """Remove a node if it is a member, and return when it is none."""
    with _client(endpoints, access, timeout_ms) as client:
        try:
            if any(member.id == node_id for member in client.cluster.members()):
                with contextlib.suppress(NotFoundError):  # an earlier removal was under way
                    client.cluster.remove_member(node_id, force=force)
        except CoordError as error:
            raise LocalClusterError(f"{node_id} could not be removed: {error}") from error


def _client(endpoints: Sequence[str], access: Access, timeout_ms: int) -> Client:
    return Client(
        endpoints, name="coord local", timeout_ms=timeout_ms, credentials=access.credentials
    )
