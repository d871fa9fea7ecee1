"""The checks of `coord doctor`: pure functions from what a cluster reports to findings."""

from __future__ import annotations

import ipaddress
import math
import statistics
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final, NamedTuple

from coord.cli.cluster.doctor_backup_settings import differences
from coord.cli.cluster.doctor_isolation import losing_access
from coord.cli.cluster.lowest_level import level_problem
from coord.cli.output import byte_count, duration
from coord.common.advice import cited
from coord.common.cron import CronError, calendar_of
from coord.common.durations import period_text
from coord.common.terminal.text import counted
from coord.core.base.levels import CHECKED_BUDGETS_LEVEL, LOWEST_LEVEL, NAMESPACE_ROLES_LEVEL
lazy from coord.client.auth_types import TokenInfo, User
lazy from coord.client.cluster_types import (
    ClusterStatus,
    FeatureLevel,
    MemberStatus,
    NamespaceQuota,
    NodeDiagnosis,
    ObjectCount,
)
lazy from coord.client.diagnosis.split_brain import Comparison
lazy from coord.client.diagnosis.ungated import Ungated
lazy from coord.client.diagnosis.unserved import Unserved
lazy from coord.client.schedules.types import Schedule
lazy from coord.client.scheduling_types import LimitBudget, LimitInfo
lazy from coord.client.tasks.parked import ParkedCounts
lazy from coord.client.topics.types import TopicInfo
lazy from coord.client.types import QueueInfo, RetentionPolicy

DAY_MS: Final = 86_400_000
MIB: Final = 1024 * 1024
SLOW_SYNC_MS: Final = 10
MIN_FREE_BYTES: Final = 256 * MIB  # the log that accumulates between two snapshots, by default
MAX_SKEW_MS: Final = 1_000
SEVERE_SKEW_MS: Final = 60_000
MAX_LAG_ENTRIES: Final = 10_000
ROUND_TRIPS_PER_TIMEOUT: Final = 10
NEARLY_FULL: Final = 0.8
# The alert CoordLeaderSaturated has the same two thresholds.
MAX_COMMIT_DELAY_MS: Final = 100
MIN_RECENT_WRITES: Final = 100
# The alert CoordTokenExpiresSoon and its metric have the same two thresholds.
LONG_LIVED_TOKEN_MS: Final = 7 * DAY_MS
TOKEN_WARNING_MS: Final = 3 * DAY_MS
MAX_SCHEDULES: Final = 10_000
STALLED_CLEANUP_MS: Final = 3_600_000
MAX_STALLED: Final = 10
OF_ONE_TOPIC: Final = "subscriptions_of_one_topic"  # the kind of an ObjectCount
_MAX_SHOWN: Final = 10
_BACKUP_SLACK_MS: Final = 600_000  # for the next backup to finish
_SCHEDULE_ADVICE: Final = ", or set backup_destination on every node to schedule backups."
_UNREACHABLE_ADVICE: Final = "Start the node or check its network."
# `member replace` alone would leave the new node without a certificate.
_REPLACE_SECURED: Final = (
    "{remove}. Then add a node: run `coord token create --node NEW`, start it "
    "on its host with `coord serve --join TOKEN --data-dir DIR`, and run `coord member promote "
    "NEW`. If the cluster accepts no join tokens, add it with `coord init --add` instead."
)
_DENIED_COMPARISON_ADVICE: Final = (
    "Run this as an administrator. A node that rejects a valid token is being rebuilt, or has "
    "founded a second cluster without your users."
)

_ALARM_ADVICE: Final = {
    "DISK_FULL": "Free disk space. The node resumes automatically.",
    "DISK_STALLED": "Check the node's disk. Look for disk_unhealthy in its log.",
    "DISK_FAILING": "Check the node's disk. Look for history.write_failed in its log.",
    "VALUES_MISSING": "Check the node's disk, and start any nodes that are down.",
    "VALUES_LOST": "Restore a backup, or delete the tasks, workflows or blobs that lost a value.",
    "SNAPSHOT_FAILED": "Look for replica_snapshot_failed in the node's log.",
    "BACKUP_FAILED": "See the checks `backups` and `backup-settings`, and the node's log.",
    "LOG_TOO_LARGE": "Wait for a snapshot, or fix what prevents it; see the node's log.",
}
# The cluster keeps working despite these faults, so they are only warnings.
_DEGRADED_ADVICE: Final = {
    "DISK_SLOW": "Its syncs take much longer than another node's. Check the disk's IOPS limit, and "
    "look for other programs that use the disk.",
    "CLIENT_PORT_UNREACHABLE": "Most nodes cannot connect to {address}. Check the firewall and the "
    "node's `listen` setting.",
    "CLOCK_WRONG": "Synchronize its clock with NTP. Until then, it uses the majority's time.",
    "BACKUP_FORKED": "The backups have forked: a copy of this cluster, or one that was restored or "
    "rolled back, has written to the same backup_destination. Stop it or change its destination, "
    "and delete its files. `coord backup list DESTINATION` shows both histories.",
    "BACKUP_UNENCRYPTED": "The cluster's backups are encrypted, but this node has no key. Set its "
    "backup_key_file and restart it. To stop encrypting, set backup_unencrypted on every node.",
    "BACKUP_MOVED": "All nodes have started on other hosts or in other directories, so the earlier "
    "backups are not pruned. If the cluster has moved, run `coord backup confirm-move`. If it is a "
    "copy, give it another backup_destination.",
}


class Status(StrEnum):
    OK = "ok"
    WARNING = "warning"
    PROBLEM = "problem"
    SKIPPED = "skipped"


@dataclass(frozen=True, slots=True)
class Missing:
    """Why the cluster did not report something, and how to get it."""

    reason: str
    advice: str


_NOT_ASKED: Final = Missing("not requested", "")


@dataclass(slots=True)
class Evidence:
    """What a cluster reported. `now_ms` is this machine's Unix time, and
    `own_certificate_expires_ms` is 0 if the caller has no client certificate."""

    status: ClusterStatus
    now_ms: int
    own_certificate_expires_ms: int = 0
    nodes: Sequence[NodeDiagnosis] | Missing = _NOT_ASKED
    level: FeatureLevel | Missing = _NOT_ASKED
    queues: Sequence[QueueInfo] | Missing = _NOT_ASKED
    namespace: NamespaceQuota | Missing = _NOT_ASKED
    counts: Sequence[ObjectCount] | Missing = ()
    unowned: Sequence[tuple[str, str]] | Missing = ()  # each with a remedy
    users: Sequence[User] | Missing = ()
    tokens: Sequence[TokenInfo] | Missing = ()  # of enabled users, oldest first
    schedules: Sequence[Schedule] | Missing = ()  # at most MAX_SCHEDULES
    limits: Sequence[LimitInfo] | Missing = ()
    stalled: Sequence[str] | Missing = ()  # dead runs whose cleanups wait; at most MAX_STALLED
    ungated: Sequence[Ungated] | Missing = ()
    unserved: Sequence[Unserved] | Missing = ()
    parked: ParkedCounts | Missing = field(default_factory=lambda: ParkedCounts(Counter(), True))
    held: int = 0  # mailboxes
    topics: Sequence[TopicInfo] | Missing = ()  # only if one has many subscriptions
    comparison: Comparison = field(default_factory=Comparison)
    partial: Missing | None = None  # why `status` may come from a log that is not replayed yet

    @property
    def reachable(self) -> list[MemberStatus]:
        return [one for one in self.status.members if one.reachable]

    @property
    def measured(self) -> Sequence[NodeDiagnosis]:
        return () if isinstance(self.nodes, Missing) else self.nodes

    @property
    def has_leader(self) -> bool:
        """Followers may still name a leader that has just failed."""
        return any(one.id == self.status.leader and one.role == "leader" for one in self.reachable)

    @property
    def is_restoring(self) -> bool:
        """The first leader of a restored cluster raises the revision, and none has done so yet."""
        status = self.status
        return status.on_hold and status.revision == status.restored_revision


@dataclass(frozen=True, slots=True)
class Finding:
    """One result of a check. `node` is empty if it concerns the whole cluster."""

    check: str
    status: Status
    message: str
    advice: str
    node: str


class Result(NamedTuple):
    """A finding without the name of its check. A check may end with a summary whose status is OK,
    which is shown only if the check found no warning or problem."""

    status: Status
    message: str
    advice: str = ""
    node: str = ""


def examine(evidence: Evidence) -> list[Finding]:
    """Run all checks."""
    findings: list[Finding] = []
    is_too_old = isinstance(evidence.level, FeatureLevel) and evidence.level.level < LOWEST_LEVEL
    for name, check in CHECKS.items():
        results = list(check(evidence))
        if is_too_old:  # the calls that it rejects would repeat that finding
            results = [one for one in results if one.status is not Status.SKIPPED]
        failed = any(one.status in (Status.WARNING, Status.PROBLEM) for one in results)
        findings += [
            Finding(name, *one) for one in results if not failed or one.status is not Status.OK
        ]
    return findings


def _grade(problem: bool) -> Status:
    return Status.PROBLEM if problem else Status.WARNING


def _skipped(what: str, missing: Missing) -> Result:
    return Result(Status.SKIPPED, f"{what} not checked: {missing.reason}", missing.advice)


def _unmeasured(evidence: Evidence, what: str) -> Iterator[Result]:
    """Report running nodes without a diagnosis. The quorum check reports those that are down."""
    if isinstance(evidence.nodes, Missing):
        yield _skipped(what, evidence.nodes)
        return
    measured = {one.id for one in evidence.nodes}
    if silent := [one.id for one in evidence.reachable if one.id not in measured]:
        why = f"no measurements from {', '.join(silent)}"
        yield _skipped(what, Missing(why, "Run this again, and check their logs and CPU use."))


def _quorum(evidence: Evidence) -> Iterator[Result]:
    status, up = evidence.status, evidence.reachable
    summary = f"{len(up)} of {counted(len(status.members), 'member')} reachable"
    if evidence.is_restoring and not evidence.has_leader:
        # The advice for an ordinary outage (recover, replace, promote) would do harm here.
        absent = ", ".join(one.id for one in status.members if not one.reachable)
        yield Result(
            Status.PROBLEM,
            f"the restore is not complete; {summary}" + (f" (not {absent})" if absent else ""),
            "Restore the same file on every member, and start them all. A member that was started "
            "empty or from another file logs OTHER_EPOCH: stop it, move its data directory away, "
            "and restore it.",
        )
        return
    if not any(one.term or one.role != "learner" for one in up):
        yield Result(
            Status.PROBLEM,
            f"no leader, and no reachable node has a cluster's data; {summary}",
            "If other members have the data, start them. For a new cluster, stop one node, run "
            "`coord bootstrap` for its data directory, and start it again. If all disks are lost, "
            "see `coord backup restore --help`.",
        )
        return
    if not evidence.has_leader:
        yield Result(
            Status.PROBLEM,
            f"no leader; {summary}",
            "Start a majority of the nodes, and check that they can reach each other. If most of "
            "them have lost their data, see `coord recover --help`.",
        )
    committed = max((one.commit_index for one in up), default=0)
    secured = any(one.secured for one in up)
    for one in status.members:
        if not one.reachable:
            remove = cited("coord member remove", one.id)
            remedy = (
                _REPLACE_SECURED.format(remove=remove) if secured else "`coord member replace`."
            )
            # Only a leader can change the members.
            if_gone = f" If it is gone, run {remedy}" if evidence.has_leader else ""
            yield Result(
                Status.PROBLEM,
                one.note or f"no response at {one.address}",
                "See the node's log." if one.note else _UNREACHABLE_ADVICE + if_gone,
                one.id,
            )
        elif one.role == "learner":
            yield Result(
                Status.WARNING,
                "is a learner and does not vote",
                f"If it is new, run {cited('coord member promote', one.id)}. A rebuilt node votes "
                "again once it has caught up.",
                one.id,
            )
        elif committed - one.applied_index > MAX_LAG_ENTRIES:
            yield Result(
                Status.WARNING,
                f"is {committed - one.applied_index:,} log entries behind",
                "If it does not catch up, check its disk, CPU and network.",
                one.id,
            )
    tolerated = counted((len(up) - 1) // 2, "failure")
    advice = "Add a third node: with two, losing either stops the cluster." if len(up) == 2 else ""
    yield Result(Status.OK, f"{status.leader} leads; {summary}; tolerates {tolerated}", advice)


def _split_brain(evidence: Evidence) -> Iterator[Result]:
    histories, unreachable, denied = evidence.comparison
    if len(histories) > 1:
        groups = [
            ", ".join(f"{node} at {address}" for address, node in one.nodes.items())
            + f" (revision {one.revision}"
            + (f", and {one.unapplied:,} more in the log)" if one.unapplied > 0 else ")")
            for one in histories
        ]
        yield Result(
            Status.WARNING,
            f"these addresses answer for {len(histories)} different histories of cluster "
            f"{evidence.status.cluster_id}: {'; '.join(groups)}",
            "Clients see different data, depending on the node that they reach. Decide which "
            "history to keep, and stop the nodes of the others. Move their data directories away, "
            "and keep them: they have writes that the remaining history lacks. Then start the "
            "nodes that are still members, with all current members in their `members` setting.",
        )
    if denied:
        why = Missing(f"permission denied at {', '.join(denied)}", _DENIED_COMPARISON_ADVICE)
        yield _skipped("split brain", why)
        return
    nodes = {node for one in histories for node in one.nodes.values()}
    note = f"; no response at {', '.join(unreachable)}" if unreachable else ""
    yield Result(Status.OK, f"{counted(len(nodes), 'node')} compared, no second history{note}")


def _alarms(evidence: Evidence) -> Iterator[Result]:
    for one in evidence.reachable:
        for alarm in one.alarms:
            if advice := _DEGRADED_ADVICE.get(alarm):
                yield Result(Status.WARNING, alarm, advice.format(address=one.address), one.id)
            else:
                advice = _ALARM_ADVICE.get(alarm, "See the node's log.")
                yield Result(Status.PROBLEM, alarm, advice, one.id)
    yield Result(Status.OK, "none")


def _disk_sync(evidence: Evidence) -> Iterator[Result]:
    for one in evidence.measured:
        if one.disk_error:
            advice = "Check the disk, its free space and the permissions of the data directory."
            yield Result(Status.PROBLEM, f"a test write failed: {one.disk_error}", advice, one.id)
        elif not one.disk_total_bytes:
            advice = "Set data_dir instead of in_memory to keep data across restarts."
            yield Result(Status.WARNING, "stores nothing on disk", advice, one.id)
        elif one.sync_median_us > SLOW_SYNC_MS * 1_000:
            yield Result(
                _grade(one.sync_median_us * 4 > one.election_timeout_ms * 1_000),
                f"a sync takes {one.sync_median_us / 1_000:.0f} ms",
                "Every write waits for a sync. Move the data directory to an SSD that no other "
                "busy program uses.",
                one.id,
            )
    if times := [one.sync_median_us for one in evidence.measured]:
        yield Result(Status.OK, f"{max(times) / 1_000:.1f} ms on the slowest node")
    yield from _unmeasured(evidence, "sync time")


def _disk_space(evidence: Evidence) -> Iterator[Result]:
    disks = [one for one in evidence.measured if one.disk_total_bytes]
    needed = MIN_FREE_BYTES + evidence.status.state_bytes
    usage = [one for one in evidence.status.usage if one.resource == "disk"]
    allowed = max((one.limit_bytes - one.bytes for one in usage), default=0)
    for one in disks:
        free, total = one.disk_free_bytes, one.disk_total_bytes
        if free < max(2 * needed, total // 10):
            yield Result(
                _grade(free < needed),
                f"{byte_count(free)} of {byte_count(total)} free",
                f"Free space or enlarge the volume. The log and the next snapshot need about "
                f"{byte_count(needed)}.",
                one.id,
            )
        elif free < allowed:
            yield Result(
                Status.WARNING,
                f"{byte_count(free)} free, but the disk quota allows {byte_count(allowed)} more",
                "Enlarge the volume, or lower the limit with `coord quota set --disk`.",
                one.id,
            )
    if disks:
        least = min(one.disk_free_bytes for one in disks)
        yield Result(Status.OK, f"at least {byte_count(least)} free on each node")
    yield from _unmeasured(evidence, "free space")


def _values(evidence: Evidence) -> Iterator[Result]:
    alarms = {one.id: one.alarms for one in evidence.reachable}
    for one in evidence.measured:
        if one.damaged_values:
            remain = not {"VALUES_MISSING", "VALUES_LOST"}.isdisjoint(alarms.get(one.id, ()))
            yield Result(
                _grade(remain),
                f"found {counted(one.damaged_values, 'damaged value')} since it started; "
                + ("some are not repaired" if remain else "all that are in use are repaired"),
                "Check the node's disk, and replace it if the damage recurs.",
                one.id,
            )
    if nodes := evidence.measured:
        early = ", ".join(one.id for one in nodes if one.disk_total_bytes and not one.value_scans)
        note = f"; no complete scan yet on {early}" if early else ""
        yield Result(Status.OK, f"no damage found{note}")
    yield from _unmeasured(evidence, "stored values")


def _history(evidence: Evidence) -> Iterator[Result]:
    for one in evidence.measured:
        if one.history_copy:
            yield Result(
                Status.WARNING,
                f"its run history is incomplete: {one.history_copy}",
                "Wait for this check to pass before you replace or remove another node.",
                one.id,
            )
    if evidence.measured:
        yield Result(Status.OK, "no node has runs left to copy")
    yield from _unmeasured(evidence, "run history")


def _clocks(evidence: Evidence) -> Iterator[Result]:
    nodes = evidence.measured
    if nodes:
        # Comparing with the median blames the odd clock, even if that node took the measurements.
        overruled = {one.id for one in evidence.reachable if "CLOCK_WRONG" in one.alarms}
        trusted = [one for one in nodes if one.id not in overruled] or nodes
        median = statistics.median_low(one.clock_offset_ms for one in trusted)
        reference = next(one for one in nodes if one.clock_offset_ms == median)
        for one in nodes:
            skew = one.clock_offset_ms - median
            uncertainty = (one.round_trip_us + reference.round_trip_us) // 2_000
            if abs(skew) - uncertainty > MAX_SKEW_MS:
                yield Result(
                    _grade(abs(skew) > SEVERE_SKEW_MS),
                    f"its clock is {duration(abs(skew))} {'ahead of' if skew > 0 else 'behind'} "
                    f"{reference.id}'s",
                    "Synchronize the clocks with NTP. Leases are unaffected, but certificates, "
                    "tokens, schedules, timestamps and restores depend on the time of day.",
                    one.id,
                )
        offsets = [one.clock_offset_ms for one in nodes]
        yield Result(Status.OK, f"within {duration(max(offsets) - min(offsets))} of each other")
    yield from _unmeasured(evidence, "clock skew")


def _network(evidence: Evidence) -> Iterator[Result]:
    if nodes := evidence.measured:
        slowest = max(nodes, key=lambda one: one.round_trip_us)
        trip_ms = slowest.round_trip_us // 1_000
        timeout_ms = min(one.election_timeout_ms for one in nodes)
        if timeout_ms and trip_ms * ROUND_TRIPS_PER_TIMEOUT > timeout_ms:
            yield Result(
                Status.WARNING,
                f"a round trip from {nodes[0].id} takes {trip_ms} ms, and election_timeout_ms is "
                f"only {timeout_ms}",
                f"Set election_timeout_ms to at least {trip_ms * ROUND_TRIPS_PER_TIMEOUT} on all "
                "nodes; see docs/operations/slow-networks.md.",
                slowest.id,
            )
        yield Result(Status.OK, f"round trips take up to {slowest.round_trip_us / 1_000:.1f} ms")
    yield from _unmeasured(evidence, "network delay")


def _saturation(evidence: Evidence) -> Iterator[Result]:
    """Former leaders count too, because saturation can cause an election."""
    if isinstance(evidence.nodes, Missing):
        yield _skipped("commit delay", evidence.nodes)
        return
    writes = {one.id: one.recent_writes for one in evidence.nodes}
    busy = [one for one in evidence.nodes if one.recent_writes >= MIN_RECENT_WRITES]
    for one in busy:
        message = (
            f"p90 commit delay of {one.commit_delay_p90_us / 1_000:,.0f} ms for "
            f"{writes[one.id]:,} writes in the last 5 minutes"
        )
        if one.commit_delay_p90_us > MAX_COMMIT_DELAY_MS * 1_000:
            yield Result(
                Status.WARNING,
                message if one.id == evidence.status.leader else f"{message}, while it led",
                f"Above {MAX_COMMIT_DELAY_MS} ms, the leader is saturated, unless `disk-sync` or "
                "`network` explains the delay. Give it a core of its own, use fewer workers with "
                "more slots, or add a cluster; see docs/operations/capacity.md.",
                one.id,
            )
        elif one.id == evidence.status.leader:
            yield Result(Status.OK, message)
    leader = evidence.status.leader
    if not evidence.has_leader:
        yield Result(Status.OK, "no leader to measure")
    elif leader not in writes:
        advice = "Check its CPU use."
        yield _skipped("commit delay", Missing(f"the leader {leader} did not report it", advice))
    elif writes[leader] < MIN_RECENT_WRITES:
        count = counted(writes[leader], "write")
        yield Result(Status.OK, f"{leader} is idle or newly elected: {count} in the last 5 minutes")


def _versions(evidence: Evidence) -> Iterator[Result]:
    versions = {one.id: one.version.partition("+")[0] for one in evidence.reachable}
    level = evidence.level
    if problem := level_problem(level):
        yield Result(Status.WARNING, *problem)
    elif len(set(versions.values())) > 1:
        listed = ", ".join(f"{node} runs {version}" for node, version in versions.items())
        yield Result(Status.WARNING, listed, "Finish the upgrade, one node at a time.")
    elif isinstance(level, FeatureLevel):
        supported = min((one or 0 for one in level.members.values()), default=0)
        if supported > level.level:
            yield Result(
                Status.WARNING,
                f"the feature level is {level.level}, but all nodes support {supported}",
                "Run `coord cluster level raise` once you no longer need to roll back.",
            )
    yield Result(Status.OK, ", ".join(sorted(set(versions.values()))))
    if isinstance(level, Missing):
        yield _skipped("feature level", level)


def _is_loopback(address: str) -> bool:
    host = address.rpartition(":")[0].strip("[]")
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _expiry(what: str, left_ms: int, warn_ms: int, advice: str, node: str = "") -> Iterator[Result]:
    if left_ms <= 0:
        yield Result(Status.PROBLEM, f"{what} expired {duration(-left_ms)} ago", advice, node)
    elif left_ms < warn_ms:
        message = f"{what} expires in {duration(left_ms)}"
        yield Result(_grade(left_ms < warn_ms // 4), message, advice, node)


def _certificates(evidence: Evidence) -> Iterator[Result]:
    now_ms, month_ms = evidence.now_ms, 30 * DAY_MS
    secured = [one for one in evidence.reachable if one.secured]
    if not secured:
        if [one.address for one in evidence.reachable] == [""]:
            yield Result(Status.OK, "not needed; the embedded store has no network port")
            return
        if not all(_is_loopback(one.address) for one in evidence.reachable):
            advice = "Anyone who can connect has full access. Enable TLS with `coord init`."
            yield Result(Status.WARNING, "the cluster does not use TLS", advice)
        yield Result(Status.OK, "no TLS; all members have loopback addresses")
        return
    begins = {one.id: one.certificate_begins_unix_ms for one in evidence.measured}
    for one in secured:
        expires_ms = one.certificate_expires_unix_ms
        # Short-lived certificates are normally renewed when a third of their lifetime is left.
        warn_ms = min(month_ms, (expires_ms - begins.get(one.id, 0)) // 4)
        advice = "Run `coord init --renew` and copy the node's tls directory, or check your issuer."
        yield from _expiry("its certificate", expires_ms - now_ms, warn_ms, advice, one.id)
    if ca_ms := min((one.ca_expires_unix_ms for one in evidence.measured), default=0):
        advice = "Replace it with `coord init --new-authority`, or through your issuer."
        yield from _expiry("the CA", ca_ms - now_ms, 3 * month_ms, advice)
    if own_ms := evidence.own_certificate_expires_ms:
        advice = "Run `coord init --renew`, or request a new one from your issuer."
        yield from _expiry("your client certificate", own_ms - now_ms, month_ms, advice)
    first_ms = min(one.certificate_expires_unix_ms for one in secured)
    yield Result(Status.OK, f"the first node certificate expires in {duration(first_ms - now_ms)}")
    yield from _unmeasured(evidence, "CA expiry")


def _tokens(evidence: Evidence) -> Iterator[Result]:
    if isinstance(evidence.tokens, Missing):
        yield _skipped("token expiry", evidence.tokens)
        return
    last: dict[str, TokenInfo] = {}
    for one in evidence.tokens:
        if one.kind == "api":
            last[one.user] = max(last.get(one.user, one), one, key=_token_end_ms)
    expiring = [
        one
        for one in sorted(last.values(), key=_token_end_ms)
        if one.expires_unix_ms - one.created_unix_ms >= LONG_LIVED_TOKEN_MS
        and one.expires_unix_ms - evidence.now_ms < TOKEN_WARNING_MS
    ]
    for one in expiring[:_MAX_SHOWN]:
        left_ms = one.expires_unix_ms - evidence.now_ms
        when = f"expires in {duration(left_ms)}" if left_ms > 0 else "has expired"
        days = (one.expires_unix_ms - one.created_unix_ms) // DAY_MS
        create = cited(
            "coord token create",
            ("--user", one.user),
            *[("--role", role) for role in one.roles],
            ("--ttl", f"{days}d"),
            ("--out", "FILE"),
        )
        yield Result(
            Status.WARNING,
            f"token {one.id} of user {one.user} {when}",
            f"Run {create}, with the program's --namespace if it has one, and deploy the file. "
            f"If the token is unused, run {cited('coord token revoke', one.id)}.",
        )
    if (more := len(expiring) - _MAX_SHOWN) > 0:
        message = f"expiring as well: {counted(more, 'token')}"
        yield Result(Status.WARNING, message, "See `coord token list`.")
    yield Result(Status.OK, "no long-lived token is about to expire without a replacement")


def _roles(evidence: Evidence) -> Iterator[Result]:
    if isinstance(evidence.level, Missing):
        yield _skipped("roles", evidence.level)
        return
    users = evidence.users if evidence.level.level < NAMESPACE_ROLES_LEVEL else ()
    if isinstance(users, Missing):
        yield _skipped("roles", users)
        return
    for user, namespaces in losing_access(users):
        named = ", ".join(map(repr, namespaces[:_MAX_SHOWN]))
        more = len(namespaces) - _MAX_SHOWN
        yield Result(
            Status.WARNING,
            f"from feature level {NAMESPACE_ROLES_LEVEL}, the built-in roles of user {user!r} in "
            f"the default namespace no longer cover the keys and blobs of {named}"
            + (f" and {counted(more, 'other namespace')}" if more > 0 else ""),
            "If the user needs them, or lists all keys, add a role in those namespaces or in all "
            f"with {cited('coord user set', user)} before you raise the level.",
        )
    yield Result(Status.OK, "no user loses access through a pending upgrade")


def _token_end_ms(token: TokenInfo) -> float:
    return token.expires_unix_ms or math.inf


def _share(*uses: tuple[int, int]) -> float:
    """Return the largest share of a limit that is used. A limit of 0 is none."""
    return max((used / limit for used, limit in uses if limit), default=0.0)


def _state_quota(evidence: Evidence) -> Iterator[Result]:
    status = evidence.status
    if not status.quota_bytes:
        missing = Missing("no leader reports it", "Run this again with a current, running leader.")
        yield _skipped("state quota", missing)
        return
    message = f"the state uses {byte_count(status.state_bytes)} of {byte_count(status.quota_bytes)}"
    alarm = next(
        (one.alarm for one in status.usage if one.resource == "memory"), status.quota_alarm
    )
    if alarm or status.state_bytes >= NEARLY_FULL * status.quota_bytes:
        yield Result(
            _grade(alarm),
            message + ("; new tasks and keys are rejected" if alarm else ""),
            "Delete data, shorten retention, or raise the limit with `coord quota set`.",
        )
    for one in evidence.measured:
        if 0 < one.memory_bytes < 2 * status.quota_bytes:
            yield Result(
                Status.WARNING,
                f"has {byte_count(one.memory_bytes)} of memory for a state quota of "
                f"{byte_count(status.quota_bytes)}",
                "A node that catches up holds two copies of the state. Add memory, or lower the "
                "limit with `coord quota set`.",
                one.id,
            )
    yield Result(Status.OK, message)


def _disk_quota(evidence: Evidence) -> Iterator[Result]:
    for one in evidence.status.usage:
        if one.resource == "disk" and (one.alarm or 0 < NEARLY_FULL * one.limit_bytes <= one.bytes):
            used, limit = byte_count(one.bytes), byte_count(one.limit_bytes)
            more = "add disk space" if one.automatic else "raise it with `coord quota set --disk`"
            yield Result(
                _grade(one.alarm),
                f"values use {used} of a disk quota of {limit}"
                + ("; new work is rejected" if one.alarm else ""),
                f"Delete data, shorten retention, or {more}.",
            )


def _quotas(evidence: Evidence) -> Iterator[Result]:
    yield from _disk_quota(evidence)
    yield from _state_quota(evidence)
    namespace, queues = evidence.namespace, evidence.queues
    if isinstance(namespace, Missing):
        yield _skipped("namespace quota", namespace)
    else:
        used = _share(
            (namespace.tasks, namespace.limit_tasks), (namespace.bytes, namespace.limit_bytes)
        )
        if used >= NEARLY_FULL:
            advice = "Delete tasks, or raise the limit with `coord quota namespace`."
            yield Result(_grade(used >= 1), f"the namespace uses {used:.0%} of its quota", advice)
    if isinstance(queues, Missing):
        yield _skipped("queue quotas", queues)
    else:
        yield from _queue_quotas(queues)
        yield from _dropped_events(queues)


def _dropped_events(queues: Sequence[QueueInfo]) -> Iterator[Result]:
    advice = (
        "`coord queue get` shows the cause. Once it is fixed, reset the count with `coord queue set"
        " --events-topic`."
    )
    for one in [one for one in queues if one.events_dropped_total][:_MAX_SHOWN]:
        dropped = counted(one.events_dropped_total, "event")
        yield Result(Status.WARNING, f"queue {one.queue} has dropped {dropped}", advice)


def _queue_quotas(queues: Sequence[QueueInfo]) -> Iterator[Result]:
    full = []
    for one in queues:
        # A queue that drops old results is meant to stay at its quota, until none are left to drop.
        unfinished = one.ready + one.scheduled + one.claimed
        kept, size = one.kept - one.evictable_tasks, one.size_bytes - one.evictable_bytes
        share = 1.0 if one.policy is RetentionPolicy.REFUSE else _share((unfinished, kept))
        used = share * _share((kept, one.quota_tasks), (size, one.quota_bytes))
        if used >= NEARLY_FULL:
            full.append((used, one.queue))
    advice = "Add workers, shorten retention, or raise the quota with `coord queue set`."
    for used, name in sorted(full, reverse=True)[:_MAX_SHOWN]:
        yield Result(_grade(used >= 1), f"queue {name} uses {used:.0%} of its quota", advice)
    if (more := len(full) - _MAX_SHOWN) > 0:
        yield Result(Status.WARNING, f"nearly full as well: {counted(more, 'queue')}", advice)


def _objects(evidence: Evidence) -> Iterator[Result]:
    if isinstance(evidence.counts, Missing):
        yield _skipped("object counts", evidence.counts)
        return
    for one in evidence.counts:
        if one.count >= NEARLY_FULL * one.limit:
            yield Result(
                Status.WARNING,
                f"{one.kind.replace('_', ' ')}: {one.count:,} of at most {one.limit:,}"
                + _fullest_owner(evidence, one),
                "Delete those that you no longer need. At the limit, new ones are rejected.",
            )
    yield Result(Status.OK, "no limit on the number of objects is reported as nearly reached")


def _fullest_owner(evidence: Evidence, count: ObjectCount) -> str:
    """Name a queue or topic that accounts for a count. The counts cover all namespaces, so the
    current one may have none."""
    owners: list[tuple[int, str]] = []
    if count.kind == "tasks" and not isinstance(evidence.queues, Missing):
        owners = [(one.kept, f"queue {one.queue!r}") for one in evidence.queues if one.kept]
    elif count.kind == OF_ONE_TOPIC and not isinstance(evidence.topics, Missing):
        full = [x for x in evidence.topics if x.subscription_count >= NEARLY_FULL * count.limit]
        owners = [(one.subscription_count, f"topic {one.name!r}") for one in full]
    objects, owner = max(owners, default=(0, ""))
    return f"; {owner} has {objects:,}" if owner else ""


def _backups(evidence: Evidence) -> Iterator[Result]:
    backup = evidence.status.backup
    if backup.failed_unix_ms:
        advice = "Check backup_destination, its free space and its credentials on every node."
        yield Result(Status.PROBLEM, f"the last scheduled backup failed: {backup.error}", advice)
    if not backup.last_unix_ms:
        if evidence.partial:
            yield _skipped("backup age", evidence.partial)
        elif not backup.failed_unix_ms:
            advice = "Run `coord backup create`" + (
                ", or wait for the schedule." if backup.interval_ms else _SCHEDULE_ADVICE
            )
            yield Result(Status.WARNING, "no backup is recorded", advice)
        return
    age_ms = max(0, evidence.now_ms - backup.last_unix_ms)
    message = f"the last backup is {duration(age_ms)} old"
    if backup.interval_ms and age_ms > 2 * backup.interval_ms + _BACKUP_SLACK_MS:
        yield Result(
            Status.PROBLEM,
            f"{message}, but one is due every {duration(backup.interval_ms)}",
            "Check the leader's log. No scheduled backups are taken while a cluster is on hold.",
        )
    elif not backup.interval_ms and age_ms > DAY_MS + _BACKUP_SLACK_MS:
        yield Result(Status.WARNING, message, f"Run `coord backup create`{_SCHEDULE_ADVICE}")
    yield Result(Status.OK, message)


def _backup_settings(evidence: Evidence) -> Iterator[Result]:
    if isinstance(evidence.nodes, Missing) and evidence.status.backup.interval_ms:
        yield _skipped("backup settings", evidence.nodes)
        return
    for one in differences(evidence.measured, evidence.status.leader):
        yield Result(Status.WARNING, *one)
    compared = {one.id for one in evidence.measured}
    silent = ", ".join(one.id for one in evidence.reachable if one.id not in compared)
    yield Result(Status.OK, "no differences" + (silent and f"; not reported by {silent}"))


def _hold(evidence: Evidence) -> Iterator[Result]:
    if evidence.status.on_hold:
        yield Result(
            Status.PROBLEM,
            "the cluster is on hold after a restore, and assigns no tasks",
            "Check which tasks may already have run, then run `coord cluster resume`.",
        )
    elif evidence.partial:
        yield _skipped("hold", evidence.partial)
    else:
        yield Result(Status.OK, "not on hold")


def _ownership(evidence: Evidence) -> Iterator[Result]:
    if isinstance(unowned := evidence.unowned, Missing):
        yield _skipped("owners of stored data", unowned)
        return
    for message, advice in unowned:
        yield Result(Status.WARNING, message, advice)
    yield Result(Status.OK, "no chat, webhook endpoint, subscription or schedule is orphaned")


def _schedules(evidence: Evidence) -> Iterator[Result]:
    if isinstance(schedules := evidence.schedules, Missing):
        yield _skipped("schedules", schedules)
        return
    stuck = [one for one in schedules if _is_stuck(one, evidence.now_ms)]
    for one in stuck[:_MAX_SHOWN]:
        yield Result(
            Status.WARNING,
            f"schedule {one.name} is stuck in the future, because a leader's clock was ahead: its "
            f"next run is in {duration(one.next_unix_ms[0] - evidence.now_ms)}",
            "Once the clocks are correct, note its settings with "
            f"{cited('coord schedule get', one.name)}, and run "
            f"{cited('coord schedule delete', one.name)}. Then restart a worker that declares it, "
            f"or run {cited('coord schedule put', one.name)} with those settings. Due times that "
            "ran early will run again.",
        )
    if (more := len(stuck) - _MAX_SHOWN) > 0:
        message = f"stuck as well: {counted(more, 'schedule')}"
        yield Result(Status.WARNING, message, "See `coord schedule list`.")
    scope = f" of the first {MAX_SCHEDULES:,}" if len(schedules) >= MAX_SCHEDULES else ""
    yield Result(Status.OK, f"none{scope} is stuck in the future")


def _undeclared(evidence: Evidence) -> Iterator[Result]:
    if isinstance(schedules := evidence.schedules, Missing):
        yield _skipped("schedules that a deploy has paused", schedules)
        return
    paused = [one.name for one in schedules if one.retired_by]
    for name in paused[:_MAX_SHOWN]:
        yield Result(
            Status.WARNING,
            f"schedule {name!r} is paused, because it is no longer declared",
            f"A rollback resumes it. To remove it, run {cited('coord schedule delete', name)}. To "
            f"continue it without a declaration, run {cited('coord schedule resume', name)}.",
        )
    if (more := len(paused) - _MAX_SHOWN) > 0:
        message = f"paused as well: {counted(more, 'schedule')}"
        yield Result(Status.WARNING, message, "See `coord schedule list`.")
    yield Result(Status.OK, "no deploy has paused a schedule")


def _budgets(evidence: Evidence) -> Iterator[Result]:
    if isinstance(limits := evidence.limits, Missing):
        yield _skipped("soft budgets", limits)
        return
    soft = [(one, one.budget) for one in limits if one.budget and one.budget.hard is False]
    level = evidence.level
    is_early = not isinstance(level, Missing) and level.level < CHECKED_BUDGETS_LEVEL
    first = "finish the upgrade and " if is_early else ""
    for limit, budget in soft[:_MAX_SHOWN]:
        yield Result(
            Status.WARNING,
            f"budget {limit.name!r} is soft, so running tasks can overspend it",
            f"To check it before each metered request, {first}run {_set_again(limit, budget)}.",
        )
    if (more := len(soft) - _MAX_SHOWN) > 0:
        message = f"soft as well: {counted(more, 'budget')}"
        yield Result(Status.WARNING, message, "See `coord limit list`.")
    yield Result(Status.OK, "no budget is soft")


def _set_again(limit: LimitInfo, budget: LimitBudget) -> str:
    """Return the command that repeats all settings of a budget, except --soft."""
    per = budget.per or (period_text(budget.period_ms) if budget.period_ms else "")
    options: dict[str, str | int] = {"--budget": budget.amount, "--per": per}
    options |= {"--timezone": budget.timezone, "--by": limit.by}
    if breaker := limit.breaker:
        options |= {"--breaker": breaker.failures_permille, "--min-calls": breaker.min_calls}
        options |= {"--open": breaker.open_ms, "--window": breaker.window_ms}
    return cited("coord limit set", limit.name, *[one for one in options.items() if one[1]])


def _is_stuck(schedule: Schedule, now_ms: int) -> bool:
    """Return whether a schedule has already passed a due time that is still to come. The leader
    never reports such a schedule as active, so those are fine even if our own clock is behind."""
    if schedule.state not in ("waiting", "blocked") or not schedule.next_unix_ms:
        return False
    try:
        calendar = calendar_of(schedule.cron, schedule.tz, schedule.every_ms)
        return next(calendar.after(now_ms + SEVERE_SKEW_MS), math.inf) < schedule.next_unix_ms[0]
    except CronError:  # this machine's tzdata lacks the zone
        return False


def _approvals(evidence: Evidence) -> Iterator[Result]:
    if isinstance(ungated := evidence.ungated, Missing):
        yield _skipped("approvals of workflows", ungated)
        return
    for one in ungated[:_MAX_SHOWN]:
        yield Result(Status.WARNING, one.message, one.advice)
    if (more := len(ungated) - _MAX_SHOWN) > 0:
        message = f"ignoring a decision as well: {counted(more, 'definition')}"
        yield Result(Status.WARNING, message, "Correct those above, and run this again.")
    yield Result(Status.OK, "no workflow ignores a decision")


def _cleanups(evidence: Evidence) -> Iterator[Result]:
    if isinstance(evidence.stalled, Missing):
        yield _skipped("cleanups", evidence.stalled)
        return
    for run in evidence.stalled:
        yield Result(
            Status.WARNING,
            f"the cleanups of dead task {run} have waited for over an hour",
            f"Retry the task, or start them with {cited('coord task cancel', run)}. The task "
            "option clean_up_after_ms starts them automatically.",
        )
    yield Result(Status.OK, "none has waited behind a dead task for an hour")


def _releases(evidence: Evidence) -> Iterator[Result]:
    if isinstance(evidence.unserved, Missing):
        yield _skipped("pinned runs", evidence.unserved)
        return
    for one in evidence.unserved[:_MAX_SHOWN]:
        yield Result(Status.WARNING, one.message, one.advice)
    yield Result(Status.OK, "no pinned run lacks a worker")


def _runs(evidence: Evidence) -> Iterator[Result]:
    queues, parked = evidence.queues, evidence.parked
    if held := evidence.held:
        yield Result(
            Status.WARNING,
            "1 mailbox is held" if held == 1 else f"{held:,} mailboxes are held",
            "A held mailbox delivers no messages. See why with `coord mailbox list --held`.",
        )
    if isinstance(parked, Missing):
        yield _skipped("parked runs", parked)
    else:
        yield from _by_queue(parked.by_queue, "parked", is_exact=parked.is_complete)
        if not parked.is_complete:
            why = Missing("there are too many tasks", "Search all with `coord task parked`.")
            yield _skipped("older parked runs", why)
    if isinstance(queues, Missing):
        yield _skipped("dead runs", queues)
    else:
        yield from _by_queue(Counter({one.queue: one.dead for one in queues if one.dead}), "dead")
        if not isinstance(parked, Missing) and parked.is_complete:
            yield Result(Status.OK, "no queue has dead or parked runs")


def _by_queue(counts: Counter[str], state: str, *, is_exact: bool = True) -> Iterator[Result]:
    """Warn of the queues with the most dead or parked tasks, and sum up the others."""

    def warning(where: str, count: int, queue: str | None) -> Result:
        of_queue = "--queue", queue
        advice = (
            f"See their errors with {cited('coord task list', of_queue, ('--state', 'dead'))}. "
            "They run again only after `coord task retry`."
            if state == "dead"
            else f"See why with {cited('coord task parked', of_queue)}. "
            "They continue only after a corrected deploy or `coord task resolve`."
        )
        tasks = counted(count, f"{state} task")
        return Result(Status.WARNING, f"{where} {'' if is_exact else 'at least '}{tasks}", advice)

    ranked = counts.most_common()
    shown = len(ranked) if len(ranked) <= _MAX_SHOWN else _MAX_SHOWN - 1
    for queue, count in ranked[:shown]:
        yield warning(f"queue {queue!r} has", count, queue)
    if rest := [count for _, count in ranked[shown:]]:
        yield warning(f"{len(rest):,} more queues have", sum(rest), None)


CHECKS: Final[dict[str, Callable[[Evidence], Iterator[Result]]]] = {
    "quorum": _quorum,
    "split-brain": _split_brain,
    "hold": _hold,
    "alarms": _alarms,
    "disk-sync": _disk_sync,
    "disk-space": _disk_space,
    "values": _values,
    "history": _history,
    "clocks": _clocks,
    "network": _network,
    "saturation": _saturation,
    "versions": _versions,
    "certificates": _certificates,
    "tokens": _tokens,
    "roles": _roles,
    "quotas": _quotas,
    "objects": _objects,
    "backups": _backups,
    "backup-settings": _backup_settings,
    "ownership": _ownership,
    "schedules": _schedules,
    "undeclared": _undeclared,
    "budgets": _budgets,
    "approvals": _approvals,
    "cleanups": _cleanups,
    "releases": _releases,
    "runs": _runs,
}
