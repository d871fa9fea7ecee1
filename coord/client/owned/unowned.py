"""Stored data that no declaration owns, for `coord doctor`."""

from __future__ import annotations

from typing import NamedTuple

from coord.client.owned.cluster import Cluster
from coord.client.owned.kinds import KINDS, Kind
from coord.client.owned.records import HOLD, Owner, Record, read_record
from coord.client.tasks.task_types import CONFLICT_REMEDY, conflict_warning
lazy from coord.client import Client


class Unowned(NamedTuple):
    """A finding and its remedy."""

    message: str
    advice: str


def unowned_text(kind: Kind, owner: Owner) -> Unowned:
    """Describe the data of an owner that has disappeared."""
    return Unowned(
        f"{kind.describe(owner.scope, owner.name)} belongs to {owner.function!r} in queue"
        f" {owner.queue!r}, which is no longer declared",
        f"If the function was renamed, pass {kind.option}={owner.name!r} to its new declaration,"
        f" and aliases={[owner.function]!r} if it is a task. Otherwise delete the data with"
        f" {kind.deletion(owner.scope, owner.name)}.",
    )


async def unowned_data(client: Client) -> list[Unowned]:
    """Return the data of a namespace whose owner has disappeared, the declarations that are held
    back, and the task types that seem to have several owners. Raises CoordError."""
    record = await read_record(client) or Record()
    cluster, found = Cluster(client, record.owners), []
    for hold in record.owners:
        if hold.kind == HOLD and await cluster.has_workers(hold):
            message, _, advice = hold.name.partition(". ")
            found.append(Unowned(message, f"{advice}."))
    for kind in KINDS:
        latest = {one[1:3]: one for one in record.owners if one.kind == kind.word}
        async for suggested in kind.find(client, "", {one.name for one in latest.values()}):
            owner = latest.get(suggested[1:3], suggested)
            if suggested.is_dropped:  # doctor reports it as a paused schedule
                continue
            if owner.is_dropped or (suggested.function and await _is_gone(cluster, owner)):
                found.append(unowned_text(kind, owner))
    shared = {(one.queue, one.name): one for one in await cluster.types("") or () if one.conflicts}
    for one in shared.values():
        message = conflict_warning(one).removesuffix(f". {CONFLICT_REMEDY}")
        found.append(Unowned(message, f"{CONFLICT_REMEDY}."))
    return found


async def _is_gone(cluster: Cluster, owner: Owner) -> bool:
    """An application that is merely stopped still owns its data, so its queue must have workers."""
    types = [one for one in await cluster.types(owner.queue) or () if one.workers]
    return bool(types) and not any(owner.function in (one.name, *one.aliases) for one in types)
