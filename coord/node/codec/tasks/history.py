"""The run history: requests to commands, replies to responses."""

from __future__ import annotations

from typing import Final

from coord.core.erasure.commands import MAX_KEYS, Erase, Erased
from coord.core.history.commands import ConfigureHistory, EraseRuns, SetQueueHistory
from coord.core.history.state import HISTORY_LEVEL, WIPE_LEVEL
from coord.node.codec.row import Counted, Kind, row_of


class HistoryKind(Kind):
    """The commands about the run history and erasure."""

    CONFIGURE_HISTORY = 270
    SET_QUEUE_HISTORY = 271
    ERASE_RUNS = 272
    ERASE = 277


ROWS: Final = (
    row_of(HistoryKind.CONFIGURE_HISTORY, ConfigureHistory, level=HISTORY_LEVEL),
    row_of(HistoryKind.SET_QUEUE_HISTORY, SetQueueHistory, level=HISTORY_LEVEL),
    row_of(HistoryKind.ERASE_RUNS, EraseRuns, level=HISTORY_LEVEL),
    row_of(
        HistoryKind.ERASE,
        Erase,
        reply=Erased,
        level=WIPE_LEVEL,
        counted=(Counted("keys", MAX_KEYS),),
    ),
)
