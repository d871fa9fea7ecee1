"""What the state may hold of users, roles, tokens and records of the audit log: each function goes
up to a limit that is scaled down, and one beyond it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from coord.core.auth.audit import RecordAudit
from coord.core.auth.queries import list_audit
from coord.core.auth.records import AuditNote
from coord.core.auth.tokens import CreateToken, RevokeCertificate
from coord.core.auth.users import Bootstrap, PutRole, PutUser
from coord.core.base.access import INTERNAL
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason, Rejected
from coord.core.batch import Batch, Command, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.machine import Machine
from coord.core.tasks.commands.queues import SetNamespaceQuota
from tests.support.core_identity import hash_of

SMALL = 3
NOTE = RecordAudit((AuditNote("node:n1", "", "x", "", "done"),))


class Cluster:
    """A guarded machine with one limit scaled down."""

    def __init__(self, name: str, limit: int = SMALL) -> None:
        self.machine = Machine(limits=replace(LIMITS, **{name: limit}))
        self.do(RaiseLevel(HIGHEST_LEVEL), Bootstrap(hash_of("root")))

    def do(self, *commands: Command, wall_ms: int = 1) -> list[Any]:
        requests = [Request(command, None, INTERNAL) for command in commands]
        return self.machine.apply(Batch(1, wall_ms, requests)).replies

    def fits(self, make: Callable[[int], Command], count: int) -> None:
        """So many can be made, and not one more."""
        replies = self.do(*[make(number) for number in range(count + 1)])
        assert not any(isinstance(reply, Rejected) for reply in replies[:-1])
        assert replies[-1].reason is Reason.LIMIT_EXCEEDED


def users() -> None:
    Cluster("max_users").fits(lambda n: PutUser(f"u{n}"), SMALL - 1)  # and admin


def roles() -> None:
    Cluster("max_roles").fits(lambda n: PutRole(f"r{n}", ()), SMALL)


def tokens() -> None:
    Cluster("max_tokens").fits(lambda n: CreateToken(hash_of(f"{n}"), "admin"), SMALL - 1)


def tokens_of_a_user() -> None:
    cluster = Cluster("max_tokens_per_user")
    cluster.fits(lambda n: CreateToken(hash_of(f"{n}"), "admin"), SMALL - 1)
    cluster.do(PutUser("ann"))
    cluster.fits(lambda n: CreateToken(hash_of(f"ann{n}"), "ann"), SMALL)


def revocations() -> None:
    Cluster("max_revocations").fits(lambda n: RevokeCertificate(f"{n}"), SMALL)


def quotas_of_namespaces() -> None:
    Cluster("max_namespace_quotas").fits(lambda n: SetNamespaceQuota(f"n{n}", 1, 1), SMALL)


def _numbers(cluster: Cluster) -> list[int]:
    return [record.number for record in list_audit(cluster.machine.state)[0]]


def records_of_the_audit_log() -> None:
    cluster = Cluster("max_audit_records")
    cluster.do(NOTE, NOTE)
    assert _numbers(cluster) == [1, 2, 3]
    cluster.do(NOTE)
    assert _numbers(cluster) == [2, 3, 4]


def age_of_the_audit_log() -> None:
    cluster = Cluster("max_audit_age_ms", 1_000)
    cluster.do(NOTE, wall_ms=500)
    cluster.do(wall_ms=1_000)
    assert _numbers(cluster) == [1, 2]
    cluster.do(wall_ms=1_001)
    assert _numbers(cluster) == [2]


IDENTITY_STATES: dict[str, Callable[[], None]] = {
    "max_users": users,
    "max_roles": roles,
    "max_tokens": tokens,
    "max_tokens_per_user": tokens_of_a_user,
    "max_revocations": revocations,
    "max_namespace_quotas": quotas_of_namespaces,
    "max_audit_records": records_of_the_audit_log,
    "max_audit_age_ms": age_of_the_audit_log,
}
