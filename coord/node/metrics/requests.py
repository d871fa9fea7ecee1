"""The metrics of clients' requests."""

from __future__ import annotations

from collections import defaultdict
from functools import cache
from typing import Final

from google.protobuf import descriptor_pool

from coord.common.histogram import Histogram
from coord.node.metrics.families import Counter, Durations, Family, LabelValues, Node

# Methods, or prefixes of them, that block on purpose although their requests have no `wait_ms`.
_SLOW_BY_DESIGN: Final = (
    "/coord.v1.Cluster/",  # these wait for other nodes, which may be down
    "/coord.v1.Auth/Login",  # password hashing
    "/etcdserverpb.Auth/Authenticate",
    "/v3lockpb.Lock/Lock",
    "/v3electionpb.Election/Campaign",
)


@cache
def waits_by_design(path: str) -> bool:
    """Return whether the duration of a method's calls says nothing about the node's health."""
    if path.startswith(_SLOW_BY_DESIGN):
        return True
    service, method = path[1:].split("/")
    try:
        found = descriptor_pool.Default().FindServiceByName(service).methods_by_name[method]
    except KeyError:  # a method between nodes, which has no definition
        return False
    return "wait_ms" in found.input_type.fields_by_name


def _counts(node: Node) -> dict[LabelValues, float]:
    counts: defaultdict[LabelValues, float] = defaultdict(float)
    for path, durations in node.calls.durations.items():
        counts[path[1:], "OK", ""] = sum(durations.counts)
    for (path, code, reason), count in node.calls.errors.items():
        counts[path[1:], "OK", ""] -= count
        counts[path[1:], code.name, str(reason)] += count
    return counts


def _durations(node: Node) -> dict[LabelValues, Histogram]:
    durations = node.calls.durations
    return {(path[1:],): one for path, one in durations.items() if not waits_by_design(path)}


REQUESTS: Final[tuple[Family, ...]] = (
    Counter(
        "coord_requests_total",
        "Requests by gRPC status code and error reason, counted by the node that the client "
        "called. A request that its caller abandoned is CANCELLED.",
        _counts,
        ("method", "code", "reason"),
    ),
    Durations(
        "coord_request_duration_seconds",
        "Time to answer a request. Long polls, logins and cluster administration are left out.",
        _durations,
        ("method",),
    ),
)
