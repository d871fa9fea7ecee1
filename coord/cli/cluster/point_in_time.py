"""The parts of `coord backup` that concern the histories of scheduled and continuous backups."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator, Sequence
from typing import Any, Final

from coord.cli.output import note
from coord.common.advice import Option, command_line
from coord.common.terminal.progress import progress_bar
from coord.node.recovery.forks import own_files, selector_of
from coord.node.recovery.moments import Moment, iso_time
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.histories import History
from coord.storage.backup.listing import Listing
from coord.storage.backup.manifest import BackupInfo

_PROGRESS_LINE_S: Final = 5.0


async def rebuild(
    source: str, out: str, key: BackupKey | None, moment: Moment
) -> tuple[BackupInfo, int]:
    """Run `roll_forward`. Its progress is a bar on a terminal, and lines in a log."""
    from coord.node.recovery.roll_forward import roll_forward

    line_due = 0.0

    def progress(done: int, text: str, total: int) -> None:
        nonlocal line_due
        show(done, text, total)
        if not sys.stderr.isatty() and time.monotonic() >= line_due:
            line_due = time.monotonic() + _PROGRESS_LINE_S
            note(f"{text} ({done} of {total} entries)" if done else text)

    with progress_bar(f"listing {source}", None) as show:
        return await roll_forward(
            source, out, key, moment, progress, lambda text: note(f"warning: {text}")
        )


def restorable_periods(listing: Listing) -> Iterator[dict[str, Any]]:
    """Describe each period in which any moment can be restored."""
    for history in listing.histories:
        for period in history.periods:
            if period.backups and period.pieces:
                first = next(iter(period.backups.values()))
                yield {
                    "cluster_id": first.manifest.cluster_id,
                    "series": history.series,
                    "from_unix_ms": period.from_ms,
                    "until_unix_ms": period.until_ms,
                    "pieces": len(period.pieces),
                }


def describe_history(
    history: History, listing: Listing, out: str, options: Sequence[Option]
) -> dict[str, Any]:
    """Describe a history, with the command that rebuilds it into `out`."""
    everything, prefix = listing.histories, listing.prefix
    manifest, source = history.manifest, prefix + selector_of(history, everything)
    out = f"./{out}" if out.startswith("-") else out
    return {
        "cluster_id": history.cluster_id,
        "series": history.series,
        "last_write_unix_ms": manifest.state_unix_ms if manifest else 0,
        "revision": manifest.revision if manifest else 0,
        "node_id": manifest.node_id if manifest else "",
        "voters": manifest.voters if manifest else "",
        "moved": history.is_moved,
        "from": source,
        "command": command_line("coord backup create", out, ("--from", source), *options),
        "own_files": [prefix + name for name in own_files(history, everything)],
    }


def history_lines(described: Sequence[dict[str, Any]]) -> Iterator[str]:
    """Yield two lines for each result of `describe_history`."""
    for number, one in enumerate(described, 1):
        written = "its files cannot be read"
        if one["node_id"]:
            voters = f" (voters {one['voters']})" if one["voters"] else ""
            written = (
                f"cluster {one['cluster_id']}, last write {iso_time(one['last_write_unix_ms'])} at "
                f"revision {one['revision']}, stored by {one['node_id']}{voters}"
            )
        moved = ", after the nodes moved" if one["moved"] else ""
        yield f"history {number}: {written}{moved}"
        yield f"  {one['command']}"
