"""The run history on a faulty disk."""

from __future__ import annotations

from contextlib import AbstractContextManager
from typing import Any
from unittest.mock import patch

from chaos.nodes.disk import FaultyDisk
from coord.node.history.store import Store


def faulty_history(disk: FaultyDisk) -> AbstractContextManager[object]:
    """Make the history's writes in this process subject to the faults of its store. SQLite has its
    own file access, so they apply to each batch as a whole."""
    append = Store._append

    def faulty(*arguments: Any) -> int:
        disk.use_store("history")
        return append(*arguments)

    return patch.object(Store, "_append", faulty)
