"""`coord barrier`."""

from __future__ import annotations

from dataclasses import asdict
from typing import Annotated

from coord.cli.keys.grants import (
    LONGEST_WAIT_MS,
    Name,
    Prefix,
    show_names,
    waiting_text,
)
from coord.cli.remote import Remote, group, remote
from coord.common.terminal.options import whole

app = group("barrier", "Barriers at which processes wait for each other.")


@remote(app, "wait")
async def wait(
    cli: Remote,
    name: Name,
    parties: Annotated[
        int, whole("--parties", low=1, high=2**32 - 1, help="Number of processes to wait for.")
    ],
    wait_ms: Annotated[
        int,
        whole(
            "--wait-ms", low=1, high=LONGEST_WAIT_MS, help="How long to wait.", show_default="a day"
        ),
    ] = LONGEST_WAIT_MS,
) -> None:
    """Wait until all parties have arrived, including this one.

    A party that exits or times out no longer counts. The barrier can be used again immediately."""
    async with cli.client() as client:
        passed = await client.barriers.wait(name, parties, wait_ms=wait_ms)
    if cli.out.is_json:
        cli.out.json({"name": name, **asdict(passed)})
    else:
        cli.out.line(
            f"{name} passed as party {passed.index + 1} of {parties} "
            f"(generation {passed.generation})"
        )


@remote(app, "list")
async def list_barriers(cli: Remote, prefix: Prefix = "") -> None:
    """List the barriers at which parties are waiting."""
    async with cli.client() as client:
        found = await client.barriers.list(prefix)
    columns = ("barrier", "arrived", "parties", "waiting")
    show_names(
        cli, "barriers", found, columns, lambda x: [x.waiter_count, x.limit, waiting_text(x)]
    )
