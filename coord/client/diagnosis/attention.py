"""What waits for a person, for the dashboard and the command line. Not public API."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import UnimplementedError
from coord.pb import activity_pb2 as pb

if TYPE_CHECKING:
    from coord.client.client import Client

COUNT_ATTENTION = ClientMethod(
    "/coord.v1.Activity/CountAttention", pb.CountAttentionRequest, pb.CountAttentionResponse
)


async def count_attention(client: Client) -> dict[str, int]:
    """Return the counts of coord.v1.CountAttentionResponse that the caller may see, by field name.
    During a rolling upgrade, a node may have none."""
    try:
        reply = await client._core.read(COUNT_ATTENTION, pb.CountAttentionRequest(), None)
    except UnimplementedError:
        return {}
    return {field.name: value for field, value in reply.ListFields() if field.name != "header"}
