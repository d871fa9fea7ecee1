"""Which cluster a node belongs to, judged by its status. Pure.

Terms, leaders and member lists prove nothing, because they differ within one cluster during
elections and membership changes. Only the name, the epoch and the history ID count, and a part that
a node does not know or report matches anything.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from coord.client.transport.errors import FailedPreconditionError, NoLeaderError, UnavailableError
from coord.common.records import NamedTuple
from coord.pb import cluster_pb2 as pb

Statuses = Mapping[str, pb.NodeStatusResponse]  # by address


class Identity(NamedTuple):
    """A cluster's ID, the epoch of its last restore, and the ID of its history. `epoch` is empty
    if it was never restored, and None if unknown. `history_id` is empty if unknown."""

    name: str
    epoch: str | None
    history_id: str

    def differs_from(self, other: Identity) -> bool:
        """Return whether these are certainly two clusters."""
        if self.name != other.name:
            return True
        if self.epoch is None or other.epoch is None:
            return False
        if self.epoch or other.epoch:
            return self.epoch != other.epoch
        return bool(self.history_id and other.history_id) and self.history_id != other.history_id

    def completed_by(self, other: Identity) -> Identity:
        """Return this identity, with its unknown parts taken from one that matches it."""
        epoch = other.epoch if self.epoch is None else self.epoch
        return Identity(self.name, epoch, self.history_id or other.history_id)

    def is_restored_after(self, other: Identity) -> bool:
        """Epochs begin with the time of the restore."""
        return (self.epoch or "") > (other.epoch or "")

    def __str__(self) -> str:
        if self.epoch:
            return f"{self.name!r} (restored, epoch {self.epoch})"
        return f"{self.name!r} (history {self.history_id})" if self.history_id else repr(self.name)


def identity_of(status: pb.NodeStatusResponse) -> Identity:
    member = status.member
    may_be_joining = status.on_hold or member.role == "learner" or not member.applied_index
    is_known = status.epoch or status.history_id or (_has_epoch(status) and not may_be_joining)
    return Identity(status.cluster_id, status.epoch if is_known else None, status.history_id)


def _has_epoch(status: pb.NodeStatusResponse) -> bool:
    """Nodes of 0.9.0 report their epoch only in a full status, which alone sets `reachable`."""
    return status.HasField("history_id") or status.member.reachable


def needing_full_status(statuses: Statuses) -> list[str]:
    """Return the addresses whose status omits the epoch, unless all nodes evidently agree."""
    views = {(one.leader, one.member.term, *one.member_addresses) for one in statuses.values()}
    if len(views) == 1:
        return []
    return [address for address, status in statuses.items() if not _has_epoch(status)]


def clusters_of(statuses: Statuses) -> dict[Identity, list[str]]:
    """Group the addresses by cluster, in the order given."""
    found: list[tuple[Identity, list[str]]] = []
    for address, status in statuses.items():
        identity = identity_of(status)
        for index, (known, addresses) in enumerate(found):
            if not known.differs_from(identity):
                found[index] = known.completed_by(identity), [*addresses, address]
                break
        else:
            found.append((identity, [address]))
    return dict(found)


def mixed_clusters(clusters: Mapping[Identity, Collection[str]]) -> FailedPreconditionError:
    """Return the error of a client whose endpoints lead to several clusters with leaders."""
    return FailedPreconditionError(
        f"the endpoints belong to different clusters: {_listed(clusters)}. List the nodes of only "
        "one cluster, or stop the others, and restart this client",
        "MIXED_CLUSTERS",
    )


def none_has_a_leader(clusters: Mapping[Identity, Collection[str]]) -> NoLeaderError:
    """Return the error of a client that cannot choose among several clusters yet."""
    message = f"the endpoints belong to different clusters, none with a leader: {_listed(clusters)}"
    return NoLeaderError(message, "NO_LEADER", retryable=True)


def other_cluster(address: str, found: Identity, own: Identity) -> UnavailableError:
    """Return the error of a call to a node outside the client's cluster."""
    message = (
        f"the node at {address} belongs to cluster {found}, but this client uses cluster {own}. "
        "Correct the endpoints, or restart the client to change clusters"
    )
    return UnavailableError(message, "UNREACHABLE", retryable=True)


def _listed(clusters: Mapping[Identity, Collection[str]]) -> str:
    return "; ".join(f"{one} at {', '.join(addresses)}" for one, addresses in clusters.items())
