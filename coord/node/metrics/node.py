"""The metrics that each node exports about itself."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, lru_cache
from importlib.metadata import version
from typing import Final

from coord.node.metrics.families import Counter, Durations, Family, Gauge, LabelValues, Node
from coord.node.runtime.logs import dropped_log_lines
from coord.node.runtime.state_quota import Usage, is_limited
from coord.replication.port import PeerProgress, Role
from coord.security.bundle import ends_at, read_bundle
from coord.security.chains import trust_path

# These are exported as 0 while they are not raised. Any other alarm appears when it is raised.
_ALARMS: Final = (
    "BACKUP_FAILED",
    "BACKUP_FORKED",
    "BACKUP_MOVED",
    "BACKUP_UNENCRYPTED",
    "CLIENT_PORT_UNREACHABLE",
    "CLOCK_WRONG",
    "DISK_FAILING",
    "DISK_FULL",
    "DISK_SLOW",
    "DISK_STALLED",
    "LOG_TOO_LARGE",
    "SNAPSHOT_FAILED",
    "VALUES_LOST",
    "VALUES_MISSING",
)

_Read = Callable[[Node], dict[LabelValues, float]]


@cache
def _version() -> str:
    return version("coord-store")


def _alarms(node: Node) -> dict[LabelValues, float]:
    raised = (*node.status.alarms, *node.backend.backups.alarms)
    return {(str(alarm),): alarm in raised for alarm in (*_ALARMS, *raised)}


def _age_s(node: Node) -> float | None:
    age_ms = node.backend.replicator.age_ms()
    return None if age_ms is None else age_ms / 1000


def _connected(node: Node) -> dict[LabelValues, float]:
    status = node.status
    peers = [one.node_id for one in status.members if one.node_id != status.node_id]
    return {(peer,): peer in status.connected for peer in peers}


def _by_follower(read: Callable[[Node, PeerProgress], float]) -> _Read:
    return lambda node: {(peer,): read(node, one) for peer, one in node.status.peers.items()}


def _by_resource(read: Callable[[Usage], float | None]) -> _Read:
    def by_resource(node: Node) -> dict[LabelValues, float]:
        usages = node.backend.quota.usage(node.state, node.status.members)
        found = {one.resource.value: read(one) for one in usages}
        return {(name,): value for name, value in found.items() if value is not None}

    return by_resource


def _certificates(node: Node) -> dict[LabelValues, float]:
    certificates = node.backend.certificates
    if certificates is None:
        return {}
    pem = certificates.pem()
    own, ca = _expiries(pem.certificate, pem.roots)
    return {("node",): own, ("ca",): ca}


@lru_cache(maxsize=8)
def _expiries(certificate: bytes, roots: bytes) -> tuple[float, float]:
    """Return when the node's chain and its newest CA expire.

    A chain expires with the first certificate on its path to a trusted CA. After a rotation, it
    also contains a short-lived cross-certificate from the old CA, which is not on that path."""
    chain, trusted = [one.certificate for one in read_bundle(certificate)], read_bundle(roots)
    path = trust_path(chain, [one.certificate for one in trusted]) or chain
    own = min(one.not_valid_after_utc for one in chain if one in path)
    return own.timestamp(), max(map(ends_at, trusted)).timestamp()


NODE: Final[tuple[Family, ...]] = (
    Gauge(
        "coord_node_info",
        "Always 1. The labels identify the node.",
        lambda node: {(node.backend.cluster_id, node.backend.node_id, _version()): 1},
        ("cluster_id", "node_id", "version"),
    ),
    Gauge("coord_ready", "1 if /readyz reports the node as ready.", lambda node: node.is_ready()),
    Gauge("coord_alarm", "1 while the node has raised this alarm.", _alarms, ("alarm",)),
    Gauge(
        "coord_has_leader",
        "1 if the node knows a leader.",
        lambda node: node.status.leader_id is not None,
    ),
    Gauge(
        "coord_is_leader",
        "1 if the node is the leader.",
        lambda node: node.status.role is Role.LEADER,
    ),
    Counter(
        "coord_leader_changes_total",
        "Leaders that the node has seen elected, including the first.",
        lambda node: node.leader_changes,
    ),
    Gauge("coord_raft_term", "The node's Raft term.", lambda node: node.status.term),
    Gauge(
        "coord_raft_voters",
        "Voting members of the cluster, as the node knows them.",
        lambda node: sum(not one.learner for one in node.status.members),
    ),
    Gauge(
        "coord_raft_commit_index",
        "The last log entry that the node knows to be committed.",
        lambda node: node.status.commit_index,
    ),
    Gauge(
        "coord_raft_applied_index",
        "The last log entry that the node has applied.",
        lambda node: node.status.applied_index,
    ),
    Gauge(
        "coord_raft_snapshot_index",
        "The last log entry in the node's newest snapshot.",
        lambda node: node.status.snapshot_index,
    ),
    Gauge(
        "coord_raft_unsynced_entries",
        "Log entries that the node has not yet synced to disk.",
        lambda node: node.status.last_log_index - node.status.synced_index,
    ),
    Gauge(
        "coord_raft_waiting_requests",
        "Writes that wait to be added to the log.",
        lambda node: node.backend.proposer.waiting,
    ),
    Gauge(
        "coord_raft_state_age_seconds",
        "The most by which the node's state may be out of date. Absent if that is unknown.",
        _age_s,
    ),
    Gauge(
        "coord_raft_peer_connected",
        "1 if the node can send messages to this member.",
        _connected,
        ("peer",),
    ),
    Gauge(
        "coord_raft_peer_lag_entries",
        "Log entries that this follower has not acknowledged. Exported by the leader.",
        _by_follower(lambda node, one: node.status.last_log_index - one.match_index),
        ("peer",),
    ),
    Durations(
        "coord_commit_delay_seconds",
        "Time from a write's arrival in the leader's queue until it is applied, without deliberate "
        "batching delays. Each write counts with the longest delay in its log entry.",
        lambda node: {(): node.backend.proposer.commit_delays.total},
    ),
    Durations(
        "coord_wal_sync_duration_seconds",
        "Time to write a group of entries to the write-ahead log and sync it.",
        lambda node: {} if node.wal_syncs is None else {(): node.wal_syncs},
    ),
    Durations(
        "coord_event_loop_lag_seconds",
        "How late the event loop runs a timer, sampled four times a second.",
        lambda node: {(): node.loop_lag},
    ),
    Gauge(
        "coord_quota_used_bytes",
        "The size of the node's copy of the state, in memory or on disk.",
        _by_resource(lambda usage: usage.used_bytes),
        ("resource",),
    ),
    Gauge(
        "coord_quota_limit_bytes",
        "The quota that the node enforces when it is the leader.",
        _by_resource(lambda usage: usage.limit_bytes if is_limited(usage) else None),
        ("resource",),
    ),
    Gauge(
        "coord_quota_exceeded",
        "1 if the node, as the leader, rejects new work because of this quota.",
        _by_resource(lambda usage: usage.alarm),
        ("resource",),
    ),
    Gauge(
        "coord_disk_free_bytes",
        "Free space on the file system of the data directory.",
        lambda node: None if node.free_disk_bytes is None else node.free_disk_bytes(),
    ),
    Gauge(
        "coord_certificate_expiry_timestamp_seconds",
        "When the certificate of the node, or of its newest CA, expires. Absent without TLS.",
        _certificates,
        ("certificate",),
    ),
    Gauge(
        "coord_history_used_bytes",
        "The size of the node's run history, including the values that only it holds.",
        lambda node: node.backend.history.usage.database_bytes + node.backend.history.value_bytes,
    ),
    Gauge(
        "coord_history_budget_bytes",
        "The size at which the node evicts the oldest runs from its history.",
        lambda node: node.backend.history.tables.settings.budget_bytes,
    ),
    Gauge(
        "coord_history_gaps",
        "Periods within the retention time from which the node's history may lack runs.",
        lambda node: len(node.backend.history.gaps),
    ),
    Counter(
        "coord_history_evictions_total",
        "Files of the run history that the node has deleted before they expired.",
        lambda node: node.backend.history.usage.evictions,
    ),
    Gauge(
        "coord_history_failing",
        "1 if the node cannot record runs, because its disk is nearly full or fails.",
        lambda node: bool(node.backend.history.problem),
    ),
    Gauge(
        "coord_watchers",
        "Watches of keys that the node serves.",
        lambda node: node.backend.key_watches.count,
    ),
    Gauge(
        "coord_watch_queued_bytes",
        "Memory of the events that wait to be sent to watchers.",
        lambda node: node.backend.key_watches.held_bytes,
    ),
    Counter(
        "coord_watch_events_total",
        "Events sent to watchers.",
        lambda node: node.backend.key_watches.events_sent,
    ),
    Counter(
        "coord_watchers_fell_behind_total",
        "Times that a watcher had to continue from the history, usually because it was slow.",
        lambda node: node.backend.key_watches.fell_behind,
    ),
    Gauge(
        "coord_backups_running",
        "Backups that the node is producing.",
        lambda node: node.backend.backups.running,
    ),
    Gauge(
        "coord_backup_log_interval_seconds",
        "The interval of continuous backup in this node's settings, or 0 if it is off.",
        lambda node: node.backend.backups.log_interval_ms / 1000,
    ),
    Gauge(
        "coord_client_connections",
        "Open connections to the client port, sampled every few seconds.",
        lambda node: node.connections.open if node.connections else None,
    ),
    Gauge(
        "coord_client_connections_limit",
        "The most connections that the client port accepts.",
        lambda node: node.connections.limit if node.connections else None,
    ),
    Counter(
        "coord_log_lines_dropped_total",
        "Log lines that were dropped because standard error was not being read.",
        lambda _: dropped_log_lines(),
    ),
)
