"""`coord quota`: the size of the state, and its limit."""

from __future__ import annotations

import re
from dataclasses import asdict
from typing import Annotated

import typer

from coord.cli.exits import USAGE, CommandError
from coord.cli.output import byte_count
from coord.cli.remote import Remote, group, remote
from coord.client import Quota
from coord.terminal.options import whole

app = group("quota", "Size and quotas of the cluster's state.")
_UNITS = {"": 1, "k": 1024, "m": 1024**2, "g": 1024**3, "t": 1024**4}


def _bytes(text: str) -> int:
    found = re.fullmatch(r"(\d{1,18})\s*([kmgt]?)(?:i?b)?", text.strip().lower())
    if found is None:
        raise CommandError(
            f"{text!r} is not a valid size: use 4GiB, 512MiB or a number of bytes", USAGE
        )
    return int(found[1]) * _UNITS[found[2]]


@remote(app, "show")
async def show(cli: Remote) -> None:
    """Show the memory used by the state, its quota, and whether the alarm is raised."""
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
            "memory.",
        ),
    ],
) -> None:
    """Set the maximum size of the state. At the limit, the cluster rejects new tasks and keys."""
    limit_bytes = _bytes(size)
    async with cli.client() as client:
        _show(cli, await client.cluster.set_quota(limit_bytes))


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
            "--size", help="Maximum memory for the tasks, such as 512MiB; 0 means unlimited."
        ),
    ] = None,
) -> None:
    """Show or set the task quotas of a namespace.

    At a limit, the cluster rejects new tasks in the namespace."""
    limit_bytes = None if size is None else _bytes(size)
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
            }
        )
        return
    cli.out.facts(
        {
            "state": byte_count(quota.bytes),
            "limit": byte_count(quota.limit_bytes)
            + (" (a share of the leader's memory)" if quota.automatic else ""),
            "alarm": "on: new tasks and keys are rejected" if quota.alarm else "off",
        }
    )
