"""A worker's Prometheus metrics, and its probes `/healthz` and `/readyz`.

The metrics are in prometheus_client's default registry, so the same port also serves those that
handlers define. A thread answers scrapes, even while a handler blocks the event loop."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

from prometheus_client import REGISTRY, CollectorRegistry, Counter, Gauge, Histogram
from prometheus_client.exposition import make_wsgi_app

from agentnode.base.held import HeldTask
from agentnode.process.probe_server import serve_in_thread
from agentnode.worker.settlement import Ending
from agentnode.worker.worker import Worker

MAX_TYPES: Final = 200  # pairs of queue and type; submitters choose the types
OTHER: Final = "(other)"
OUTCOMES: Final = {
    "task committed": "completed",
    "task failed": "failed",
    "task waits": "suspended",
    "task restarted": "restarted",
    "task given back": "released",
    "task passed on": "released",
    "task parked": "released",
    "task dropped": "dropped",
    "task abandoned, outcome unknown": "unknown",
}
_BOUNDS_S: Final = (0.01, 0.05, 0.25, 1, 2.5, 5, 10, 30, 60, 120, 300, 900, 3_600)


class WorkerMetrics:
    """The metrics of the one worker in this process."""

    def __init__(self, slots: int, registry: CollectorRegistry = REGISTRY) -> None:
        self._registry = registry
        self._scrape: WSGIApplication = make_wsgi_app(registry)
        self._worker: Worker | None = None
        self._types: set[tuple[str, str]] = set()
        self._slots = self._gauge("slots", "The slots of this process.")
        self._slots.set(slots)
        self._busy = self._gauge("busy_slots", "Slots that tasks occupy.")
        self._stuck = self._gauge("stuck_slots", "Slots whose handlers ignore their cancellation.")
        self._connected = self._gauge("connected", "1 while the worker is connected to a node.")
        self._attempts = Counter(
            "coord_worker_attempts_total",
            "Attempts by outcome: completed, failed, suspended, restarted, released (returned to "
            "the queue without counting), dropped (the lease was lost) or unknown.",
            ("queue", "type", "outcome"),
            registry=registry,
        )
        self._durations = Histogram(
            "coord_worker_attempt_duration_seconds",
            "Time from the start of a handler until the cluster has its outcome.",
            ("queue", "type"),
            buckets=_BOUNDS_S,
            registry=registry,
        )

    def serve(self, host: str, port: int) -> None:
        """Answer scrapes until the process exits. Raises OSError."""
        serve_in_thread(host, port, self._respond)

    def _respond(self, request: WSGIEnvironment, start: StartResponse) -> Iterable[bytes]:
        path = request["PATH_INFO"]
        if path not in ("/healthz", "/readyz"):
            return self._scrape(request, start)
        is_ok = path == "/healthz" or (self._worker is not None and self._worker.is_connected)
        start("200 OK" if is_ok else "503 Service Unavailable", [("Content-Type", "text/plain")])
        return [b"ok\n" if is_ok else b"not connected\n"]

    def observe(self, worker: Worker) -> None:
        """Report this worker's slots and attempts."""
        self._worker = worker
        self._slots.set_function(lambda: worker._slots)
        self._busy.set_function(lambda: worker.running)
        self._stuck.set_function(lambda: worker.stuck)
        self._connected.set_function(lambda: worker.is_connected)
        worker.on_attempt = self._count

    def _gauge(self, name: str, help_text: str) -> Gauge:
        return Gauge(f"coord_worker_{name}", help_text, registry=self._registry)

    def _count(self, held: HeldTask, ending: Ending, elapsed_s: float) -> None:
        labels = (held.claim.queue, held.claim.type)
        if len(self._types) < MAX_TYPES:
            self._types.add(labels)
        elif labels not in self._types:
            labels = (held.claim.queue, OTHER)
        self._attempts.labels(*labels, OUTCOMES.get(ending.event, "unknown")).inc()
        self._durations.labels(*labels).observe(elapsed_s)
