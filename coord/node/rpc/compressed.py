"""The leader's check of compressed values, before their request is logged."""

from __future__ import annotations

from typing import Any, Final

from coord.node.codec.compressed import add_keys, plain_size
from coord.node.codec.kinds import ROWS
from coord.node.runtime import errors
from coord.node.runtime.slices import TurnBudget

# A request of a few hundred bytes can decompress to megabytes, so the network does not limit this.
MAX_BYTES_A_TURN: Final = 8_388_608
_RETRY_AFTER_MS: Final = 10


class CompressionCheck:
    """Checks compressed values, with bounded work in each turn of the event loop."""

    def __init__(self) -> None:
        self._budget = TurnBudget(MAX_BYTES_A_TURN)

    def complete(self, kind: int, message: Any) -> None:
        """Check the compressed values of a request and add their keys to it. Raises DecodeError or
        CallError."""
        where = ROWS[kind].compressible
        size = plain_size(message, where)
        if self._budget.is_spent:
            raise errors.busy(_RETRY_AFTER_MS, "too many compressed values are waiting")
        self._budget.spend(size)
        assert where is not None
        add_keys(message, where)
