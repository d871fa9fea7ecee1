"""What `coord status` and `coord doctor` report about feature levels that do not fit."""

from __future__ import annotations

from typing import Final

from coord.core.base.levels import HIGHEST_LEVEL, LOWEST_LEVEL
lazy from coord.client.cluster_types import FeatureLevel

_COLD_UPGRADE: Final = (
    "Stop all nodes, and start the new release on each: see docs/operations/upgrading.md first."
)


def level_problem(found: object) -> tuple[str, str] | None:
    """Return a finding and its advice, if `found` is a `FeatureLevel` that shuts out this release
    or a member."""
    if not isinstance(found, FeatureLevel):
        return None
    builds = {node: top for node, top in found.members.items() if top is not None}
    if found.level >= LOWEST_LEVEL:
        if refused := ", ".join(node for node, top in builds.items() if top < found.level):
            finding = f"the release on {refused} cannot take part at feature level {found.level}"
            return finding, "Start the new release there. Until then, it counts as down."
        return None
    finding = (
        f"this release needs feature level {LOWEST_LEVEL}, but the cluster is at {found.level}"
    )
    if waiting := ", ".join(node for node, top in builds.items() if top >= HIGHEST_LEVEL):
        finding += f", so {waiting} cannot serve"
    can_raise = min([found.highest, *builds.values()]) >= LOWEST_LEVEL
    return finding, "Run `coord cluster level raise`." if can_raise else _COLD_UPGRADE
