"""`coord deployment`: the versions of applications, and the releases that workers keep."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from typing import Annotated, Any, Final

import typer

from coord.cli.exits import USAGE, CommandError
from coord.cli.output import Column, note, utc_time
from coord.cli.remote import Remote, group, remote
from coord.cli.staleness import AtMost, HoweverOld, age_json, show_age, staleness
from coord.cli.tasks.views import ROW, task_json, task_row
from coord.common.advice import cited
from coord.common.terminal.options import whole
lazy from coord.client import Client, Deployment, KeptRelease, Task
lazy from coord.client.diagnosis.release_origins import Origin, read_origins

_COLUMNS: Final = (
    "version",
    "state",
    "share",
    "workers",
    "workflows",
    "tasks",
    Column("queues", rank=1, wraps=True),
)
_RELEASE_COLUMNS: Final = ("release", "state", "workers", "runs")
_ORIGIN_COLUMNS: Final = ("deployed", "commit")
_POLL_S: Final = 0.2

app = group("deployment", "Application versions and releases: inspect, roll out and roll back.")

Version = Annotated[
    str, typer.Argument(metavar="VERSION", help="Application version, as in Agent(version=...).")
]
Release = Annotated[
    str,
    typer.Argument(metavar="RELEASE", help="Release, as `coord deployment list` shows it."),
]


@remote(app, "list")
async def list_deployments(
    cli: Remote, stale: HoweverOld = False, max_stale_ms: AtMost = None
) -> None:
    """List the versions and the releases, with their workers and their unfinished work."""
    allowed = staleness(stale, max_stale_ms)
    async with cli.client() as client:
        found = await client.deployments.list(stale=allowed)
        releases = await client.deployments.releases(stale=allowed)
        origins = await read_origins(client, allowed) if releases else {}
    _show(cli, found, releases, origins, **age_json(allowed))
    show_age(allowed)


@remote(app, "runs")
async def runs(
    cli: Remote,
    release: Release,
    limit: Annotated[
        int, whole("--limit", low=1, high=1_000_000, help="Maximum number of tasks to list.")
    ] = 100,
) -> None:
    """List the tasks that may still need a release, newest first."""
    found, before = list[Task](), ""
    async with cli.client() as client:
        while len(found) <= limit:
            page = await client.tasks.search(release=release, before=before)
            found += page.tasks
            if not (before := page.next_before):
                break
    shown, has_more = found[:limit], len(found) > limit
    if cli.out.is_json:
        cli.out.json({"tasks": [task_json(one) for one in shown], "more": has_more})
    else:
        cli.out.table(ROW, [task_row(one) for one in shown], f"no task needs release {release}")
        if has_more:
            note("more tasks need this release: raise --limit to list them")


@remote(app, "retire")
async def retire(
    cli: Remote,
    release: Release,
    undo: Annotated[bool, typer.Option("--undo", help="Allow the release again.")] = False,
) -> None:
    """Keep workers from starting a release. Its runs park unless they can move to newer code."""
    async with cli.client() as client:
        await client.deployments.retire(release, undo=undo)
        found, releases = await client.deployments.list(), await client.deployments.releases()
    _show(cli, found, releases)
    known = next((one for one in releases if one.name == release), None)
    if known is None:
        note(f"no worker or run has release {release}: check the name and the namespace")
    elif undo:
        note("runs that are already parked continue once a worker has restarted")
    elif known.workers:
        note(f"release {release} is the own code of running workers: replace them to stop it")
    elif known.runs:
        note(
            f"runs still need release {release}, and may be parked when they wake up: use"
            f" {cited('coord deployment move', release, 'NEW')}, or repeat this command with"
            " --undo"
        )


@remote(app, "set")
async def set_version(
    cli: Remote,
    version: Version,
    share: Annotated[
        int,
        whole(
            "--share",
            high=100,
            metavar="PERCENT",
            help="Percentage of new runs for this version. The rest stays with the previous "
            "version.",
        ),
    ] = 100,
    move_from: Annotated[
        str,
        typer.Option(
            metavar="VERSION",
            help="Also move the existing runs of this version.",
            show_default=False,
        ),
    ] = "",
    wait_ms: Annotated[
        int,
        whole(
            "--wait-ms",
            high=3_600_000,
            help="How long to wait for the first worker of a new version.",
        ),
    ] = 10_000,
) -> None:
    """Send new runs to a version. To roll back, set the previous version."""
    if move_from == version:
        raise CommandError("--move-from must name another version", USAGE)
    async with cli.client() as client:
        await _wait_until_known(client, version, wait_ms)
        await client.deployments.set(version, share)
        if move_from:
            await client.deployments.move(move_from, version)
        found = await client.deployments.list()
    _show(cli, found)


async def _wait_until_known(client: Client, version: str, wait_ms: int) -> None:
    """Wait for a version whose workers a deploy script has only just started."""
    now_s = asyncio.get_running_loop().time
    ends_s, noted = now_s() + wait_ms / 1_000, False
    while now_s() < ends_s:
        if any(one.version == version for one in await client.deployments.list()):
            return
        if not noted:
            note(f"waiting for a worker of version {version!r}")
            noted = True
        await asyncio.sleep(_POLL_S)


@remote(app, "unset")
async def unset(cli: Remote, version: Version) -> None:
    """Remove all shares of a version's application. New runs get their submitter's version."""
    async with cli.client() as client:
        await client.deployments.unset(version)
        found = await client.deployments.list()
    _show(cli, found)


@remote(app, "move")
async def move(
    cli: Remote,
    source: Annotated[
        str, typer.Argument(metavar="FROM", help="Current version or release of the runs.")
    ],
    target: Annotated[
        str,
        typer.Argument(
            metavar="[TO]", help="New version or release of the runs.", show_default=False
        ),
    ] = "",
    unpin: Annotated[
        bool,
        typer.Option("--unpin", help="Let any worker continue the runs, instead of naming TO."),
    ] = False,
    workflow_id: Annotated[
        str,
        typer.Option(
            "--workflow",
            metavar="ID",
            help="Only this workflow and its descendants.",
            show_default=False,
        ),
    ] = "",
    task_id: Annotated[
        str,
        typer.Option(
            "--task", metavar="ID", help="Only this task and its descendants.", show_default=False
        ),
    ] = "",
) -> None:
    """Move existing runs to another version or release. Running attempts finish where they are.

    A run tries its new release when it next wakes up, and stays where it was if it does not fit."""
    if bool(target) == unpin:
        raise CommandError("specify either a target version or --unpin", USAGE)
    async with cli.client() as client:
        await client.deployments.move(source, target, workflow_id=workflow_id, task_id=task_id)
        found = await client.deployments.list()
        is_version = any(one.version in (source, target) for one in found)
        releases = [] if is_version else await client.deployments.releases()
    _show(cli, found, releases)
    if any(one.name == source for one in releases):
        note(
            "each run moves when it next wakes up or is retried, and counts for both releases until"
            f" then. {cited('coord deployment runs', source)} lists those that have not"
            " moved"
        )


def state_of(one: Deployment) -> str:
    """Return what an operator needs to know about a version, in a word or two."""
    if not (one.share or one.has_work):
        return "idle"
    if not one.workers:
        return "no workers"
    if one.share:
        return "current" if one.share == 100 else "shared"
    return "has work"


def _show(
    cli: Remote,
    found: Sequence[Deployment],
    releases: Sequence[KeptRelease] = (),
    origins: Mapping[str, Origin] | None = None,
    **more: Any,
) -> None:
    known = {one.name: origins.get(one.name, Origin()) for one in releases} if origins else {}
    if cli.out.is_json:
        shown = [{**asdict(one), "state": state_of(one)} for one in found]
        kept = [{**asdict(one), "state": _release_state(one)} for one in releases]
        kept = [one | known[one["name"]]._asdict() for one in kept] if known else kept
        cli.out.json({"deployments": shown, **({"releases": kept} if kept else {}), **more})
    else:
        if found or not releases:
            rows = [_row(one) for one in found]
            cli.out.table(
                _COLUMNS,
                rows,
                "no versions or releases; no worker has Agent(version=...) or pins releases",
            )
        if releases:
            rows = [(one.name, _release_state(one), one.workers, one.runs) for one in releases]
            for at, (at_ms, commit) in enumerate(known.values()):
                rows[at] += (utc_time(at_ms) if at_ms else "", commit[:12])
            cli.out.table(_RELEASE_COLUMNS + (_ORIGIN_COLUMNS if known else ()), rows, "")
    for one in found:
        if not one.workers and (one.share or one.has_work):
            remedy = "set another version" if one.share else "use 'coord deployment move'"
            note(
                f"version {one.version!r} has no workers, so its runs wait: start one, or {remedy}"
            )


def _release_state(one: KeptRelease) -> str:
    return "retired" if one.retired else "current" if one.workers else "kept"


def _row(one: Deployment) -> tuple[object, ...]:
    share, queues = f"{one.share}%" if one.share else "", ",".join(one.queues)
    return (one.version, state_of(one), share, one.workers, one.workflows, one.tasks, queues)
