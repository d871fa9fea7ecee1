"""Warnings about tasks that stem from a declaration that the code no longer has."""

from __future__ import annotations

from agentnode.base.held import HeldTask
from agentnode.base.task_warnings import TaskWarnings
from agentnode.handler.registry import Handler, Registry
from coord.client.schedules.types import SCHEDULE_LABEL
from coord.common.advice import cited


def warn_of_leftovers(
    registry: Registry, handler: Handler, held: HeldTask, warnings: TaskWarnings
) -> None:
    """Check a task that is about to run. A schedule does not record who has created it, so only
    one that is named after its task or workflow counts as formerly declared."""
    claim = held.claim
    name = claim.labels.get(SCHEDULE_LABEL)
    if name and name not in registry.schedules and name in (claim.type, *registry._workflows):
        warnings.warn(
            held,
            "schedule",
            f"schedule {name!r} started this task, but this worker's code does not declare it. If"
            f" its decorator was removed, stop it with {cited('coord schedule delete', name)}",
        )
    if handler.is_limited_by_name and claim.type != handler.name and claim.type in handler.aliases:
        warnings.warn(
            held,
            "alias",
            f"{handler.name!r} and its alias {claim.type!r} have separate rates and numeric"
            " concurrency limits, so together they may run at twice the limit. To rename only the"
            f" function, declare it with name={claim.type!r}",
        )
