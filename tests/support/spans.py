"""OpenTelemetry in tests: a global provider that ends with the test, and traces as text."""

from __future__ import annotations

from collections.abc import Sequence

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.util._once import Once


def without_provider(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the test install a global provider, which a process can normally do only once."""
    monkeypatch.setattr(trace, "_TRACER_PROVIDER", None)
    monkeypatch.setattr(trace, "_TRACER_PROVIDER_SET_ONCE", Once())


class Recorder:
    """Installs a global provider that keeps its spans in memory."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, **settings: object) -> None:
        self._exporter = InMemorySpanExporter()
        self.provider = TracerProvider(shutdown_on_exit=False, **settings)
        self.provider.add_span_processor(SimpleSpanProcessor(self._exporter))
        self.tracer = self.provider.get_tracer("test")
        without_provider(monkeypatch)
        trace.set_tracer_provider(self.provider)

    @property
    def spans(self) -> Sequence[ReadableSpan]:
        return self._exporter.get_finished_spans()

    @property
    def trace_ids(self) -> set[str]:
        return {f"{span.context.trace_id:032x}" for span in self.spans}

    def named(self, prefix: str) -> list[ReadableSpan]:
        return [span for span in self.spans if span.name.startswith(prefix)]

    def values(self, prefix: str, attribute: str) -> list[object]:
        return [span.attributes.get(attribute) for span in self.named(prefix)]

    def tree(self) -> str:
        """Return the names of the spans, indented by depth. Siblings are in the order of their
        end, and a span whose parent is missing is a root."""
        known = {span.context.span_id for span in self.spans}

        def below(parent: int, depth: int) -> str:
            return "".join(
                f"{'  ' * depth}{span.name}\n{below(span.context.span_id, depth + 1)}"
                for span in self.spans
                if (span.parent.span_id if span.parent and span.parent.span_id in known else 0)
                == parent
            )

        return below(0, 0)
