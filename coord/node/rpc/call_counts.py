"""The number, outcomes and durations of the calls that clients have made to this node."""

from __future__ import annotations

from collections import defaultdict
from time import perf_counter

from coord.common.histogram import Histogram
from coord.node.rpc.call import Call
from coord.node.runtime.errors import Code


class CallCounts:
    """`durations` covers all calls by method path, and `errors` counts those that failed, by path,
    status code and reason. Only the node that the client called counts a forwarded call."""

    def __init__(self) -> None:
        self.durations: defaultdict[str, Histogram] = defaultdict(Histogram)
        self.errors: defaultdict[tuple[str, Code, str], int] = defaultdict(int)

    def succeeded(self, path: str, call: Call, began: float) -> None:
        """Count a call that began at this `perf_counter` time."""
        if call.caller.forwarder is None:
            self.durations[path].observe(perf_counter() - began)

    def failed(self, path: str, call: Call, began: float, code: Code, reason: str = "") -> None:
        """Count a call that ended with an error, or that its caller abandoned."""
        if call.caller.forwarder is None:
            self.durations[path].observe(perf_counter() - began)
            self.errors[path, code, reason] += 1
