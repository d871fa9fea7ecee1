"""Sets up the export of spans from the standard OTEL_ variables, and flushes it."""

from __future__ import annotations

import importlib
import os
import threading
from typing import Any, Final

from coord.common.advice import command_line
from coord.common.tracing.active import active_tracer

_ENDPOINTS: Final = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT")
_PROTOCOLS: Final = ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL")
_OTLP_MODULES: Final = {"http/protobuf": "http", "grpc": "grpc"}
_flushing: Final = threading.Lock()


class ExportError(Exception):
    """The variables ask for an export that cannot be set up."""


def export_from_environment(service: str) -> bool:
    """Install a global tracer provider if the variables name an endpoint or an exporter and the
    application has installed none. `service` is the default service name. Return whether one was
    installed. Raises ExportError."""
    wanted = _setting("OTEL_TRACES_EXPORTER") or ("otlp" if _setting(*_ENDPOINTS) else "none")
    names = [name.strip() for name in wanted.split(",") if name.strip()]
    if "none" in names or _setting("OTEL_SDK_DISABLED") == "true" or active_tracer() is not None:
        return False
    try:
        from opentelemetry import trace
        from opentelemetry.sdk.resources import Resource
        from opentelemetry.sdk.trace import TracerProvider
        from opentelemetry.sdk.trace.export import BatchSpanProcessor
    except ImportError:
        raise ExportError(
            "OpenTelemetry is missing: "
            "pip install 'opentelemetry-sdk>=1.28' 'opentelemetry-exporter-otlp-proto-http>=1.28'"
        ) from None
    try:
        resource = Resource.create()
        if str(resource.attributes.get("service.name")).startswith("unknown_service"):
            resource = resource.merge(Resource({"service.name": service}))
        # Its exit handler would wait 30 s for a collector that is down. See `flush`.
        provider = TracerProvider(resource=resource, shutdown_on_exit=False)
        for exporter in [_exporter(name) for name in names]:
            provider.add_span_processor(BatchSpanProcessor(exporter))
    except ExportError:
        raise
    except Exception as error:
        raise ExportError(f"an OTEL_ variable is invalid: {error}") from error
    trace.set_tracer_provider(provider)
    return True


def _setting(*variables: str) -> str:
    """Return the first of these variables that is set, in lowercase."""
    return next(filter(None, (os.environ.get(one, "").strip().lower() for one in variables)), "")


def _exporter(name: str) -> Any:
    if name == "console":
        from opentelemetry.sdk.trace.export import ConsoleSpanExporter

        return ConsoleSpanExporter()
    if name != "otlp":
        raise ExportError(f"OTEL_TRACES_EXPORTER must be otlp, console or none, not {name!r}")
    protocol = _setting(*_PROTOCOLS) or "http/protobuf"
    if protocol not in _OTLP_MODULES:
        raise ExportError(f"the OTLP protocol must be http/protobuf or grpc, not {protocol!r}")
    kind = _OTLP_MODULES[protocol]
    try:
        module = importlib.import_module(f"opentelemetry.exporter.otlp.proto.{kind}.trace_exporter")
    except ImportError:
        install = command_line("pip install", f"opentelemetry-exporter-otlp-proto-{kind}")
        raise ExportError(f"the {protocol} exporter is missing: {install}") from None
    return module.OTLPSpanExporter()


def flush(wait_s: float) -> None:
    """Export the finished spans in the background, and wait at most `wait_s` for that. The SDK's
    own timeout is not enough: it ignores it while a collector is down."""
    tracer = active_tracer()
    if tracer is None or not hasattr(tracer.provider, "force_flush"):
        return
    if not wait_s and _flushing.locked():
        return

    def export() -> None:
        with _flushing:
            try:
                tracer.provider.force_flush()
            except Exception:
                tracer.warn()

    thread = threading.Thread(target=export, name="coord-trace-flush", daemon=True)
    thread.start()
    thread.join(wait_s)
