"""What `coord status` and `coord doctor` report about a cluster whose level is not supported."""

from __future__ import annotations

from typing import Final

from coord.client.cluster_types import FeatureLevel
from coord.core.base.levels import LOWEST_LEVEL

RAISE_LEVEL_ADVICE: Final = (
    "Run `coord cluster level raise`. If a node does not support that level, see "
    "docs/operations/upgrading.md."
)


def level_too_low(found: object) -> str:
    """Return the finding if `found` is a `FeatureLevel` below the lowest supported one, or ""."""
    if not isinstance(found, FeatureLevel) or found.level >= LOWEST_LEVEL:
        return ""
    return f"this release needs feature level {LOWEST_LEVEL}, but the cluster is at {found.level}"
