"""The digests of the commands of waits and signals: see `coord.core.domain.Registry.digest_of`."""

from __future__ import annotations

from typing import Final

from coord.core.base.digests import Mix, mix_bytes, mix_plain
from coord.core.waits.commands import SignalTask, WaitTask


def _wait(crc: int, m: WaitTask) -> int:
    told = (m.task_id, m.fencing_token, m.key, m.names, m.timeout_ms, m.keeps_key)
    crc = mix_plain(crc, told)
    return crc if m.journal_length is None else mix_plain(crc, (m.journal_length,))


def _signal(crc: int, m: SignalTask) -> int:
    return mix_bytes(mix_plain(crc, (m.task_id, m.name, m.signal_id)), m.value)


DIGESTS: Final[dict[type, Mix]] = {WaitTask: _wait, SignalTask: _signal}
