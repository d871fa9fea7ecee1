"""The epoch, which keeps a restored cluster apart from all others of its name. Pure.

Each member restores the backup on its own machine. Its directory then has an *origin*, a hash of
the restored state, and a random incarnation. Members of the same origin found the cluster as new
nodes do (`join_rules`), and the epoch is a hash of the incarnations of the founders. So they agree
on it without a further message, and it differs each time that a file is restored.

Two nodes connect only if their lineages match. A node with an empty directory has promised nothing,
so it adopts the epoch of a peer that refuses it. Epochs begin with the time of the restore, and the
node keeps the latest one that it hears of.
"""

from __future__ import annotations

import hashlib
from typing import Final

from coord.common.records import NamedTuple
from coord.storage.wal import Founders, JoinState, Standing

RANDOM_BITS: Final = 29  # of an incarnation, below the Unix time in seconds


class Lineage(NamedTuple):
    """What a node tells its peers about where its state comes from. It is empty in a cluster that
    was never restored. `founders` are their incarnations."""

    epoch: str = ""
    origin: str = ""
    incarnation: int = 0
    founders: tuple[int, ...] = ()


NEVER_RESTORED: Final = Lineage()


def restored_incarnation(wall_ms: int, random: int) -> int:
    """Return the incarnation of a restored directory. `random` has RANDOM_BITS bits."""
    return (wall_ms // 1000) << RANDOM_BITS | random


def epoch_of(origin: str, founders: Founders) -> str:
    """Return the epoch of the cluster that these founders restore."""
    restored_s = max(incarnation for _, incarnation in founders) >> RANDOM_BITS
    digest = hashlib.sha256(repr((origin, founders)).encode()).hexdigest()
    return f"{restored_s:09x}{digest[:16]}"


def hash_of_founders(founders: Founders) -> str:
    """Return a hash of the founders, or "" if they are unknown. Unlike an epoch, it also tells
    apart two clusters of one name that were never restored."""
    return hashlib.sha256(repr(founders).encode()).hexdigest()[:16] if founders else ""


def history_id_of(own: JoinState) -> str:
    """Return the ID of a node's history (`raft.membership.identity`), or "" if it has none yet."""
    votes = own.standing is Standing.VOTES
    return own.history_id or (hash_of_founders(own.founders) if votes else "")


def are_other_histories(ours: str, theirs: str) -> bool:
    """Return whether two history IDs prove that their nodes must not exchange messages."""
    return bool(ours and theirs) and ours != theirs


def lineage_of(own: JoinState) -> Lineage:
    if not own.origin:
        return Lineage(own.epoch)
    founders = tuple(incarnation for _, incarnation in own.founders)
    return Lineage(own.epoch, own.origin, own.incarnation, founders)


def may_adopt(own: JoinState, epoch: str) -> bool:
    """Return whether a node takes over the epoch of a peer that has refused it."""
    is_empty = own.standing is Standing.SILENT and not own.origin and not own.founders
    return is_empty and epoch > own.epoch


def mismatch(node_id: str, own: Lineage, peer_id: str, peer: Lineage) -> str:
    """Return why two nodes must not connect, or "" if they may."""
    if own.epoch and peer.epoch:
        if own.epoch == peer.epoch:
            return ""
        older, newer = (node_id, peer_id) if own.epoch < peer.epoch else (peer_id, node_id)
        return _left_behind(older, newer)
    if own.epoch:
        return _without_epoch(peer_id, peer, node_id, own)
    if peer.epoch:
        return _without_epoch(node_id, own, peer_id, peer)
    if own.origin == peer.origin:
        return ""
    if own.origin and peer.origin:
        return (
            f"{node_id!r} and {peer_id!r} were restored from different backups; restore every "
            "member from the same file"
        )
    restored, other = (node_id, peer_id) if own.origin else (peer_id, node_id)
    return (
        f"{restored!r} was restored from a backup, but {other!r} was not; stop {other!r}, move its "
        "data directory away and restore it from the same file"
    )


def _without_epoch(node_id: str, lineage: Lineage, founded_id: str, founded: Lineage) -> str:
    if not lineage.origin:
        return _left_behind(node_id, founded_id)
    if lineage.origin == founded.origin and lineage.incarnation in founded.founders:
        return ""
    return (
        f"{node_id!r} was restored separately from the cluster of {founded_id!r}; restore every "
        f"member again, or start {node_id!r} with an empty data directory to join that cluster"
    )


def _left_behind(older: str, newer: str) -> str:
    return (
        f"{newer!r} belongs to a restored cluster that {older!r} has not joined; if {older!r} has "
        "data from before the restore, stop it, move its data directory away and start it again"
    )
