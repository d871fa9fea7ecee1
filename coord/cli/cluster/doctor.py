"""`coord doctor`: collects what the cluster reports, and prints the findings."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Awaitable
from dataclasses import asdict
from typing import Annotated, Final, TypeVar

import typer

from coord.cli.cluster.doctor_checks import (
    MAX_SCHEDULES,
    MAX_STALLED,
    OF_ONE_TOPIC,
    STALLED_CLEANUP_MS,
    Evidence,
    Finding,
    Missing,
    Status,
    examine,
)
from coord.cli.exits import REFUSED
from coord.cli.output import Output
from coord.cli.remote import Remote, remote
from coord.common.terminal.text import counted
lazy from coord.client import Client
lazy from coord.client.auth_types import TokenInfo, User
lazy from coord.client.diagnosis.attention import count_attention
lazy from coord.client.diagnosis.split_brain import compare_histories
lazy from coord.client.diagnosis.ungated import ungated_definitions
lazy from coord.client.diagnosis.unserved import unserved_runs
lazy from coord.client.owned.unowned import unowned_data
lazy from coord.client.tasks.parked import count_parked
lazy from coord.client.tasks.stalled import runs_with_stalled_cleanups
lazy from coord.client.transport.errors import (
    CoordError,
    DeadlineError,
    PermissionDeniedError,
    UnavailableError,
)

T = TypeVar("T")

_NODE_TIMEOUT_MS: Final = 3_000  # a member's address may be unreachable from this machine

# These checks never fail --strict, on which deploys rely, because the cluster itself is healthy.
_NOT_FAULTS: Final = ("objects", "runs", "undeclared", "budgets", "roles", "approvals")
_MAX_TOPICS: Final = 10_000

_NO_LEADER: Final = Missing("the cluster has no leader", "Run this again once it has one.")
_NOT_READER: Final = Missing("permission denied", "Run this as a user with the role `reader`.")
_NOT_ADMIN: Final = Missing("permission denied", "Run this as an administrator.")


def register(app: typer.Typer) -> None:
    remote(app, "doctor")(doctor)


async def doctor(
    cli: Remote,
    strict: Annotated[
        bool,
        typer.Option(
            "--strict",
            help="Also exit with 1 on warnings and skipped checks. The checks of tokens and of "
            "split brain are exempt if you lack permission to run them. The checks of object "
            "counts, of roles, of soft budgets, of approvals, of dead or parked runs and of held "
            "mailboxes are always exempt.",
        ),
    ] = False,
) -> None:
    """Check the cluster's health, and suggest a remedy for each finding.

    Checks quorum, split brain, alarms, disks, clocks, network delay, the leader's load, versions,
    certificates, tokens, quotas, object counts, backups, schedules, budgets, workflows' approvals,
    cleanups, pinned runs, dead and parked runs, held mailboxes, the hold after a restore, and data
    that no declaration owns. Works without a leader. Exits with 1 if it finds a problem, and with 3
    if no node responds."""
    try:
        async with cli.client() as client:
            evidence = await _collect(client, cli)
    except (UnavailableError, DeadlineError) as error:
        raise cli.no_node_error(error) from error
    findings = examine(evidence)
    tolerated = {Status.OK} if strict else {Status.OK, Status.WARNING, Status.SKIPPED}
    # The role `reader` suffices for --strict, although it may not list tokens. A node that is
    # being rebuilt knows no users yet, so its refusal to be compared is not a fault either.
    exempt = {"split-brain", *(["tokens"] if evidence.tokens is _NOT_ADMIN else [])}
    passed = all(
        one.status in tolerated or (one.status is Status.SKIPPED and one.check in exempt)
        for one in findings
        if one.check not in _NOT_FAULTS
    )
    if cli.out.is_json:
        cli.out.json(
            {
                "cluster_id": evidence.status.cluster_id,
                "passed": passed,
                "findings": [asdict(one) for one in findings],
            }
        )
    else:
        _print(cli.out, findings)
    if not passed:
        raise typer.Exit(REFUSED)


async def _collect(client: Client, cli: Remote) -> Evidence:
    client._discovery.tolerates_mixed_clusters = True  # it examines the first, and only reads
    status = await client.cluster.status()
    credentials = cli.origin.read()
    diagnosing = asyncio.ensure_future(_or_missing(client.cluster.diagnose()))
    addresses = [one.strip() for one in cli.endpoints.split(",")]
    addresses += [one.address for one in status.members]
    timeout_ms = cli.timeout_ms if cli.timeout_is_given else _NODE_TIMEOUT_MS
    comparing = asyncio.ensure_future(
        compare_histories(client, status.cluster_id, addresses, timeout_ms / 1_000)
    )
    evidence = Evidence(status, int(time.time() * 1000), _expiry_ms(credentials.certificate))
    if evidence.has_leader:
        evidence.level, evidence.queues, evidence.namespace = await asyncio.gather(
            _or_missing(client.cluster.level()),
            _or_missing(client.queues.list()),
            _or_missing(client.cluster.namespace_quota(credentials.namespace)),
        )
        evidence.unowned, users, evidence.schedules = await asyncio.gather(
            _or_missing(unowned_data(client)),
            _or_missing(client.auth.list_users(), _NOT_ADMIN),
            _or_missing(client.schedules.list(limit=MAX_SCHEDULES)),
        )
        evidence.users = users
        evidence.tokens = (
            users
            if isinstance(users, Missing)
            else await _or_missing(_tokens_of_enabled(client, users), _NOT_ADMIN)
        )
        evidence.stalled = await _or_missing(
            runs_with_stalled_cleanups(client, STALLED_CLEANUP_MS, MAX_STALLED)
        )
        evidence.limits = await _or_missing(client.limits.list())
        schedules = () if isinstance(evidence.schedules, Missing) else evidence.schedules
        scheduled = [(one.name, one.definition) for one in schedules if one.definition]
        evidence.ungated = await _or_missing(ungated_definitions(client, scheduled))
        evidence.unserved = await _or_missing(unserved_runs(client))
        evidence.parked = await _or_missing(count_parked(client))
        counts = await _or_missing(count_attention(client))
        evidence.held = 0 if isinstance(counts, Missing) else counts.get("held_mailboxes", 0)
        quota = await _or_missing(client.cluster.quota())
        evidence.counts = quota if isinstance(quota, Missing) else quota.counts
        if not isinstance(quota, Missing) and any(x.kind == OF_ONE_TOPIC for x in quota.counts):
            evidence.topics = await _or_missing(client.topics.list(limit=_MAX_TOPICS))
    else:
        evidence.level = evidence.queues = evidence.namespace = evidence.unowned = _NO_LEADER
        evidence.tokens = evidence.schedules = evidence.stalled = evidence.unserved = _NO_LEADER
        evidence.counts = evidence.limits = evidence.parked = evidence.partial = _NO_LEADER
        evidence.ungated = _NO_LEADER
    evidence.nodes, evidence.comparison = await asyncio.gather(diagnosing, comparing)
    return evidence


async def _tokens_of_enabled(client: Client, users: list[User]) -> list[TokenInfo]:
    enabled = {one.name for one in users if not one.disabled}
    return [one for one in await client.auth.list_tokens() if one.user in enabled]


async def _or_missing(call: Awaitable[T], denied: Missing = _NOT_READER) -> T | Missing:
    try:
        return await call
    except PermissionDeniedError:
        return denied
    except CoordError as error:
        return Missing(str(error), "Run this again, with a longer --timeout-ms if necessary.")


def _expiry_ms(certificate: bytes) -> int:
    if not certificate:
        return 0
    from cryptography import x509

    return int(x509.load_pem_x509_certificate(certificate).not_valid_after_utc.timestamp() * 1000)


def _print(out: Output, findings: list[Finding]) -> None:
    width = max(len(one.check) for one in findings)
    for one in findings:
        where = f"{one.node}: " if one.node else ""
        out.line(f"{one.status:<7}  {one.check:<{width}}  {where}{one.message}")
        if one.advice:
            out.line(f"{'':<{width + 11}}{one.advice}")
    count = Counter(one.status for one in findings)
    out.line(
        f"{counted(count[Status.PROBLEM], 'problem')}, "
        f"{counted(count[Status.WARNING], 'warning')}, {count[Status.SKIPPED]} skipped"
    )
