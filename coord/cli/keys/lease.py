"""`coord lease`: leases on keys."""

from __future__ import annotations

import asyncio
from typing import Annotated, Any

import typer

from coord.cli.deletions import deleting
from coord.cli.exits import REFUSED, CommandError
from coord.cli.output import bytes_cell, bytes_json, duration
from coord.cli.remote import Remote, group, remote
from coord.common.terminal.options import whole
lazy from coord.client import Client, CoordError, LeaseInfo

app = group("lease", "Leases, which delete their keys when they end.")

_IDS_AT_ONCE = 64
_RETRY_S = 0.2


def lease_id_of(text: str) -> int:
    """Parse the ID of a lease: decimal, or hexadecimal after 0x."""
    try:
        number = int(text, 16 if str(text).lower().startswith("0x") else 10)
    except ValueError:
        number = 0
    if not number or not -(1 << 63) <= number < 1 << 63:
        raise typer.BadParameter(
            f"{text!r} is not a lease ID; put 0x before a hexadecimal ID from etcdctl"
        )
    return number


LeaseId = Annotated[int, typer.Argument(metavar="LEASE", parser=lease_id_of)]


@remote(app, "grant")
async def grant(
    cli: Remote,
    ttl_ms: Annotated[
        int,
        whole(
            "--ttl-ms",
            low=1,
            high=9 * 10**12,
            help="Time to live. It is rounded up to whole seconds, and is at least 2 s.",
        ),
    ] = 60_000,
) -> None:
    """Create a lease and print its ID. Attach keys with `coord kv put --lease`."""
    async with cli.client() as client:
        lease = await client.leases.grant(ttl_ms)
    if cli.out.is_json:
        cli.out.json({"id": str(lease.id), "ttl_ms": lease.ttl_ms})
    else:
        cli.out.line(str(lease.id))


@remote(app, "keepalive")
async def keepalive(
    cli: Remote,
    lease: LeaseId,
    once: Annotated[bool, typer.Option("--once", help="Renew once and exit.")] = False,
) -> None:
    """Renew a lease until interrupted. Exit with 1 if it has ended.

    With -o json, each renewal is one line."""
    async with cli.client() as client:
        ttl_ms = await client.leases.keep_alive(lease)
        while True:
            if cli.out.is_json:
                cli.out.json_line({"id": str(lease), "ttl_ms": ttl_ms})
            else:
                cli.out.line(f"lease {lease} renewed for {duration(ttl_ms)}")
            cli.out.flush()
            if once:
                return
            await asyncio.sleep(ttl_ms / 3_000)
            ttl_ms = await _renew_despite_outages(client, lease)


async def _renew_despite_outages(client: Client, lease: int) -> int:
    """A lease does not age while the cluster is down, so it is never too late to try."""
    while True:
        try:
            return await client.leases.keep_alive(lease)
        except CoordError as error:
            if not error.retryable:
                raise
        await asyncio.sleep(_RETRY_S)


@remote(app, "revoke")
async def revoke(cli: Remote, lease: LeaseId) -> None:
    """End a lease and delete its keys. Exit with 1 if it has already ended."""
    async with cli.client() as client, deleting(cli, client) as deletion:
        existed = await client.leases.revoke(lease)
    if not existed:
        raise _not_found(lease)
    deletion.report(cli.out, f"lease {lease} revoked", id=str(lease), revoked=True)


@remote(app, "get")
async def get(cli: Remote, lease: LeaseId) -> None:
    """Show a lease and its keys. Exit with 1 if it has ended."""
    async with cli.client() as client:
        info = await client.leases.get(lease, keys=True)
    if info is None:
        raise _not_found(lease)
    if cli.out.is_json:
        cli.out.json({**_json(info), "keys": [bytes_json("key", key) for key in info.keys]})
        return
    keys = ", ".join(bytes_cell(key) for key in info.keys)
    times = {"ttl": duration(info.ttl_ms), "remaining": duration(info.remaining_ms)}
    cli.out.facts({"lease": info.id, **times, "keys": keys or "none"})


@remote(app, "list")
async def list_leases(
    cli: Remote,
    limit: Annotated[
        int, whole("--limit", low=1, high=1_000_000, help="Maximum number of leases.")
    ] = 1_000,
) -> None:
    """List leases."""
    found: list[LeaseInfo] = []
    async with cli.client() as client:
        ids = await client.leases.list()
        for first in range(0, min(len(ids), limit), _IDS_AT_ONCE):
            some = ids[first : min(first + _IDS_AT_ONCE, limit)]
            found += filter(None, await asyncio.gather(*map(client.leases.get, some)))
    if cli.out.is_json:
        cli.out.json({"leases": [_json(info) for info in found], "more": len(ids) > limit})
        return
    rows = [(one.id, duration(one.ttl_ms), duration(one.remaining_ms)) for one in found]
    cli.out.table(("lease", "ttl", "remaining"), rows, "no leases")
    if len(ids) > limit:
        cli.out.line(f"{len(ids) - limit} more; raise --limit to see them")


def _json(info: LeaseInfo) -> dict[str, Any]:
    """IDs are strings, because many JSON readers round numbers of this size."""
    return {"id": str(info.id), "ttl_ms": info.ttl_ms, "remaining_ms": info.remaining_ms}


def _not_found(lease: int) -> CommandError:
    return CommandError(f"lease {lease} has expired, was revoked or never existed", REFUSED)
