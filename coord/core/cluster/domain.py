"""The cluster domain: the feature level and the settings of the whole cluster."""

from __future__ import annotations

from typing import Final

from coord.core.base.replies import ReplyKind
from coord.core.cluster.access import ACCESS
from coord.core.cluster.bounds import BOUNDS
from coord.core.cluster.commands import LevelRaised, RaiseLevel, SetQuota
from coord.core.cluster.digests import DIGESTS
from coord.core.cluster.levels import raise_level
from coord.core.cluster.settings import check, make_tables, rebuild, set_quota, tables_size
from coord.core.domain import domain_of_tables

CLUSTER: Final = domain_of_tables(
    "cluster",
    tables=make_tables,
    handlers={RaiseLevel: raise_level, SetQuota: set_quota},
    access=ACCESS,
    bounds=BOUNDS,
    digests=DIGESTS,
    rebuild=rebuild,
    check=check,
    size=tables_size,
    replies={17: ReplyKind(LevelRaised)},
)
