"""`coord leader`: the leadership of the cluster."""

from __future__ import annotations

from typing import Annotated

import typer

from coord.cli.remote import Remote, group, remote

app = group("leader", "Cluster leadership.")


@remote(app, "transfer")
async def transfer(
    cli: Remote,
    target: Annotated[
        str,
        typer.Argument(metavar="[NODE]", help="Node id. Default: the most up-to-date follower."),
    ] = "",
) -> None:
    """Transfer leadership to another node, and wait until it is the leader."""
    async with cli.client() as client:
        result = await client.cluster.transfer_leader(target)
    if cli.out.is_json:
        cli.out.json({"leader": result.leader, "term": result.term})
    else:
        cli.out.line(f"{result.leader} is the leader in term {result.term}")
