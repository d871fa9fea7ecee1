"""Test agents against an in-memory cluster that runs on virtual time."""

from __future__ import annotations

from coord.testing.cluster import LocalCluster
from coord.testing.everywhere import crash_everywhere
from coord.testing.exploring.search import explore
from coord.testing.recorded import replay
from coord.testing.virtual_time import StuckTestError
from coord.testing.workers import Workers

__all__ = ["LocalCluster", "StuckTestError", "Workers", "crash_everywhere", "explore", "replay"]
