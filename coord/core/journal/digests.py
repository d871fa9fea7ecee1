"""The digest of the command of journals: see `coord.core.domain.Registry.digest_of`."""

from __future__ import annotations

from typing import Final

from coord.core.base.digests import Mix, mix_bytes, mix_plain
from coord.core.journal.commands import ForkTask, WriteJournal


def _write(crc: int, m: WriteJournal) -> int:
    for item in m.items:
        named = (item.task_id, item.fencing_token, item.key, item.state, item.repeatable)
        crc = mix_bytes(mix_plain(crc, named), item.outcome)
        if item.report is not None:
            crc = mix_plain(crc, tuple(item.report))
    return crc


def _fork(crc: int, m: ForkTask) -> int:
    named = (m.task_id, m.after, m.idempotency_key, m.payload is None)
    return mix_bytes(mix_plain(crc, named), m.payload or b"")


DIGESTS: Final[dict[type, Mix]] = {WriteJournal: _write, ForkTask: _fork}
