"""The parts of `coord backup` that concern continuous backups."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from typing import Any, Final

from coord.cli.output import note
from coord.common.terminal.progress import progress_bar
from coord.node.recovery.moments import Moment
from coord.storage.backup.encryption import BackupKey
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
    for series, periods in listing.periods.items():
        for period in periods:
            if period.backups and period.pieces:
                first = next(iter(period.backups.values()))
                yield {
                    "cluster_id": first.manifest.cluster_id,
                    "series": series,
                    "from_unix_ms": period.from_ms,
                    "until_unix_ms": period.until_ms,
                    "pieces": len(period.pieces),
                }
