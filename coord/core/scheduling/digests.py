"""The digests of commands about limits and workers."""

from __future__ import annotations

from typing import Final

from coord.core.base.digests import Mix, mix_plain
from coord.core.base.request import labels_of
from coord.core.scheduling.commands import (
    DeleteLimit,
    DrainWorker,
    PauseLimit,
    SetLimit,
    SetWorker,
)


def _set_limit(crc: int, m: SetLimit) -> int:
    rate = (m.has_rate, m.rate, m.period_ms, m.burst)
    breaker = (m.has_breaker, m.failures_permille, m.min_calls, m.open_ms, m.window_ms)
    crc = mix_plain(crc, (m.name, m.slots, rate, m.budget, m.budget_period_ms, breaker))
    return mix_plain(crc, (m.by,)) if m.by else crc


def _delete_limit(crc: int, m: DeleteLimit) -> int:
    return mix_plain(crc, (m.name,))


def _pause_limit(crc: int, m: PauseLimit) -> int:
    return mix_plain(
        crc, (m.name, m.for_ms) if m.only_key is None else (m.name, m.for_ms, m.only_key)
    )


def _set_worker(crc: int, m: SetWorker) -> int:
    resources = tuple(sorted(m.resources.items()))
    if m.version:
        crc = mix_plain(crc, (m.version,))
    return mix_plain(crc, (tuple(m.types), labels_of(m.labels), resources, m.slots))


def _drain_worker(crc: int, m: DrainWorker) -> int:
    return mix_plain(crc, (m.session_id, m.draining))


DIGESTS: Final[dict[type, Mix]] = {
    SetLimit: _set_limit,
    DeleteLimit: _delete_limit,
    PauseLimit: _pause_limit,
    SetWorker: _set_worker,
    DrainWorker: _drain_worker,
}
