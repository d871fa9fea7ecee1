"""`coord cluster`: the settings that hold for the cluster as a whole."""

from __future__ import annotations

from typing import Annotated

from coord.cli.remote import Remote, group, remote
from coord.common.terminal.options import whole
lazy from coord.client import FeatureLevel

app = group("cluster", "Cluster settings.")
level_app = group(
    "level", "The feature level, which determines the rules and commands that the cluster supports."
)
app.add_typer(level_app)


@remote(app, "resume")
async def resume(cli: Remote) -> None:
    """Lift the hold of a restored cluster: tasks are assigned and timers run again.

    Queues that are paused stay paused. First check for effects that ran after the backup, because
    their tasks will run again."""
    async with cli.client() as client:
        was_on_hold = await client.cluster.resume()
    if cli.out.is_json:
        cli.out.json({"was_on_hold": was_on_hold, "on_hold": False})
    else:
        cli.out.line("resumed the cluster" if was_on_hold else "the cluster is not on hold")


@remote(level_app, "show")
async def show(cli: Remote) -> None:
    """Show the current feature level and the levels that each member supports."""
    async with cli.client() as client:
        _show(cli, await client.cluster.level())


@remote(level_app, "raise")
async def raise_level(
    cli: Remote,
    level: Annotated[
        int,
        whole(
            "--to", high=1_000, metavar="LEVEL", help="Target level; 0 means the highest supported."
        ),
    ] = 0,
) -> None:
    """Raise the feature level once every node runs a version that supports it.

    This cannot be undone: the cluster then rejects older versions, and they cannot read its
    data."""
    async with cli.client() as client:
        _show(cli, await client.cluster.raise_level(level))


def _show(cli: Remote, found: FeatureLevel) -> None:
    if cli.out.is_json:
        members = [{"id": node, "highest": highest} for node, highest in found.members.items()]
        cli.out.json({"level": found.level, "highest": found.highest, "members": members})
        return
    cli.out.line(f"level {found.level}; the leader supports levels up to {found.highest}")
    cli.out.table(
        ("node", "supports"),
        [(node, "not connected" if top is None else top) for node, top in found.members.items()],
    )
