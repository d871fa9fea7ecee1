"""Renders samples with prometheus_client, a few at a time so that the event loop keeps running."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from itertools import batched
from typing import Final

from prometheus_client import Metric, generate_latest
from prometheus_client.samples import Sample

from coord.node.metrics.families import Family
from coord.node.metrics.groups import Column
from coord.node.metrics.pacing import Pacer

_SAMPLES_AT_ONCE: Final = 50


@dataclass(frozen=True, slots=True)
class _Collected:
    """A collector, in the terms of prometheus_client, whose metrics are already known."""

    metrics: Iterable[Metric]

    def collect(self) -> Iterable[Metric]:
        return self.metrics


def text_of(metrics: Iterable[Metric]) -> bytes:
    """Return the text of whole metrics."""
    return generate_latest(_Collected(metrics))


async def render(family: Family | Column, samples: Iterable[Sample], pacer: Pacer) -> list[bytes]:
    """Return the text of one metric in parts, or nothing if it has no samples."""
    name = family.name.removesuffix("_total") if family.kind == "counter" else family.name
    metric = Metric(name, family.help, family.kind)
    parts: list[bytes] = []
    for some in batched(samples, _SAMPLES_AT_ONCE, strict=False):
        metric.samples = list(some)
        text = text_of([metric])
        parts.append(text.split(b"\n", 2)[2] if parts else text)  # HELP and TYPE appear only once
        await pacer.pause()
    return parts
