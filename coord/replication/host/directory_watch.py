"""A periodic check that the data directory still exists.

Writes do not reveal that it is gone: the open files stay usable, but nobody could find them
again."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from coord.storage.wal import DataDirectoryLostError

INTERVAL_S = 1.0


async def watch_directory(
    check: Callable[[], None], lost: Callable[[DataDirectoryLostError], None]
) -> None:
    """Call `check` in a thread until it reports a lost directory, or this task is cancelled."""
    loop = asyncio.get_running_loop()
    while True:
        await asyncio.sleep(INTERVAL_S)
        try:
            await loop.run_in_executor(None, check)
        except DataDirectoryLostError as error:
            lost(error)
            return
        except OSError:  # the check itself failed; a write will show what is wrong
            continue
