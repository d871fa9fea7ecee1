"""`coord status`: the members of the cluster, and its leader."""

from __future__ import annotations

import asyncio
import datetime as dt
import time
from contextlib import suppress
from dataclasses import asdict

import typer

from coord.cli.cluster.lowest_level import level_problem
from coord.cli.cluster.usage import alarm_lines, usage_json
from coord.cli.output import Column, duration, note, utc_time
from coord.cli.remote import LOOK_MS, Remote, remote
from coord.core.base.levels import LOWEST_LEVEL
lazy from coord.client import Client
lazy from coord.client.cluster_types import BackupStatus, ClusterStatus, MemberStatus
lazy from coord.client.holdings.listing import Holding, list_holdings
lazy from coord.client.transport.errors import (
    CoordError,
    DeadlineError,
    PermissionDeniedError,
    UnauthenticatedError,
    UnavailableError,
)

# A node is there, or it cannot be said yet whether one is.
SLOW = {"DEADLINE_EXCEEDED", "DEADLINE_TOO_SHORT"}
PATIENCE_MS = 5_000


def register(app: typer.Typer) -> None:
    remote(app, "status")(show_status)


async def _fetch_status(cli: Remote) -> ClusterStatus:
    async with cli.client(usual_timeout_ms=LOOK_MS) as client:
        try:
            return await client.cluster.status()
        except CoordError as error:
            if error.reason not in SLOW or cli.timeout_is_given:
                raise
            return await client.cluster.status(timeout_ms=PATIENCE_MS)


async def _warn_of_low_level(client: Client) -> bool:
    """Return whether the feature level is known to be unsupported."""
    with suppress(PermissionDeniedError):
        if problem := level_problem(found := await client.cluster.level()):
            note(f"warning: {'. '.join(problem)}")
        return found.level < LOWEST_LEVEL
    return False


async def _fetch_holdings(cli: Remote) -> list[Holding] | None:
    """A failure is only noted, because the status matters most when the cluster has trouble."""
    try:
        async with (
            asyncio.timeout(PATIENCE_MS / 1_000),
            cli.client(usual_timeout_ms=PATIENCE_MS) as client,
        ):
            return None if await _warn_of_low_level(client) else await list_holdings(client)
    except PermissionDeniedError, UnauthenticatedError:
        return None
    except (CoordError, TimeoutError) as error:
        note(f"warning: could not list claims and detached locks: {str(error) or 'timed out'}")
        return None


async def show_status(cli: Remote) -> None:
    """Show the cluster's members, its leader and each member's replication progress.

    Any running node can answer, even without a leader. With one, the tasks and locks of coding
    assistants and shell scripts are listed too."""
    try:
        status = await _fetch_status(cli)
    except (UnavailableError, DeadlineError) as error:
        raise cli.no_node_error(error) from error
    holdings = await _fetch_holdings(cli) if status.leader else None
    if cli.out.is_json:
        cli.out.json(
            {
                "cluster_id": status.cluster_id,
                "leader": status.leader,
                "term": status.term,
                "revision": status.revision,
                "state_bytes": status.state_bytes,
                "quota_bytes": status.quota_bytes,
                "quota_alarm": status.quota_alarm,
                "usage": usage_json(status.usage),
                "backup": asdict(status.backup),
                "on_hold": status.on_hold,
                "restored_revision": status.restored_revision,
                "restored_state_unix_ms": status.restored_state_unix_ms,
                "members": [
                    {
                        "id": member.id,
                        "address": member.address,
                        "peer_address": member.peer_address,
                        "role": member.role,
                        "term": member.term,
                        "commit_index": member.commit_index,
                        "applied_index": member.applied_index,
                        "checked_index": member.checked_index,
                        "reachable": member.reachable,
                        "version": member.version,
                        "alarms": list(member.alarms),
                        "note": member.note,
                        "secured": member.secured,
                        "certificate_expires_unix_ms": member.certificate_expires_unix_ms,
                    }
                    for member in status.members
                ],
                "holdings": None if holdings is None else [asdict(one) for one in holdings],
            }
        )
        return
    leader = status.leader or "none"
    cli.out.line(
        f"cluster {status.cluster_id}  leader {leader}  term {status.term}"
        f"  revision {status.revision}"
    )
    if status.on_hold:
        cli.out.line(
            f"ON HOLD: restored from revision {status.restored_revision} of "
            f"{utc_time(status.restored_state_unix_ms)}; no tasks are assigned and no timers run "
            "until `coord cluster resume`"
        )
    for line in alarm_lines(status.usage):
        cli.out.line(line)
    cli.out.table(
        (
            "node",
            "address",
            "role",
            "term",
            "commit",
            "applied",
            Column("checked", rank=2),
            Column("version", rank=1),
            Column("certificate", rank=3),
        ),
        [
            (
                m.id,
                m.address,
                m.role,
                m.term,
                m.commit_index,
                m.applied_index,
                m.checked_index,
                m.version,
                _certificate(m),
            )
            if m.reachable
            else (m.id, m.address, "unreachable", "", "", "", "", "", "")
            for m in status.members
        ],
    )
    for member in status.members:
        if member.alarms:
            cli.out.line(f"alarm on {member.id}: {', '.join(member.alarms)}")
        if member.note:
            cli.out.line(f"{member.id}: {member.note}")
    _show_backup(cli, status.backup)
    if holdings:
        cli.out.line("")
        cli.out.table(
            ("holder", "holds", "purpose", Column("held", rank=1), Column("worktree", rank=2)),
            [(one.holder, one.what, one.purpose, one.until, one.worktree) for one in holdings],
        )


def _show_backup(cli: Remote, backup: BackupStatus) -> None:
    schedule = f"; scheduled every {duration(backup.interval_ms)}" if backup.interval_ms else ""
    if backup.last_unix_ms:
        age = duration(max(0, int(time.time() * 1000) - backup.last_unix_ms))
        cli.out.line(f"last backup: {age} ago, revision {backup.last_revision}{schedule}")
    elif schedule:
        cli.out.line(f"last backup: none{schedule}")
    if backup.log_interval_ms:
        start, end = backup.restorable_from_unix_ms, backup.restorable_until_unix_ms
        period = f"{utc_time(start)} to {utc_time(end)}" if end else "no period is known"
        cli.out.line(f"restorable: {period}; log interval {duration(backup.log_interval_ms)}")
    if backup.error:
        cli.out.line(f"ALARM: scheduled backups are failing: {backup.error}")


def _certificate(member: MemberStatus) -> str:
    if not member.secured:
        return "no TLS"
    expires_at = dt.datetime.fromtimestamp(member.certificate_expires_unix_ms / 1000, dt.UTC)
    return f"until {expires_at:%Y-%m-%d}"
