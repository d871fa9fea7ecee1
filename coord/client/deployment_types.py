"""Versions of applications, and upgrades of workflows."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class AppVersion:
    """A version of an application, and the tasks that it handles: those of these `types` in these
    `queues`."""

    name: str
    queues: tuple[str, ...] = ()
    types: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Deployment:
    """A version as the cluster knows it. `share` is its percentage of new runs, or 0 if none was
    set. `tasks` and `workflows` count the unfinished ones that are pinned to it."""

    version: str
    queues: tuple[str, ...]
    share: int
    workers: int
    tasks: int
    workflows: int

    @property
    def has_work(self) -> bool:
        """True while unfinished runs need its workers."""
        return self.tasks > 0 or self.workflows > 0


@dataclass(frozen=True, slots=True)
class UpgradeResult:
    """The outcome for one workflow. It has the definition `digest` now. If `error` is set, the
    upgrade was refused and the workflow continues unchanged."""

    workflow_id: str
    digest: str
    error: str = ""
