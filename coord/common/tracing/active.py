"""Finds out whether this process traces, without importing OpenTelemetry.

A tracer provider can only be configured through `opentelemetry.trace`. So unless the application
has imported that module, tracing costs one dictionary lookup."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from coord.common.tracing.spans import Tracer

_INACTIVE: Final = frozenset({"ProxyTracerProvider", "NoOpTracerProvider"})
_latest: list[Any] = [None, None]  # the global provider, and its tracer if it records


def active_tracer() -> Tracer | None:
    """Return the tracer of the global provider, or None if no provider is configured."""
    api = sys.modules.get("opentelemetry.trace")
    if api is None:
        return None
    try:
        return _tracer_of(api.get_tracer_provider())
    except Exception:  # another thread is importing it, or OTEL_PYTHON_TRACER_PROVIDER is wrong
        return None


def _tracer_of(provider: object) -> Tracer | None:
    tracer: Tracer | None
    known, tracer = _latest
    if provider is not known:
        tracer = None
        if type(provider).__name__ not in _INACTIVE:
            from coord.common.tracing.spans import Tracer

            tracer = Tracer(provider)
        _latest[:] = provider, tracer
    return tracer
