"""The probes on a worker's metrics port."""

from types import SimpleNamespace

import httpx
from prometheus_client import CollectorRegistry

from agentnode.process.metrics import WorkerMetrics


def test_a_disconnected_worker_is_alive_but_not_ready() -> None:
    metrics = WorkerMetrics(1, CollectorRegistry())
    worker = SimpleNamespace(_slots=1, running=0, stuck=0, is_connected=True)
    transport = httpx.WSGITransport(metrics._respond)
    with httpx.Client(transport=transport, base_url="http://worker") as http:
        assert http.get("/readyz").status_code == 503
        metrics.observe(worker)
        assert http.get("/readyz").status_code == 200
        worker.is_connected = False
        assert [http.get(path).status_code for path in ("/healthz", "/readyz")] == [200, 503]
        assert "coord_worker_connected 0" in http.get("/metrics").text
