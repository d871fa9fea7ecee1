"""Pages of the history with the details of each run, for exports. Not public API."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coord.client.history.convert import details_from, page_from
from coord.client.history.history import LIST_RUNS
from coord.client.history.types import RunDetails, RunPage
from coord.pb import history_pb2 as pb

if TYPE_CHECKING:
    from coord.client.client import Client


async def detailed_page(client: Client, **fields: Any) -> tuple[RunPage, dict[int, RunDetails]]:
    """Return the page for a request, and the details of its small runs by revision."""
    reply = await client._core.read(LIST_RUNS, pb.ListRunsRequest(details=True, **fields), None)
    return page_from(reply), {one.run.revision: details_from([one]) for one in reply.details}
