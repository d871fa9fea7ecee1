"""The types with which metrics are declared, and the node that they read."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import accumulate
from typing import ClassVar

from prometheus_client.samples import Sample
from prometheus_client.utils import floatToGoString

from coord.common import histogram
from coord.core.state import State
from coord.node.metrics.tokens import TokenExpiry
from coord.node.rpc.call_counts import CallCounts
from coord.node.rpc.connection_count import ConnectionCount
from coord.node.rpc.services.context import Backend
from coord.replication.port import ReplicaStatus

LabelValues = tuple[str, ...]


@dataclass(slots=True)
class Node:
    """The sources of one node's metrics. `status` is refreshed for each scrape."""

    backend: Backend
    calls: CallCounts
    status: ReplicaStatus
    is_ready: Callable[[], bool]
    loop_lag: histogram.Histogram
    wal_syncs: histogram.Histogram | None = None
    free_disk_bytes: Callable[[], int] | None = None
    connections: ConnectionCount | None = None
    leader_changes: int = 0
    token_expiry: TokenExpiry = field(default_factory=TokenExpiry)
    peer_backup_intervals_ms: dict[str, int] = field(default_factory=dict)

    @property
    def state(self) -> State:
        return self.backend.state


@dataclass(frozen=True, slots=True)
class Gauge:
    """A value that goes up and down. `read` must take constant time. It returns the value, None to
    omit the metric, or, with `labels`, a value for each tuple of label values."""

    kind: ClassVar[str] = "gauge"

    name: str
    help: str
    read: Callable[[Node], float | Mapping[LabelValues, float] | None]
    labels: tuple[str, ...] = ()

    def samples(self, node: Node) -> Iterator[Sample]:
        found = self.read(node)
        if isinstance(found, Mapping):
            for values, value in found.items():
                yield Sample(self.name, dict(zip(self.labels, values, strict=True)), value)
        elif found is not None:
            yield Sample(self.name, {}, found)


class Counter(Gauge):
    """A value that only increases. Its name ends with `_total`."""

    kind = "counter"


@dataclass(frozen=True, slots=True)
class Durations:
    """A histogram of seconds. `read` returns one for each tuple of label values."""

    kind: ClassVar[str] = "histogram"

    name: str
    help: str
    read: Callable[[Node], Mapping[LabelValues, histogram.Histogram]]
    labels: tuple[str, ...] = ()

    def samples(self, node: Node) -> Iterator[Sample]:
        for values, one in self.read(node).items():
            labels = dict(zip(self.labels, values, strict=True))
            yield from bucket_samples(self.name, labels, _BOUNDS, list(one.counts), one.sum_s)


Family = Gauge | Durations


def bucket_labels(bounds_s: Sequence[float]) -> tuple[str, ...]:
    """Return the values of the label `le` for these upper bounds."""
    return (*map(floatToGoString, bounds_s), "+Inf")


_BOUNDS = bucket_labels(histogram.BOUNDS_S)


def bucket_samples(
    name: str, labels: dict[str, str], bounds: Sequence[str], counts: Sequence[float], sum_s: float
) -> Iterator[Sample]:
    """Yield the samples of a histogram from the number of observations in each bucket."""
    for bound, count in zip(bounds, accumulate(counts), strict=True):
        yield Sample(f"{name}_bucket", {**labels, "le": bound}, count)
    yield Sample(f"{name}_count", labels, sum(counts))
    yield Sample(f"{name}_sum", labels, sum_s)
