"""A thin layer over the OpenTelemetry API that never raises: a faulty sampler or span processor
costs spans, not tasks."""

from __future__ import annotations

import contextlib
import hashlib
import logging
import time
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from opentelemetry import context, trace
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

Attributes = Mapping[str, str | float | bool]

_W3C: Final = TraceContextTextMapPropagator()
_MAX_DESCRIPTION: Final = 1_000


class Headers(NamedTuple):
    """A span's context as the two W3C headers. They are empty if there is none."""

    traceparent: str = ""
    tracestate: str = ""


class Span:
    """A span that is the current one inside a `with` block. If it is `owned`, the end of the block
    ends it and records an exception."""

    __slots__ = ("_owned", "_span", "_token", "_tracer")

    def __init__(self, tracer: Tracer, span: trace.Span, *, owned: bool = True) -> None:
        self._tracer = tracer
        self._span = span
        self._owned = owned

    @property
    def headers(self) -> Headers:
        found: dict[str, str] = {}
        _W3C.inject(found, trace.set_span_in_context(self._span))
        return Headers(**found)

    def borrowed(self) -> Span:
        """Return a handle that makes this span current in another thread, without ending it."""
        return Span(self._tracer, self._span, owned=False)

    def set(self, attributes: Attributes) -> None:
        self._span.set_attributes(attributes)

    def fail(self, kind: str, description: str) -> None:
        """Mark the span as failed. `kind` is the class of the error, with few distinct values."""
        self._span.set_attribute("error.type", kind)
        self._span.set_status(trace.StatusCode.ERROR, description[:_MAX_DESCRIPTION])

    def end(self) -> None:
        try:
            self._span.end()
        except Exception:
            self._tracer.warn()

    def __enter__(self) -> Span:
        self._token = context.attach(trace.set_span_in_context(self._span))
        return self

    def __exit__(self, kind: object, error: BaseException | None, _: object = None) -> None:
        if kind is not GeneratorExit:  # an abandoned coroutine is closed in another context
            context.detach(self._token)
        if not self._owned:
            return
        if isinstance(error, Exception):  # not a cancellation
            name = type(error).__qualname__
            self.fail(name, name)
            with contextlib.suppress(Exception):  # its `__str__` may raise
                self.fail(name, f"{name}: {error}")
                self._span.record_exception(error)
        self.end()


class Tracer:
    """Creates the spans of coord with one provider."""

    def __init__(self, provider: Any) -> None:
        self.provider = provider
        self._tracer: trace.Tracer = provider.get_tracer("coord")
        self._has_warned = False

    def start(
        self,
        name: str,
        attributes: Attributes,
        *,
        kind: str = "INTERNAL",
        parent: Span | None = None,
        linked: bool = False,
        age_ms: int = 0,
    ) -> Span:
        """Start a span that began `age_ms` ago, under `parent` or else the current span. With
        `linked`, it also has a link to its parent."""
        above = trace.get_current_span() if parent is None else parent._span
        try:
            span = self._tracer.start_span(
                name,
                trace.set_span_in_context(above),
                trace.SpanKind[kind],
                attributes,
                [trace.Link(above.get_span_context())] if linked else None,
                time.time_ns() - age_ms * 1_000_000 if age_ms else None,
            )
        except Exception:
            self.warn()
            span = trace.NonRecordingSpan(above.get_span_context())
        return Span(self, span)

    @property
    def is_in_span(self) -> bool:
        """Whether the caller has a current span."""
        return trace.get_current_span().get_span_context().is_valid

    def current(self) -> Span:
        """Return a handle that makes the caller's span current in another context."""
        return Span(self, trace.get_current_span(), owned=False)

    def remote(self, traceparent: str, tracestate: str) -> Span | None:
        """Return the span of another process, or None if `traceparent` is empty or malformed."""
        headers = {"traceparent": traceparent, "tracestate": tracestate}
        span = trace.get_current_span(_W3C.extract(headers, context.Context()))
        return Span(self, span, owned=False) if span.get_span_context().is_valid else None

    def root(self, seed: int, name: str) -> Span:
        """Return the root of a run whose submitter did not trace. It is never exported. Every
        worker derives the same IDs from `seed`, and asks its sampler as for a new trace."""
        digest = hashlib.blake2b(b"%d" % seed, digest_size=24).digest()
        trace_id, span_id = int.from_bytes(digest[:16]), int.from_bytes(digest[16:])
        sampler, is_sampled = getattr(self.provider, "sampler", None), True
        if sampler is not None:
            try:
                result = sampler.should_sample(context.Context(), trace_id, name)
                is_sampled = result.decision.is_sampled()
            except Exception:
                self.warn()
        flags = trace.TraceFlags(int(is_sampled))
        root = trace.SpanContext(trace_id, span_id, is_remote=True, trace_flags=flags)
        return Span(self, trace.NonRecordingSpan(root), owned=False)

    def warn(self) -> None:
        """Log the exception that is being handled, if it is the first one."""
        if not self._has_warned:
            self._has_warned = True
            logging.getLogger("coord.tracing").warning(
                "the tracer provider raised an exception; spans may be missing", exc_info=True
            )
