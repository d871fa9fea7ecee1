"""The search for pinned runs that wait because no worker of their queue pins releases."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from coord.client.deployment_types import PINS_LABEL
from coord.client.types import TaskState
from coord.common.advice import cited

if TYPE_CHECKING:
    from coord.client.client import Client

_WAITING: Final = (TaskState.READY, TaskState.SCHEDULED, TaskState.SUSPENDED)
_MAX_RELEASES: Final = 50
_MAX_PAGES: Final = 10  # for each release


class Unserved(NamedTuple):
    """The runs of one release in one queue, of which `task_id` is one."""

    release: str
    queue: str
    task_id: str

    @property
    def message(self) -> str:
        return (
            f"runs that are pinned to release {self.release}, such as {self.task_id}, cannot"
            f" continue, because no worker in queue {self.queue!r} pins releases"
        )

    @property
    def advice(self) -> str:
        return (
            "Start a worker with --pin-releases (the default of agentnode run), or let any worker"
            f" try them with {cited('coord deployment move', self.release, ('--unpin', True))}."
        )


async def unserved_runs(client: Client) -> list[Unserved]:
    """Return such runs among the newest tasks of each release."""
    names = [one.name for one in await client.deployments.releases() if one.runs][:_MAX_RELEASES]
    workers = await client.workers.list() if names else []
    pinning = [one for one in workers if PINS_LABEL in one.labels and not one.draining]
    served = {queue for one in pinning for queue in one.queues}
    found: dict[tuple[str, str], str] = {}
    for name in names:
        before = ""
        for _ in range(_MAX_PAGES):
            page = await client.tasks.search(states=_WAITING, release=name, before=before)
            for task in page.tasks:
                if task.queue not in served and PINS_LABEL in task.spec.requires:
                    found.setdefault((name, task.queue), task.task_id)
            if not (before := page.next_before):
                break
    return [Unserved(*key, task_id) for key, task_id in found.items()]
