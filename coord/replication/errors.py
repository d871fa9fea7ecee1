"""The reasons why a replica stops itself. None of these errors is ever ignored or retried."""

from __future__ import annotations


class FatalReplicaError(Exception):
    """The base class: the replica must not go on."""


class InvariantError(FatalReplicaError):
    """An invariant does not hold. The message has the values."""


class DivergenceError(FatalReplicaError):
    """A committed entry of this node differs from the leader's, or its state from that of a
    majority. The state of this node cannot be trusted."""


class SnapshotUnusableError(FatalReplicaError):
    """A snapshot could not be loaded into the state machine."""


class ApplyFailedError(FatalReplicaError):
    """The state machine raised an exception for a committed entry. The entry is not skipped."""


class RemovedFromClusterError(FatalReplicaError):
    """This node is no longer a member, and its removal is committed."""


class CopiedDirectoryError(FatalReplicaError):
    """A peer has seen a run or an acknowledgement of this node that the data directory lacks."""


class LevelTooHighError(FatalReplicaError):
    """The cluster is at a feature level that this build does not support."""


class EngineVersionError(Exception):
    """The installed PySyncObj is not the version that this program was proved against."""
