"""Reads stored data: waits and signals in logs below feature level 8, and their digests."""

from __future__ import annotations

from typing import Any, Final

from coord.core.base.digests import mix_bytes, mix_plain, plain_digest
from coord.core.base.levels import WAITS_LEVEL
from coord.core.domain import Trim

WAIT_DIGEST: Final = plain_digest(
    "task_id", "fencing_token", "key", "names", "timeout_ms", "keeps_key"
)


def signal_digest(crc: int, m: Any) -> int:
    return mix_bytes(mix_plain(crc, (m.task_id, m.name, m.signal_id)), m.value)


def _one_wait_only(command: Any) -> None:
    command.journal_length = None


WAIT_TRIMS: Final = (Trim(WAITS_LEVEL, _one_wait_only),)
