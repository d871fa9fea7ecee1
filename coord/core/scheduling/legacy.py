"""Reads stored data: the commands for scheduling in logs below feature level 8, and their
digests."""

from __future__ import annotations

from typing import Any, Final

from coord.core.base.digests import mix_plain, plain_digest
from coord.core.base.request import labels_of
from coord.core.scheduling.needs import Needs

DELETE_LIMIT_DIGEST: Final = plain_digest("name")
DRAIN_WORKER_DIGEST: Final = plain_digest("session_id", "draining")


def set_limit_digest(crc: int, m: Any) -> int:
    rate = (m.has_rate, m.rate, m.period_ms, m.burst)
    breaker = (m.has_breaker, m.failures_permille, m.min_calls, m.open_ms, m.window_ms)
    crc = mix_plain(crc, (m.name, m.slots, rate, m.budget, m.budget_period_ms, breaker))
    return mix_plain(crc, (m.by,)) if m.by else crc


def pause_limit_digest(crc: int, m: Any) -> int:
    key = () if m.only_key is None else (m.only_key,)
    return mix_plain(crc, (m.name, m.for_ms, *key))


def set_worker_digest(crc: int, m: Any) -> int:
    resources = tuple(sorted(m.resources.items()))
    return mix_plain(crc, (tuple(m.types), labels_of(m.labels), resources, m.slots))


def needs_text(needs: Needs) -> str:
    """Return the needs of a task as text for its digest. The fields of level 4 appear only if one
    is set, so that builds without them compute the same digests."""
    of = needs.demands
    demands = "None"
    if of is not None:
        demands = f"Demands(terms={of.terms!a}, resources={of.resources!a}, limits={of.limits!a})"
    known = (
        f"Needs(demands={demands}, concurrency_key={needs.concurrency_key!a}, "
        f"concurrency_limit={needs.concurrency_limit!a}, fairness_key={needs.fairness_key!a}, "
        f"concurrency_strategy={needs.concurrency_strategy!a})"
    )
    newer = (*(() if of is None else of[3:6]), *needs[5:8])
    return f"{known}{newer!a}" if any(newer) else known


def without_label(command: Any) -> None:
    command.by = ""


def without_key(command: Any) -> None:
    command.only_key = None


def without_version(command: Any) -> None:
    command.version = ""
