"""Types for application versions and workflow upgrades."""

from __future__ import annotations

from dataclasses import field
from typing import Final

from coord.common.records import dataclass

# For the SDK: see `coord.core.tasks.releases`.
RELEASE_LABEL: Final = "coord/release"
PINS_LABEL: Final = "coord/pins-releases"
DEFAULT_PINS_LABEL: Final = "coord/pins-by-default"


@dataclass(frozen=True, slots=True)
class AppVersion:
    """An application version, with the `queues` and task `types` that it handles."""

    name: str
    queues: tuple[str, ...] = ()
    types: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Deployment:
    """A deployed version. `share` is its percentage of new runs, or 0 if none was set. `tasks` and
    `workflows` count the unfinished runs that are pinned to it."""

    version: str
    queues: tuple[str, ...]
    share: int
    workers: int
    tasks: int
    workflows: int
    standby: bool = field(default=False, compare=False, repr=False)
    """True if the shares make another version of its application the current one."""

    @property
    def has_work(self) -> bool:
        """True while unfinished runs need its workers."""
        return self.tasks > 0 or self.workflows > 0


@dataclass(frozen=True, slots=True)
class KeptRelease:
    """A copy of an application's source, which a worker that pins releases has stored.
    `workers` counts those whose own code it is. `runs` counts the tasks and workflows that may
    still need it, because they are unfinished or can be retried."""

    name: str
    workers: int
    runs: int
    retired: bool


@dataclass(frozen=True, slots=True)
class UpgradeResult:
    """The result of upgrading one workflow. `digest` identifies its current definition. If `error`
    is set, the upgrade was rejected and the workflow continues unchanged."""

    workflow_id: str
    digest: str
    error: str = ""
