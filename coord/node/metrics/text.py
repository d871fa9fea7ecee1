"""Renders samples in Prometheus' text format.

prometheus_client validates and escapes every name and label of every sample, which takes most of
the time of a scrape. Series rarely change, so their text is kept from one scrape to the next."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Final

from prometheus_client import Metric, generate_latest
from prometheus_client.samples import Sample
from prometheus_client.utils import floatToGoString

from coord.node.metrics.families import Family
from coord.node.metrics.groups import Column
from coord.node.metrics.pacing import Pacer

_SAMPLES_AT_ONCE: Final = 50
_number_text: Final[Callable[[float], str]] = floatToGoString


@dataclass(frozen=True, slots=True)
class _Collected:
    """A collector, in the terms of prometheus_client, whose metrics are already known."""

    metrics: Iterable[Metric]

    def collect(self) -> Iterable[Metric]:
        return self.metrics


def text_of(metrics: Iterable[Metric]) -> bytes:
    """Return the text of whole metrics."""
    return generate_latest(_Collected(metrics))


class Renderer:
    """Renders the metrics of successive scrapes. It remembers only the series of the last one."""

    def __init__(self) -> None:
        self._series: dict[tuple[str, ...], str] = {}  # by name and label values
        self._earlier = self._series

    def begin_scrape(self) -> None:
        self._earlier, self._series = self._series, {}

    async def render(
        self, family: Family | Column, samples: Iterator[Sample], pacer: Pacer
    ) -> list[bytes]:
        """Return the text of one metric in parts, or nothing if it has no samples."""
        name = family.name.removesuffix("_total") if family.kind == "counter" else family.name
        metric = Metric(name, family.help, family.kind)
        parts: list[bytes] = []
        while some := list(islice(samples, _SAMPLES_AT_ONCE)):
            if not parts:
                parts.append(text_of([metric]))  # HELP and TYPE
            parts.append(self._lines(metric, some))
            await pacer.pause()
        return parts

    def _lines(self, metric: Metric, samples: list[Sample]) -> bytes:
        keys = [(one.name, *one.labels.values()) for one in samples]
        series = [self._earlier.get(key, "") for key in keys]
        if not all(series):
            metric.samples = samples
            lines = text_of([metric]).decode().split("\n")[2:-1]
            series = [line.rpartition(" ")[0] for line in lines]
        self._series.update(zip(keys, series, strict=True))
        pairs = zip(series, samples, strict=True)
        return "".join([f"{text} {_number_text(one.value)}\n" for text, one in pairs]).encode()
