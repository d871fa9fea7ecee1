"""The commands of operators about versions."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(slots=True)
class SetDeployment:
    """Give a version a percentage of its application's new runs. None removes all shares of the
    application."""

    version: str
    share: int | None


@dataclass(slots=True)
class MoveRuns:
    """Pin what is pinned to `source` to `target`, or to none if that is empty. A workflow or a task
    limits the move to itself and its descendants."""

    source: str
    target: str
    workflow_id: str = ""
    task_id: str = ""
