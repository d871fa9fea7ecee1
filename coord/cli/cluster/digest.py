"""`coord digest`: a comparison of the states of all nodes."""

from __future__ import annotations

from collections.abc import Sequence

import typer

from coord.cli.exits import UNREACHABLE, CommandError
from coord.cli.output import Column
from coord.cli.remote import Remote, remote
lazy from coord.client import NodeDigest
lazy from coord.client.digests import at_one_index, disagreement

SHOWN = 16


def register(app: typer.Typer) -> None:
    remote(app, "digest")(compare)


async def compare(cli: Remote) -> None:
    """Compare the state digests of all nodes.

    The command waits briefly until all reachable nodes have applied the same index. It exits with 1
    if the states differ or the nodes do not reach the same index."""
    async with cli.client() as client:
        nodes = await at_one_index(client)
    answered = [node for node in nodes if node.error is None]
    differing = disagreement(answered)
    equal = None if len({node.applied_index for node in answered}) > 1 else not differing
    if not answered:
        raise CommandError("no node answered", UNREACHABLE)
    show(cli, nodes, equal=False if differing else equal)
    if differing:
        raise CommandError(f"the states differ at index {differing[0]}")
    if equal is None:
        raise CommandError(
            "the nodes did not reach the same index, so their states cannot be compared; try again"
        )


def show(cli: Remote, nodes: Sequence[NodeDigest], *, equal: bool | None) -> None:
    if cli.out.is_json:
        cli.out.json(
            {
                "equal": equal,
                "nodes": [
                    {
                        "id": node.node_id,
                        "address": node.address,
                        "reachable": node.error is None,
                        "applied_index": node.applied_index,
                        "revision": node.revision,
                        "digest": node.digest,
                        "error": str(node.error) if node.error else "",
                    }
                    for node in nodes
                ],
            }
        )
        return
    cli.out.table(
        ("node", Column("address", rank=1), "applied", "revision", "digest"),
        [
            (node.node_id, node.address, node.applied_index, node.revision, node.digest[:SHOWN])
            if node.error is None
            else (node.node_id, node.address, "", "", "unreachable")
            for node in nodes
        ],
    )
