"""The commands for the cluster itself: requests to commands, replies to responses."""

from __future__ import annotations

from typing import Final

from coord.codec.errors import UnknownCommandError
from coord.codec.lookup import header_only
from coord.codec.row import Kind, KindRow
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.cluster.commands import RaiseLevel, SetQuota
from coord.pb import cluster_pb2


class ClusterKind(Kind):
    """The commands for the cluster itself."""

    RAISE_LEVEL = 70
    SET_QUOTA = 22


K = ClusterKind


def _raise_level(m: cluster_pb2.RaiseLevelRequest) -> RaiseLevel:
    if m.level > HIGHEST_LEVEL:
        raise UnknownCommandError(
            f"this build does not support feature level {m.level}, only levels up to "
            f"{HIGHEST_LEVEL}: upgrade this node"
        )
    return RaiseLevel(m.level)


def _set_quota(m: cluster_pb2.SetQuotaRequest) -> SetQuota:
    return SetQuota(m.limit_bytes)


ROWS: Final = (
    # The service itself fills in the level or the quota, which it reads after the command was
    # applied.
    KindRow(
        K.RAISE_LEVEL,
        cluster_pb2.RaiseLevelRequest,
        RaiseLevel,
        _raise_level,
        header_only(cluster_pb2.LevelResponse),
    ),
    KindRow(
        K.SET_QUOTA,
        cluster_pb2.SetQuotaRequest,
        SetQuota,
        _set_quota,
        header_only(cluster_pb2.QuotaResponse),
        level=1,
    ),
)
