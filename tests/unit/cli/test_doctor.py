"""Each check of `coord doctor` fires on the fault that it is for, and only then."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from coord.cli.cluster import doctor
from coord.cli.cluster.doctor_checks import CHECKS, DAY_MS, MIB, Evidence, Missing, Status, examine
from coord.client.auth_types import Binding, TokenInfo, User
from coord.client.cluster_types import (
    BackupStatus,
    ClusterStatus,
    FeatureLevel,
    NamespaceQuota,
    NodeDiagnosis,
    ObjectCount,
    Quota,
    ResourceUsage,
)
from coord.client.diagnosis.split_brain import Comparison, History
from coord.client.diagnosis.ungated import Ungated
from coord.client.diagnosis.unserved import Unserved
from coord.client.scheduling_types import LimitBudget, LimitInfo
from coord.client.tasks.parked import ParkedCounts
from coord.client.transport.errors import (
    FailedPreconditionError,
    NotFoundError,
    PermissionDeniedError,
)
from coord.client.types import QueueInfo, RetentionPolicy
from coord.core.base.levels import NAMESPACE_ROLES_LEVEL
from coord.pb import task_pb2
from tests.support.cli import Cli, make_member
from tests.support.pages import Page

NOW = 1_800_000_000_000
GIB = 1024 * MIB
WARNING, PROBLEM = Status.WARNING, Status.PROBLEM
Changes = dict[str, Any]

SOFT_BUDGET = LimitInfo("usd", None, 0, None, LimitBudget(5, hard=False), 0, None, "", 0, 0)


def in_days(days: float) -> int:
    return NOW + int(days * DAY_MS)


HOURLY = BackupStatus(in_days(-0.05), interval_ms=3_600_000)


def queue(name: str = "q", **changes: Any) -> QueueInfo:
    return replace(QueueInfo(name, False, *[0] * 11), **changes)


def evidence(
    member: Changes | None = None,
    node: Changes | None = None,
    status: Changes | None = None,
    **changes: Any,
) -> Evidence:
    """A healthy cluster led by n1. `member` and `node` change what n3 reports."""
    secured = {"secured": True, "certificate_expires_unix_ms": in_days(300)}
    members = (
        make_member(1, role="leader", commit_index=20_000, applied_index=20_000, **secured),
        make_member(2, applied_index=20_000, **secured),
        make_member(3, **{"applied_index": 19_990, **secured, **(member or {})}),
    )
    one = NodeDiagnosis(
        "n1", 50 * GIB, 100 * GIB, 900, "", 8 * GIB, 0, 500, 600, in_days(-97), in_days(3_000)
    )
    healthy = Evidence(
        replace(
            ClusterStatus("c", "n1", 3, 7, members, "n1", GIB, 2 * GIB, backup=HOURLY),
            **(status or {}),
        ),
        NOW,
        nodes=[one, replace(one, id="n2"), replace(one, id="n3", **(node or {}))],
        level=FeatureLevel(15, 15, {"n1": 15, "n2": 15, "n3": 15}),
        queues=[queue()],
        namespace=NamespaceQuota(5, 0, 500, 0),
    )
    return replace(healthy, **changes)


def expires(days: float) -> Changes:
    return {"certificate_expires_unix_ms": in_days(days)}


def backed_up(**changes: Any) -> Evidence:
    return evidence(status={"backup": replace(HOURLY, **changes)})


def committing(writes: int, p90_ms: int = 0) -> Evidence:
    """A cluster whose leader has committed so many writes recently."""
    leader, *others = evidence().measured
    leader = replace(leader, recent_writes=writes, commit_delay_p90_us=p90_ms * 1_000)
    return evidence(nodes=[leader, *others])


def backing_up(*changed: str, **changes: Any) -> Evidence:
    """A cluster with the same backup settings on each node, except for those in `changed`."""
    usual = {"backup_destination": "s3://b", "backup_key_id": "aa", "backup_log_interval_ms": 1}
    nodes = [replace(one, **usual) for one in evidence().measured]
    return evidence(nodes=[replace(one, **changes) if one.id in changed else one for one in nodes])


def token(days_left: float, user: str = "shop", **changes: Any) -> TokenInfo:
    made = TokenInfo("k1", "api", user, "", (), in_days(days_left - 30), in_days(days_left))
    return replace(made, **changes)


def schedule(next_in_days: float, **changes: Any) -> Any:
    fields = {"name": "s", "state": "waiting", "cron": "0 3 * * *", "tz": "", "every_ms": 0}
    fields["retired_by"] = ""
    return SimpleNamespace(**fields | changes, next_unix_ms=(in_days(next_in_days),))


DROPS = RetentionPolicy.DROP_RESULTS_OLDEST
PLAIN = (make_member(1, role="leader"),)
SPLIT = Comparison((History({"b:1": "n2", "c:1": "n3"}, 90), History({"a:1": "n1"}, 2, 400)))
EMPTY = tuple(replace(one, role="learner", term=0) for one in evidence().status.members)
FAULTS = [
    (
        "split-brain",
        WARNING,
        "n2 at b:1, n3 at c:1 (revision 90); n1 at a:1 (revision 2, and 400 more in the log)",
        evidence(comparison=SPLIT),
    ),
    (
        "quorum",
        PROBLEM,
        "no reachable node has a cluster's data",
        evidence(status={"leader": "", "members": EMPTY}),
    ),
    ("tokens", WARNING, "token k1 of user shop expires in 2 d", evidence(tokens=[token(2.9)])),
    ("tokens", WARNING, "has expired", evidence(tokens=[token(-0.1), token(20, "other")])),
    (
        "tokens",
        WARNING,
        "token k1",
        evidence(tokens=[token(1), token(1, id="child", created_unix_ms=NOW)]),
    ),
    (
        "objects",
        WARNING,
        "keys of one board: 8,000 of at most 10,000",
        evidence(
            counts=[ObjectCount("queues", 79, 100), ObjectCount("keys_of_one_board", 8_000, 10_000)]
        ),
    ),
    ("alarms", WARNING, "BACKUP_FORKED", evidence({"alarms": ("BACKUP_FORKED",)})),
    ("alarms", WARNING, "BACKUP_MOVED", evidence({"alarms": ("BACKUP_MOVED",)})),
    ("runs", WARNING, "queue 'q' has 1 dead task", evidence(queues=[queue(dead=1)])),
    ("runs", WARNING, "2 mailboxes are held", evidence(held=2)),
    (
        "runs",
        WARNING,
        "queue 'q' has 2 parked tasks",
        evidence(parked=ParkedCounts(Counter(q=2), True)),
    ),
    (
        "objects",
        WARNING,
        "tasks: 90 of at most 100; queue 'big' has 70",
        evidence(
            counts=[ObjectCount("tasks", 90, 100)], queues=[queue(kept=5), queue("big", kept=70)]
        ),
    ),
    ("cleanups", WARNING, "dead task t7", evidence(stalled=["t7"])),
    ("releases", WARNING, "such as t7", evidence(unserved=[Unserved("ab", "q", "t7")])),
    ("schedules", WARNING, "its next run is in 40 d", evidence(schedules=[schedule(40)])),
    (
        "roles",
        WARNING,
        "user 'ann'",
        evidence(
            level=FeatureLevel(14, 15, {"n1": 15, "n2": 14}),
            users=[User("ann", (Binding("worker"), Binding("reader", "red")), False, False, 1, 1)],
        ),
    ),
    ("approvals", WARNING, "node 'pay' also runs", evidence(ungated=[Ungated("w", "pay", "ok")])),
    ("budgets", WARNING, "'usd' is soft", evidence(limits=[SOFT_BUDGET])),
    ("undeclared", WARNING, "'s' is paused", evidence(schedules=[schedule(0, retired_by="2")])),
    (
        "ownership",
        Status.WARNING,
        "schedule 'x'",
        evidence(unowned=[("schedule 'x'", "Delete it.")]),
    ),
    ("quorum", PROBLEM, "no leader; 3 of 3", evidence(status={"leader": ""})),
    ("quorum", PROBLEM, "no leader", evidence(status={"leader": "n2"})),
    ("quorum", PROBLEM, "n3: no response at h:3", evidence({"reachable": False})),
    ("quorum", WARNING, "n3: is a learner", evidence({"role": "learner"})),
    ("quorum", WARNING, "n3: is 19,000 log entries behind", evidence({"applied_index": 1_000})),
    ("hold", PROBLEM, "on hold after a restore", evidence(status={"on_hold": True})),
    ("alarms", PROBLEM, "n3: DISK_FULL", evidence({"alarms": ("DISK_FULL",)})),
    *[
        ("alarms", WARNING, f"n3: {alarm}", evidence({"alarms": (alarm,)}))
        for alarm in ("DISK_SLOW", "CLIENT_PORT_UNREACHABLE", "CLOCK_WRONG", "BACKUP_UNENCRYPTED")
    ],
    ("alarms", PROBLEM, "n3: OF_A_LATER_RELEASE", evidence({"alarms": ("OF_A_LATER_RELEASE",)})),
    ("disk-sync", WARNING, "n3: a sync takes 30 ms", evidence(node={"sync_median_us": 30_000})),
    ("disk-sync", PROBLEM, "200 ms", evidence(node={"sync_median_us": 200_000})),
    ("disk-sync", PROBLEM, "failed: I/O error", evidence(node={"disk_error": "I/O error"})),
    ("disk-sync", WARNING, "nothing on disk", evidence(node={"disk_total_bytes": 0})),
    ("history", WARNING, "n3: its run history is", evidence(node={"history_copy": "copying"})),
    ("values", WARNING, "n3: found 2 damaged values", evidence(node={"damaged_values": 2})),
    ("disk-space", WARNING, "n3: 9 GiB of 100 GiB", evidence(node={"disk_free_bytes": 9 * GIB})),
    ("disk-space", PROBLEM, "n3: 1 GiB of", evidence(node={"disk_free_bytes": GIB})),
    (
        "disk-space",
        WARNING,
        "n3: 20 GiB free, but the disk quota allows 39 GiB more",
        evidence(
            node={"disk_free_bytes": 20 * GIB},
            status={"usage": (ResourceUsage("disk", GIB, 40 * GIB, True, False),)},
        ),
    ),
    ("clocks", WARNING, "n3: its clock is 5.0 s ahead", evidence(node={"clock_offset_ms": 5_000})),
    ("clocks", PROBLEM, "2 min 0 s behind", evidence(node={"clock_offset_ms": -120_000})),
    ("network", WARNING, "n3: a round trip from n1", evidence(node={"round_trip_us": 100_000})),
    ("saturation", WARNING, "n1: p90 commit delay of 101 ms", committing(100, 101)),
    (
        "saturation",
        WARNING,
        "n3: p90 commit delay of 900 ms for 5,000 writes in the last 5 minutes, while it led",
        evidence(node={"recent_writes": 5_000, "commit_delay_p90_us": 900_000}),
    ),
    ("versions", WARNING, "n3 runs 9.9.9", evidence({"version": "9.9.9"})),
    ("versions", WARNING, "level is 14", evidence(level=FeatureLevel(14, 15, {"n1": 15}))),
    ("certificates", WARNING, "n3: its certificate expires in 20 d", evidence(expires(20))),
    ("certificates", PROBLEM, "expires in 2 d", evidence(expires(2))),
    ("certificates", PROBLEM, "expired 1 d 0 h ago", evidence(expires(-1))),
    ("certificates", WARNING, "the CA", evidence(node={"ca_expires_unix_ms": in_days(60)})),
    ("certificates", WARNING, "your client", evidence(own_certificate_expires_ms=in_days(20))),
    ("certificates", WARNING, "does not use TLS", evidence(status={"members": PLAIN})),
    ("quotas", WARNING, "uses 1.7 GiB of 2 GiB", evidence(status={"state_bytes": 1_740 * MIB})),
    ("quotas", PROBLEM, "are rejected", evidence(status={"quota_alarm": True})),
    (
        "quotas",
        WARNING,
        "use 9 GiB of a disk quota",
        evidence(status={"usage": (ResourceUsage("disk", 9 * GIB, 10 * GIB, True, False),)}),
    ),
    ("quotas", WARNING, "n3: has 3 GiB of memory", evidence(node={"memory_bytes": 3 * GIB})),
    ("quotas", WARNING, "namespace uses 90%", evidence(namespace=NamespaceQuota(9, 10, 0, 0))),
    ("quotas", PROBLEM, "q uses 100%", evidence(queues=[queue(kept=5, quota_tasks=5)])),
    ("quotas", WARNING, "q uses 80%", evidence(queues=[queue(size_bytes=8, quota_bytes=10)])),
    (
        "quotas",
        PROBLEM,
        "q uses 100%",
        evidence(queues=[queue(kept=5, ready=5, quota_tasks=5, policy=DROPS)]),
    ),
    ("backups", WARNING, "no backup is recorded", backed_up(last_unix_ms=0)),
    ("backups", WARNING, "2 d 0 h old", backed_up(last_unix_ms=in_days(-2), interval_ms=0)),
    ("backups", PROBLEM, "is due every 1 h", backed_up(last_unix_ms=in_days(-0.25))),
    ("backups", PROBLEM, "failed: disk full", backed_up(failed_unix_ms=NOW, error="disk full")),
    *[
        ("backup-settings", WARNING, f"{node}: {node} {words}", backing_up(node, **{name: value}))
        for node, name, value, words in (
            ("n3", "backup_destination", "", "has no backup_destination"),
            ("n1", "backup_destination", "", "has no backup_destination"),
            ("n3", "backup_destination", "/b", "has the backup_destination /b, but the leader n1"),
            ("n3", "backup_key_id", "", "has no backup_key_file, unlike the leader n1"),
            ("n1", "backup_key_id", "", "has no backup_key_file, unlike n2"),
            ("n2", "backup_key_id", "bb", "has the backup key with the ID bb, but the leader n1"),
            ("n3", "backup_key_error", "missing", "cannot use its backup key: missing"),
            ("n3", "backup_log_interval_ms", 0, "has no backup_log_interval_ms"),
        )
    ],
]
HARMLESS = {
    "equal backup settings": backing_up(),
    "no backup key anywhere": backing_up("n1", "n2", "n3", backup_key_id=""),
    "no backup destination anywhere": backing_up("n1", "n2", "n3", backup_destination=""),
    "healthy": evidence(),
    "an endpoint that is gone": evidence(comparison=Comparison(SPLIT.histories[:1], ("a:1",))),
    "a busy leader that keeps up": committing(1_000_000, 100),
    "a token with days to spare": evidence(tokens=[token(3.1)]),
    "a login": evidence(tokens=[token(1, kind="login")]),
    "a yearly schedule": evidence(schedules=[schedule(300, cron="0 0 1 1 *")]),
    "a late schedule": evidence(schedules=[schedule(-1)]),
    "a schedule that the leader finds on time": evidence(schedules=[schedule(40, state="active")]),
    "an unknown time zone": evidence(schedules=[schedule(40, tz="Mars/Olympus")]),
    "a few slow writes": committing(99, 2_000),
    "a manual backup": backed_up(last_unix_ms=in_days(-0.9), interval_ms=0),
    "a build's local version": evidence({"version": "0.3.0+compiled"}),
    "a member of unknown level": evidence(level=FeatureLevel(14, 15, {"n1": 15, "n2": None})),
    "a one-day certificate": evidence(expires(0.5), {"certificate_begins_unix_ms": in_days(-0.5)}),
    "old dead tasks": evidence(queues=[queue(kept=5, evictable_tasks=4, quota_tasks=5)]),
    "a queue that drops results": evidence(queues=[queue(kept=5, quota_tasks=5, policy=DROPS)]),
}


@pytest.mark.parametrize(("check", "status", "words", "faulty"), FAULTS, ids=[f[2] for f in FAULTS])
def test_a_fault_gives_one_finding_with_advice(
    check: str, status: Status, words: str, faulty: Evidence
) -> None:
    findings = examine(faulty)
    (found,) = [one for one in findings if one.status is not Status.OK]
    assert (found.check, found.status) == (check, status)
    assert words in f"{found.node}: {found.message}"
    assert found.advice
    assert [one.check for one in findings] == list(CHECKS), "the fault replaces the summary"


@pytest.mark.parametrize("name", HARMLESS)
def test_no_false_alarm(name: str) -> None:
    assert [one.status for one in examine(HARMLESS[name])] == [Status.OK] * len(CHECKS)


def test_every_check_is_tested_and_documented() -> None:
    assert {fault[0] for fault in FAULTS} == set(CHECKS)
    page = Page("operations/doctor.md").text
    assert [name for name in CHECKS if f"| `{name}` |" not in page] == []


def test_a_clock_offset_within_the_measuring_error_is_not_reported() -> None:
    slow = evidence(node={"clock_offset_ms": 1_200, "round_trip_us": 900_000})
    assert [one.status for one in examine(slow) if one.check == "clocks"] == [Status.OK]


def test_of_two_clocks_the_overruled_one_is_blamed() -> None:
    both = evidence({"alarms": ("CLOCK_WRONG",)}, {"clock_offset_ms": -1_800_000})
    both.nodes = both.measured[1:]
    assert [one.node for one in examine(both) if one.status is PROBLEM] == ["n3"]


def test_many_full_queues_are_summarized() -> None:
    queues = [queue(f"q{n}", kept=9, quota_tasks=10) for n in range(500)]
    found = [one for one in examine(evidence(queues=queues)) if one.check == "quotas"]
    assert len(found) == 11
    assert "490 queues" in found[-1].message


def test_many_tokens_and_schedules_are_summarized() -> None:
    tokens = [token(1, f"user {n}", roles=("reader",)) for n in range(12)]
    findings = examine(evidence(tokens=tokens, schedules=[schedule(40)] * 12))
    found = [one for one in findings if one.status is WARNING]
    assert "--user 'user 0' --role reader --ttl 30d" in found[0].advice
    assert [one.message for one in found[10::11]] == [
        "expiring as well: 2 tokens",
        "stuck as well: 2 schedules",
    ]


def test_the_users_whom_the_raise_affects_are_named() -> None:
    roles = {
        "admin": "admin@*",
        "auditor": "reader reader@*",
        "blue-agent": "worker@blue",
        "custom": "mine",
        "deployer": "worker reader@* worker@red",
        "reports": "submitter",
    }
    users = [
        User(name, tuple(map(Binding.parse, held.split())), False, False, 1, 1)
        for name, held in roles.items()
    ]

    def messages(level: int) -> list[str]:
        given = evidence(users=users)
        given.level = replace(given.level, level=level)
        return [one.message for one in examine(given) if one.check == "roles"]

    deployer, reports = messages(NAMESPACE_ROLES_LEVEL - 1)
    assert "user 'deployer'" in deployer
    assert deployer.endswith("keys and blobs of 'blue'")
    assert "user 'reports'" in reports
    assert reports.endswith("keys and blobs of 'blue', 'red'")
    assert messages(NAMESPACE_ROLES_LEVEL) == ["no user loses access through a pending upgrade"]


def test_what_was_not_measured_is_never_reported_as_ok() -> None:
    findings = examine(evidence(nodes=Missing("permission denied", "Ask.")))
    for check in ("disk-sync", "disk-space", "clocks", "network", "saturation", "backup-settings"):
        assert [one.status for one in findings if one.check == check] == [Status.SKIPPED]


def test_a_leader_without_a_commit_delay_is_not_reported_as_idle() -> None:
    given = evidence(nodes=evidence().measured[1:])
    (found,) = [one for one in examine(given) if one.check == "saturation"]
    assert found.status is Status.SKIPPED
    assert "the leader n1 did not report it" in found.message


@pytest.fixture(autouse=True)
def comparing(monkeypatch: pytest.MonkeyPatch) -> AsyncMock:
    """Replace the comparison of histories, which connects to each node."""
    mock = AsyncMock(return_value=Comparison())
    monkeypatch.setattr(doctor, "compare_histories", mock)
    return mock


def answering(cli: Cli, given: Evidence) -> None:
    members = [replace(one, certificate_expires_unix_ms=1 << 45) for one in given.status.members]
    cli.client.replies |= {
        "cluster.status": replace(
            given.status, members=tuple(members), backup=BackupStatus(1 << 45)
        ),
        "cluster.diagnose": [replace(one, ca_expires_unix_ms=1 << 45) for one in given.measured],
        "cluster.level": given.level,
        "cluster.namespace_quota": given.namespace,
        "cluster.quota": Quota(1, 2, False, False, counts=given.counts),
        "queues.list": given.queues,
        "topics.get": NotFoundError("no such topic", "TOPIC_NOT_FOUND"),
        "topics.list": [],
        "queues.task_types": [],
        "schedules.list": [],
        "limits.list": [],
        "workflows.list": [],
        "workflows.list_definitions": [],
        "tasks.search": SimpleNamespace(tasks=[], next_before=""),
        "core.read": task_pb2.ListTasksResponse(),
        "auth.list_users": [],
        "auth.list_tokens": [],
    }


def test_only_a_proven_split_brain_fails_strict(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], comparing: AsyncMock
) -> None:
    cli = Cli(monkeypatch, capsys)
    answering(cli, evidence())
    comparing.return_value = Comparison(denied=("a:1",))
    result = cli("doctor", "--strict")
    assert (result.code, "not checked: permission denied at a:1" in result.out) == (0, True)
    comparing.return_value = SPLIT._replace(denied=("d:1",))
    assert (cli("doctor").code, cli("doctor", "--strict").code) == (0, 1)


def test_dead_and_parked_runs_never_fail_strict(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = Cli(monkeypatch, capsys)

    def found() -> list[str]:
        result = cli("doctor", "--strict", "-o", "json")
        assert result.code == 0
        runs = [one for one in result.json["findings"] if one["check"] == "runs"]
        return ["{status} {message}. {advice}".format(**one) for one in runs]

    answering(cli, evidence(queues=[queue(f"q {n}", dead=n) for n in range(500)]))
    assert len(warnings := found()) == 10
    assert "`coord task list --queue 'q 499' --state dead`" in warnings[0]
    assert warnings[-1].startswith("warning 490 more queues have 120,295 dead tasks")

    answering(cli, evidence())
    endless = SimpleNamespace(tasks=[SimpleNamespace(queue="q")], next_before="t9")
    cli.client.replies["tasks.search"] = endless
    parked, rest = found()
    assert parked.startswith("warning queue 'q' has at least 8 parked tasks")
    assert rest.startswith("skipped older parked runs")
    cli.client.replies["tasks.search"] = PermissionDeniedError("denied", "PERMISSION_DENIED")
    (denied,) = found()
    assert denied.startswith("skipped parked runs not checked: permission denied")


def test_an_unsupported_level_is_reported_once(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = Cli(monkeypatch, capsys)
    answering(cli, evidence(level=FeatureLevel(7, 14, {"n1": 14, "n2": 14, "n3": 14})))
    cli.client.replies["schedules.list"] = FailedPreconditionError("too low", "LEVEL_TOO_LOW")
    findings = cli("doctor", "-o", "json").json["findings"]
    (found,) = [one for one in findings if one["status"] != "ok"]
    assert found["message"] == "this release needs feature level 14, but the cluster is at 7"
    assert "`coord cluster level raise`" in found["advice"]
    status = cli("status")
    assert (status.code, status.err) == (0, f"warning: {found['message']}. {found['advice']}\n")


@pytest.mark.parametrize(
    ("level", "highest", "third", "message", "advice"),
    [
        (9, 9, 15, "is at 9, so n3 cannot serve", "Stop all nodes"),
        (13, 14, 15, "is at 13, so n3 cannot serve", "`coord cluster level raise`"),
        (14, 15, 9, "on n3 cannot take part at feature level 14", "it counts as down"),
    ],
)
def test_a_member_that_its_release_shuts_out_is_named(
    monkeypatch, capsys, level, highest, third, message, advice
) -> None:
    cli = Cli(monkeypatch, capsys)
    members = {"n1": highest, "n2": highest, "n3": third}
    answering(cli, evidence(level=FeatureLevel(level, highest, members)))
    findings = cli("doctor", "-o", "json").json["findings"]
    (found,) = [one for one in findings if one["status"] != "ok"]
    assert found["message"].endswith(message)
    assert advice in found["advice"]


def test_exit_codes(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    cli = Cli(monkeypatch, capsys)
    assert cli("doctor").code == 3

    answering(cli, evidence())
    assert cli("doctor", "--strict").code == 0
    cli.client.replies["auth.list_users"] = PermissionDeniedError("denied", "PERMISSION_DENIED")
    assert "token expiry not checked: permission denied" in cli("doctor").out
    assert cli("doctor", "--strict").code == 0, "the role reader suffices"
    cli.client.replies["cluster.diagnose"] = PermissionDeniedError("denied", "PERMISSION_DENIED")
    assert "clock skew not checked: permission denied" in cli("doctor").out
    assert (cli("doctor").code, cli("doctor", "--strict").code) == (0, 1)

    answering(cli, evidence(counts=[ObjectCount("queues", 9, 10)]))
    result = cli("doctor", "--strict")
    assert (result.code, "queues: 9 of at most 10" in result.out) == (0, True)
    cli.client.replies["cluster.quota"] = PermissionDeniedError("denied", "PERMISSION_DENIED")
    assert "object counts not checked: permission denied" in cli("doctor").out

    answering(cli, evidence({"role": "learner"}))
    assert (cli("doctor").code, cli("doctor", "--strict").code) == (0, 1)

    answering(cli, evidence({"alarms": ("DISK_FULL\x1b[2J",)}))
    shown, as_json = cli("doctor"), cli("doctor", "-o", "json")
    assert (shown.code, as_json.code, as_json.json["passed"]) == (1, 1, False)
    assert "\x1b" not in shown.out
    assert shown.out.endswith("1 problem, 0 warnings, 0 skipped\n")
    assert list(as_json.json["findings"][0]) == ["check", "status", "message", "advice", "node"]


@pytest.mark.parametrize(("restored_revision", "restoring"), [(7, True), (2, False)])
def test_an_unfinished_restore_is_not_mistaken_for_an_outage(
    restored_revision: int, restoring: bool
) -> None:
    status = {"leader": "", "on_hold": True, "restored_revision": restored_revision}
    findings = examine(evidence({"reachable": False}, status=status))
    said = " ".join(f"{one.message} {one.advice}" for one in findings if one.check == "quorum")
    assert ("the restore is not complete; 2 of 3 members reachable (not n3)" in said) == restoring
    assert ("coord recover" in said) == (not restoring)
    assert "coord member" not in said  # only a leader can change the members


def test_a_lost_node_without_tls_is_replaced_with_one_command() -> None:
    members = (*PLAIN, make_member(2), make_member(3, reachable=False))
    quorum = examine(evidence(status={"members": members}))[0]
    assert quorum.advice.endswith("If it is gone, run `coord member replace`.")


@pytest.mark.parametrize("count", [1, 2, 3])
def test_two_voters_get_advice_but_no_warning(count: int) -> None:
    quorum = examine(evidence(status={"members": evidence().status.members[:count]}))[0]
    assert (quorum.status, "Add a third node" in quorum.advice) == (Status.OK, count == 2)


def test_a_state_that_may_be_partial_proves_no_absence() -> None:
    findings = examine(evidence(status={"backup": BackupStatus()}, partial=Missing("why", "what")))
    found = {one.check: one.status for one in findings}
    assert (found["backups"], found["hold"]) == (Status.SKIPPED, Status.SKIPPED)
