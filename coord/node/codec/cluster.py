"""The commands for the cluster itself: requests to commands, replies to responses."""

from __future__ import annotations

from typing import Final

from coord.core.base.levels import (
    EXTENSIONS_LEVEL,
    HIGHEST_LEVEL,
    IDLE_QUEUES_LEVEL,
    QUOTAS_LEVEL,
    RESTORE_LEVEL,
    VALUES_LEVEL,
)
from coord.core.cluster.commands import (
    ClusterResumed,
    RaiseLevel,
    ResumeCluster,
    SetDiskQuota,
    SetQuota,
)
from coord.core.extensions.domain import EvictRuns
from coord.core.idle_queues.domain import SetIdleQueueRetention
from coord.node.codec.errors import UnknownCommandError
from coord.node.codec.lookup import header_only
from coord.node.codec.row import Kind, row_of
from coord.pb import cluster_pb2


class ClusterKind(Kind):
    """The commands for the cluster itself."""

    RAISE_LEVEL = 70
    SET_QUOTA = 22
    SET_DISK_QUOTA = 230
    RESUME_CLUSTER = 210
    EVICT_RUNS = 232
    SET_IDLE_QUEUE_RETENTION = 233


K = ClusterKind


def _raise_level(m: cluster_pb2.RaiseLevelRequest) -> RaiseLevel:
    if m.level > HIGHEST_LEVEL:
        raise UnknownCommandError(
            f"this build does not support feature level {m.level}, only levels up to "
            f"{HIGHEST_LEVEL}: upgrade this node"
        )
    return RaiseLevel(m.level)


ROWS: Final = (
    # The service fills in the level or the quota, which it reads after the command was applied.
    row_of(K.RAISE_LEVEL, RaiseLevel, _raise_level, header_only(cluster_pb2.LevelResponse)),
    row_of(
        K.SET_QUOTA, SetQuota, encode=header_only(cluster_pb2.QuotaResponse), level=QUOTAS_LEVEL
    ),
    row_of(
        K.SET_DISK_QUOTA,
        SetDiskQuota,
        encode=header_only(cluster_pb2.QuotaResponse),
        level=VALUES_LEVEL,
    ),
    row_of(
        K.SET_IDLE_QUEUE_RETENTION,
        SetIdleQueueRetention,
        encode=header_only(cluster_pb2.QuotaResponse),
        level=IDLE_QUEUES_LEVEL,
    ),
    row_of(K.RESUME_CLUSTER, ResumeCluster, reply=ClusterResumed, level=RESTORE_LEVEL),
    row_of(
        K.EVICT_RUNS,
        EvictRuns,
        request=cluster_pb2.EvictRunsRequest,
        encode=header_only(cluster_pb2.QuotaResponse),
        level=EXTENSIONS_LEVEL,
    ),
)
