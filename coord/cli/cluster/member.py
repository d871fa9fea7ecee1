"""`coord member`: the members of the cluster, and changes while it runs."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Annotated

import typer

from coord.cli.exits import USAGE, CommandError
from coord.cli.output import Column, note
from coord.cli.remote import Remote, group, remote
from coord.cli.values import is_endpoint
from coord.common.advice import cited, command_line, in_quotes
from coord.common.terminal.options import whole
lazy from coord.client import Member, NotFoundError
lazy from coord.client.history_copies import wait_for_history_copy

app = group("member", "Cluster membership.")

NodeArgument = Annotated[str, typer.Argument(metavar="NODE", help="Node id.")]
ClientAddress = Annotated[
    str, typer.Option("--address", metavar="HOST:PORT", help="Address for clients.")
]
PeerAddress = Annotated[
    str, typer.Option("--peer-address", metavar="HOST:PORT", help="Address for other nodes.")
]
Wait = Annotated[
    int,
    whole("--wait-ms", low=1, high=86_400_000, help="How long a new node may take to catch up."),
]
Force = Annotated[
    bool,
    typer.Option(
        "--force",
        help="Do not wait for another complete copy of the run history. Runs that only the "
        "removed node has are lost.",
    ),
]
CATCH_UP_MS = 60_000
HISTORY_COPY_MS = 600_000


@remote(app, "list")
async def list_members(cli: Remote) -> None:
    """List the members, as seen by the leader.

    The column `pending` appears while a change is not committed, and may still be undone."""
    async with cli.client() as client:
        _show(cli, await client.cluster.members())


@remote(app, "add")
async def add(
    cli: Remote,
    node: NodeArgument,
    address: ClientAddress,
    peer_address: PeerAddress,
    promote: Annotated[
        bool,
        typer.Option(
            "--promote", help="Wait until the node has caught up, then promote it to a voter."
        ),
    ] = False,
    wait_ms: Wait = CATCH_UP_MS,
) -> None:
    """Add a node as a learner, which replicates the log but does not vote until it is promoted.

    Then start the node with an empty data directory and a configuration whose `members` lists the
    current members and the node itself. It is safe to repeat this command."""
    check_addresses(address, peer_address)
    async with cli.client() as client:
        members = await client.cluster.add_member(node, address, peer_address)
        if promote:
            if _is_learner(members, node):
                _say_how_to_start(cli, node, address, peer_address)
            members = await client.cluster.promote_member(node, timeout_ms=wait_ms)
    _show(cli, members)


@remote(app, "promote")
async def promote_learner(cli: Remote, node: NodeArgument, wait_ms: Wait = CATCH_UP_MS) -> None:
    """Promote a learner to a voter once it has caught up with the log."""
    async with cli.client() as client:
        if all(member.id != node for member in await client.cluster.members()):
            raise CommandError(f"member {node!r} not found (UNKNOWN_MEMBER)")
        _show(cli, await client.cluster.promote_member(node, timeout_ms=wait_ms))


@remote(app, "remove")
async def remove(
    cli: Remote,
    node: NodeArgument,
    wait_ms: Annotated[
        int,
        whole("--wait-ms", low=1, high=86_400_000, help="How long to wait for the run history."),
    ] = HISTORY_COPY_MS,
    force: Force = False,
) -> None:
    """Remove a member. A leader transfers leadership first, and a running node shuts down.

    The command first waits until another member has a complete copy of the run history. The cluster
    refuses if the remaining reachable nodes would not form a majority."""
    async with cli.client() as client:
        if not force:
            await wait_for_history_copy(client.cluster, node, wait_ms, note)
        _show(cli, await client.cluster.remove_member(node, force=True))


@remote(app, "replace")
async def replace(
    cli: Remote,
    old: Annotated[str, typer.Argument(metavar="OLD", help="Id of the member to remove.")],
    new: Annotated[str, typer.Argument(metavar="NEW", help="Id of the new node.")],
    address: ClientAddress,
    peer_address: PeerAddress,
    wait_ms: Wait = CATCH_UP_MS,
    force: Force = False,
) -> None:
    """Replace a dead node: remove OLD, add NEW, and promote it once it has caught up.

    Start the new node before this command or while it waits. If the command is interrupted, run it
    again."""
    if old == new:
        raise CommandError(
            f"OLD and NEW are both {old!r}: the new node needs a different id", USAGE
        )
    check_addresses(address, peer_address)
    async with cli.client() as client:
        members = await client.cluster.members()
        if check_replacement(members, old, new, address, peer_address):
            if not force:
                await wait_for_history_copy(client.cluster, old, wait_ms, note)
            with suppress(NotFoundError):  # an earlier run's removal has been committed since
                await client.cluster.remove_member(old, force=True)
            _say(cli, f"{old} was removed")
        if _is_learner(await client.cluster.add_member(new, address, peer_address), new):
            _say_how_to_start(cli, new, address, peer_address)
        _show(cli, await client.cluster.promote_member(new, timeout_ms=wait_ms))


def check_addresses(address: str, peer_address: str) -> None:
    """Raise a usage error if these cannot be two addresses of one node."""
    for option, value in (("--address", address), ("--peer-address", peer_address)):
        if not is_endpoint(value):
            raise CommandError(f"{option} must be HOST:PORT, not {value!r}", USAGE)
    if address == peer_address:
        raise CommandError(
            "--address and --peer-address must differ: clients and peers use separate ports", USAGE
        )


def check_replacement(
    members: Sequence[Member], old: str, new: str, address: str, peer_address: str
) -> bool:
    """Return whether OLD is still to be removed. Whatever would be refused later is refused before
    anything is changed."""
    known = {member.id: member for member in members}
    there = known.get(new)
    if there is not None and (there.address, there.peer_address) != (address, peer_address):
        raise CommandError(
            f"{new} is already a member at {there.address} and {there.peer_address}; give the new "
            "node another id"
        )
    if there is not None and not there.learner and old in known:
        remove = in_quotes(command_line("coord member remove", old))
        raise CommandError(f"{new} is already a voting member; finish with {remove}")
    taken = {
        one: member.id
        for member in members
        if member.id not in {old, new}
        for one in (member.address, member.peer_address)
    }
    for one in (address, peer_address):
        if one in taken:
            raise CommandError(f"{one} is already the address of {taken[one]}")
    if old not in known and there is None:
        add = in_quotes(command_line("coord member add", new, "...", ("--promote", True)))
        raise CommandError(
            f"member {old!r} not found (members: {', '.join(sorted(known))}); if it was already "
            f"removed, continue with {add}"
        )
    return old in known


def _is_learner(members: Sequence[Member], node: str) -> bool:
    return any(member.id == node and member.learner for member in members)


def _say_how_to_start(cli: Remote, node: str, address: str, peer_address: str) -> None:
    _say(cli, f"{node} is a learner; start it if it is not running yet")
    if cli.origin.read().secure:
        # A learner can join with a token only at the addresses with which it was added.
        serve = cited(
            "coord serve",
            ("--join", "TOKEN"),
            ("--data-dir", "DIR"),
            ("--listen", address),
            ("--peer-listen", peer_address),
        )
        _say(
            cli,
            f"If it has no certificate, run {cited('coord token create', ('--node', node))}, and "
            f"start it on its host with {serve}. If the cluster accepts no join tokens, create "
            "its files with `coord init --add` instead.",
        )
    promote = cited("coord member promote", node)
    _say(cli, f"If this command times out first, finish with {promote}.")
    cli.out.flush()


def _say(cli: Remote, text: str) -> None:
    if not cli.out.is_json:
        cli.out.line(text)


def _show(cli: Remote, members: Sequence[Member]) -> None:
    if cli.out.is_json:
        rows = [
            {
                "id": member.id,
                "address": member.address,
                "peer_address": member.peer_address,
                "learner": member.learner,
                "pending": member.pending,
            }
            for member in members
        ]
        cli.out.json({"members": rows})
        return
    columns = ("node", "address", Column("peer address", rank=1), "votes", "pending")
    cells = [
        (m.id, m.address, m.peer_address, "no" if m.learner else "yes", m.pending) for m in members
    ]
    shown = None if any(member.pending for member in members) else -1
    cli.out.table(columns[:shown], [row[:shown] for row in cells])
