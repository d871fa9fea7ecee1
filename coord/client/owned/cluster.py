"""What the rules ask of a cluster. Each answer is read once, and only if it is needed."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from coord.client.owned.kinds import Kind
from coord.client.owned.records import Owner
lazy from coord.client import Client, PermissionDeniedError, TaskType


class Cluster:
    """A view for one decision. `recorded` are the owners in the record, oldest first. Methods raise
    CoordError."""

    def __init__(self, client: Client, recorded: Sequence[Owner]) -> None:
        self._client = client
        self._recorded: dict[tuple[str, str], list[Owner]] = {}
        for one in recorded:
            self._recorded.setdefault((one.kind, one.scope), []).append(one)
        self._stored: dict[tuple[Kind, str], dict[str, Owner] | None] = {}
        self._types: dict[str, list[TaskType] | None] = {}

    def recorded(self, kind: Kind, scope: str) -> Sequence[Owner]:
        """Return the recorded owners, oldest first."""
        return self._recorded.get((kind.word, scope), ())

    async def stored(
        self, kind: Kind, scope: str, names: Collection[str]
    ) -> dict[str, Owner] | None:
        """Return the data that exists by name, each with its latest owner, or None without the
        right to look. `names` are those that the caller could use."""
        if (kind, scope) not in self._stored:
            latest = {one.name: one for one in self.recorded(kind, scope)}
            try:
                found = [one async for one in kind.find(self._client, scope, {*names, *latest})]
            except PermissionDeniedError:
                self._stored[kind, scope] = None
            else:
                self._stored[kind, scope] = {one.name: latest.get(one.name, one) for one in found}
        return self._stored[kind, scope]

    async def types(self, queue: str) -> list[TaskType] | None:
        """Return the task types of a queue, or None without the right to look."""
        if queue not in self._types:
            try:
                self._types[queue] = await self._client.queues.task_types(queue)
            except PermissionDeniedError:
                self._types[queue] = None
        return self._types[queue]

    async def has_workers(self, owner: Owner) -> bool:
        """Return whether workers may be running an owner's function."""
        types = await self.types(owner.queue)
        return types is None or any(one.workers for one in types if one.name == owner.function)
