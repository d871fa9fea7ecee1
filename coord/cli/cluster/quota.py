"""`coord quota`: the use of memory and disk, and their limits."""

from __future__ import annotations

from dataclasses import asdict
from typing import Annotated

import typer

from coord.cli.amounts import size_bytes
from coord.cli.cluster.usage import alarm_lines, usage_json, used_by
from coord.cli.exits import USAGE, CommandError
from coord.cli.output import byte_count
from coord.cli.remote import Remote, group, remote
from coord.common.durations import parse_ms, period_text
from coord.common.terminal.options import whole
lazy from coord.client import Quota

app = group("quota", "Size and quotas of the cluster's state.")


@remote(app, "show")
async def show(cli: Remote) -> None:
    """Show the memory and disk that the state uses, their quotas, and any alarm."""
    async with cli.client() as client:
        _show(cli, await client.cluster.quota())


@remote(app, "set")
async def set_quota(
    cli: Remote,
    size: Annotated[
        str,
        typer.Argument(
            metavar="SIZE",
            help="Size such as 4GiB, 512MiB or a number of bytes; 0 derives it from the machines' "
            "memory or free disk space.",
        ),
    ],
    disk: Annotated[
        bool, typer.Option("--disk", help="Limit the values on disk instead of memory.")
    ] = False,
) -> None:
    """Set the memory or disk quota. At the limit, the cluster rejects new work."""
    limit_bytes = size_bytes(size)
    async with cli.client() as client:
        change = client.cluster.set_disk_quota if disk else client.cluster.set_quota
        _show(cli, await change(limit_bytes))


@remote(app, "idle-queues")
async def idle_queues(
    cli: Remote,
    retention: Annotated[
        str,
        typer.Argument(metavar="DURATION", help="Period from 1s to 366d. The default is 1d."),
    ],
) -> None:
    """Set how long queues without settings, tasks or workers are kept after their last use.

    The 1,000 most recently used ones stay indefinitely."""
    retention_ms = parse_ms(retention) or 0
    if not 1_000 <= retention_ms <= 366 * 86_400_000:
        raise CommandError(
            f"DURATION must be from 1s to 366d, such as 1h, not {retention!r}", USAGE
        )
    async with cli.client() as client:
        _show(cli, await client.cluster.set_idle_queue_retention(retention_ms))


@remote(app, "namespace")
async def namespace_quota(
    cli: Remote,
    name: Annotated[
        str, typer.Argument(metavar="NAME", help='Namespace; "" is the default namespace.')
    ],
    tasks: Annotated[
        int | None,
        whole(
            "--tasks", high=1 << 53, help="Maximum number of tasks in any state; 0 means unlimited."
        ),
    ] = None,
    size: Annotated[
        str | None,
        typer.Option(
            "--size", help="Maximum size of the tasks, such as 512MiB; 0 means unlimited."
        ),
    ] = None,
) -> None:
    """Show or set the task quotas of a namespace.

    At a limit, the cluster rejects new tasks in the namespace."""
    limit_bytes = None if size is None else size_bytes(size)
    async with cli.client() as client:
        quota = await client.cluster.namespace_quota(name)
        if tasks is not None or limit_bytes is not None:
            quota = await client.cluster.set_namespace_quota(
                name,
                limit_tasks=quota.limit_tasks if tasks is None else tasks,
                limit_bytes=quota.limit_bytes if limit_bytes is None else limit_bytes,
            )
    if cli.out.is_json:
        cli.out.json({"namespace": name, **asdict(quota)})
        return
    cli.out.facts(
        {
            "tasks": f"{quota.tasks} of {quota.limit_tasks or 'unlimited'}",
            "size": byte_count(quota.bytes)
            + (f" of {byte_count(quota.limit_bytes)}" if quota.limit_bytes else ""),
        }
    )


def _show(cli: Remote, quota: Quota) -> None:
    if cli.out.is_json:
        cli.out.json(
            {
                "bytes": quota.bytes,
                "limit_bytes": quota.limit_bytes,
                "alarm": quota.alarm,
                "automatic": quota.automatic,
                "usage": usage_json(quota.usage),
                "idle_queue_retention_ms": quota.idle_queue_retention_ms,
                "counts": [asdict(one) for one in quota.counts],
            }
        )
        return
    facts = {
        "state": byte_count(quota.bytes),
        "limit": byte_count(quota.limit_bytes)
        + (" (a share of the leader's memory)" if quota.automatic else ""),
    }
    for one in quota.usage:
        if one.resource == "disk":
            facts["disk"] = byte_count(one.bytes)
            derived = " (from the leader's free space)" if one.automatic else ""
            facts["disk limit"] = (
                byte_count(one.limit_bytes) + derived if one.limit_bytes else "none"
            )
        facts[f"{one.resource} used by"] = used_by(one)
    if quota.idle_queue_retention_ms:
        facts["idle queues kept for"] = period_text(quota.idle_queue_retention_ms)
    only_disk = [one.resource for one in quota.usage if one.alarm] == ["disk"]
    alarm = f"on: new tasks and {'blobs' if only_disk else 'keys'} are rejected"
    cli.out.facts({**facts, "alarm": alarm if quota.alarm else "off"})
    for line in alarm_lines(quota.usage):
        cli.out.line(line)
