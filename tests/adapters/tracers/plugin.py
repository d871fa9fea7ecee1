"""A pytest plugin that runs the handlers of `tests.support.strict` under the library that the
variable TRACER names. Spans stay in memory. The libraries patch their process for good."""

import inspect
import io
import os
import time

import pytest


class Sentry:
    """The default integrations. `patch_loop` adds the one for asyncio."""

    def __init__(self):
        import sentry_sdk

        self._sdk, self._spans = sentry_sdk, (spans := [])
        self.errors = errors = []

        class InMemory(sentry_sdk.transport.Transport):
            def capture_envelope(self, envelope):
                if (event := envelope.get_event()) and "exception" in event:
                    errors.append(event["exception"]["values"][-1]["value"])
                for item in envelope.items:
                    spans.extend(item.payload.json["items"] if item.type == "span" else ())

        sentry_sdk.init(
            "http://key@127.0.0.1/1",
            transport=InMemory,
            traces_sample_rate=1,
            release="test",
            spotlight=False,
            auto_enabling_integrations=False,  # these would import every installed framework
        )

    def patch_loop(self):
        from sentry_sdk.integrations.asyncio import enable_asyncio_integration

        enable_asyncio_integration()

    def span(self, name):
        span = self._sdk.start_span(name=name)
        # Sentry draws the ID on its first use, without a lock, so two threads could each draw one.
        self._latest = span.span_id
        return span

    def exported(self):
        """Return the name and the parent of each span, by ID."""
        self._sdk.flush()  # this does not wait for spans that Sentry's own thread is sending
        while not any(one["span_id"] == self._latest for one in self._spans):
            time.sleep(0.01)
        return {one["span_id"]: (one["name"], one.get("parent_span_id")) for one in self._spans}


class OpenTelemetry:
    def __init__(self):
        from opentelemetry.instrumentation.asyncio import AsyncioInstrumentor
        from opentelemetry.instrumentation.threading import ThreadingInstrumentor
        from opentelemetry.sdk.trace import TracerProvider
        from opentelemetry.sdk.trace.export import SimpleSpanProcessor
        from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

        provider, self._exporter = TracerProvider(), InMemorySpanExporter()
        provider.add_span_processor(SimpleSpanProcessor(self._exporter))
        AsyncioInstrumentor().instrument(tracer_provider=provider)
        ThreadingInstrumentor().instrument()
        self.span = provider.get_tracer("test").start_as_current_span

    def exported(self):
        spans = self._exporter.get_finished_spans()
        return {one.context.span_id: (one.name, one.parent and one.parent.span_id) for one in spans}


class Datadog:
    _OFF = (
        *("INSTRUMENTATION_TELEMETRY", "REMOTE_CONFIGURATION", "CRASHTRACKING", "RUNTIME_METRICS"),
        *("TRACE_STATS_COMPUTATION", "SYMBOL_DATABASE_UPLOAD", "AGENTLESS"),
    )

    def __init__(self):
        os.environ.update({f"DD_{name}_ENABLED": "false" for name in self._OFF})
        # With this variable, ddtrace writes to a stream, and creates no client for its agent.
        os.environ["AWS_LAMBDA_FUNCTION_NAME"] = "test"
        import ddtrace

        writer = ddtrace.tracer._span_aggregator.writer
        assert type(writer).__name__ == "LogWriter"
        writer.out, self._spans, self.span = io.StringIO(), [], ddtrace.tracer.trace
        ddtrace.tracer.configure(trace_processors=[self])
        ddtrace.patch(asyncio=True, futures=True)

    def process_trace(self, spans):
        self._spans += spans

    def exported(self):
        return {one.span_id: (one.name, one.parent_id) for one in self._spans}


for _name in [one for one in os.environ if one.startswith(("DD_", "DATADOG_", "OTEL_", "SENTRY_"))]:
    del os.environ[_name]

NAME = os.environ["TRACER"]
tracer = {"sentry": Sentry, "otel": OpenTelemetry, "ddtrace": Datadog}[NAME.partition("-")[0]]()


@pytest.fixture(autouse=True)
async def _traced(monkeypatch):
    from tests.support.strict import App  # the SDK is imported after the patches

    def build(app, body, *settings, **options):
        async def in_coroutine(*args):
            if NAME == "sentry-late":  # its task factory now encloses the SDK's
                tracer.patch_loop()
            with tracer.span("handler"):  # ddtrace wraps tasks only inside a span
                return await body(*args)

        def in_thread(*args):
            with tracer.span("handler"):
                return body(*args)

        traced = in_coroutine if inspect.iscoroutinefunction(body) else in_thread
        return original(app, traced, *settings, **options)

    original = App.build
    monkeypatch.setattr(App, "build", build)
    if NAME == "sentry":
        tracer.patch_loop()
