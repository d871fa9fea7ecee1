"""Model calls as steps."""

from __future__ import annotations

import inspect
from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Any, Final

from agents import Model, ModelBehaviorError, ModelProvider, ModelResponse, ModelSettings, Usage
from agents.usage import deserialize_usage, serialize_usage
from openai import BaseModel
from openai.types.responses import Response, ResponseStreamEvent

from agentnode import Overloaded
from agentnode.handler.adapters import only_calls_model, park
from coord.common import clock
from coord.integrations.model_calls.errors import OVERLOAD_CODES, headers_of
from coord.integrations.model_calls.watching import Role, Watch
from coord.integrations.openai_agents.inputs import model_input
from coord.integrations.openai_agents.run import Run, current_run, note_request_in_tool

_RETRY_HEADERS: Final = ("retry-after", "retry-after-ms", "x-should-retry")
_REASONING: Final = ("response.reasoning_summary_text.delta", "response.reasoning_text.delta")
_FAILURES: Final = ("response.failed", "response.incomplete", "response.error", "error")


class _Stream(BaseModel):
    events: list[ResponseStreamEvent]


class JournaledProvider(ModelProvider):
    """Provides the models of another provider, with their calls as steps."""

    def __init__(self, inner: Any) -> None:
        self._inner = inner

    def get_model(self, model_name: str | None) -> JournaledModel:
        return JournaledModel(self._inner.get_model(model_name), model_name or "")


class JournaledModel(Model):
    """A model whose responses are recorded, charged and streamed to the task's readers."""

    def __init__(self, inner: Any, model_name: str = "") -> None:
        self._inner = inner
        self._model_name = getattr(inner, "model", model_name)
        # The base class has defaults for hooks that the SDK calls, which would hide the real ones.
        for name, hook in vars(Model).items():
            is_hook = callable(hook) and not name.startswith("__")
            if is_hook and name not in vars(JournaledModel):
                setattr(self, name, getattr(inner, name))

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_inner"), name)

    def stream_response(self, *args: Any, **kwargs: Any) -> Any:
        if (run := current_run()) is None:  # the agent runs inside a tool's step
            return self._inner.stream_response(*args, **kwargs)
        names = list(inspect.signature(Model.stream_response).parameters)[1:]
        return self._recorded_events(run, dict(zip(names, args, strict=False)) | kwargs)

    async def _recorded_events(self, run: Run, request: dict[str, Any]) -> AsyncIterator[Any]:
        record = await self._record(run, request, keeps_events=True)
        if "events" not in record:
            await park(run.steps.ctx, "this run began without on_event: add it under ctx.patched")
        for event in _Stream.construct(events=record["events"]).events:
            yield event

    async def get_response(self, **request: Any) -> Any:
        run = current_run()
        if run is None:
            began_s = clock.now_s()
            nested = await self._inner.get_response(**request)
            latency_ms = round((clock.now_s() - began_s) * 1000)
            note_request_in_tool(nested.usage, self._model_name, latency_ms)
            return nested
        record = await self._record(run, request, keeps_events=False)
        record.pop("events", None)
        # Like the client, `construct` accepts the incomplete items of compatible servers.
        output = Response.construct(output=record["output"]).output
        usage = deserialize_usage(record["usage"])
        return ModelResponse(**{**record, "output": output, "usage": usage})

    async def _record(self, run: Run, request: dict[str, Any], *, keeps_events: bool) -> Any:
        async def call() -> dict[str, Any]:
            kept: list[Any] | None = [] if keeps_events else None
            only_calls_model(run.steps.ctx)
            with Watch(run.steps.ctx, Role.ADAPTER, run.budget, self._model_name) as watch:
                try:
                    response = await self._request(run, request, watch, kept)
                except Exception as error:
                    _keep_retry_headers(error)
                    raise
                tier = (request["model_settings"].extra_args or {}).get("service_tier")
                watch.report({"usage": response.usage, "service_tier": tier})
            return {
                "output": [item.to_dict(mode="json", warnings=False) for item in response.output],
                "usage": serialize_usage(response.usage),
                "response_id": response.response_id,
                "request_id": response.request_id,
                "raw_usage": response.raw_usage,
                **({"events": kept} if keeps_events else {}),
            }

        key = run.steps.next_key("model")
        return await run.step(key, call, lambda: model_input(self._inner, request))

    async def _request(
        self, run: Run, request: dict[str, Any], watch: Watch, kept: list[Any] | None
    ) -> Any:
        schema, settings = request["output_schema"], request["model_settings"]
        emits = run.stream and (schema is None or schema.is_plain_text())
        if not emits and kept is None:
            return await self._inner.get_response(**request)
        if run.budget is not None and settings.include_usage is None:
            settings = settings.resolve(ModelSettings(include_usage=True))
        items, response = [], None
        stream = self._inner.stream_response(**{**request, "model_settings": settings})
        async with aclosing(stream) as events:
            async for event in events:
                if kept is not None:
                    kept.append(event.to_dict(mode="json", warnings=False))
                if emits and event.type == "response.output_text.delta":
                    run.steps.emit(event.delta)
                elif emits and event.type in _REASONING:
                    run.steps.emit_reasoning(event.delta)
                elif event.type == "response.output_item.done":
                    items.append(event.item)
                elif event.type == "response.completed":
                    response = event.response
                elif event.type in _FAILURES:
                    if usage := getattr(getattr(event, "response", None), "usage", None):
                        watch.report(usage)
                    raise _failure(event)
        if response is None:
            raise ModelBehaviorError("the model's stream ended without a complete response")
        # Some servers leave the output of the final event empty.
        output, request_id = response.output or items, getattr(response, "_request_id", None)
        return ModelResponse(output, _usage_of(response), response.id, request_id)


def _usage_of(response: Any) -> Any:
    reported = response.usage
    if reported is None:
        return Usage(requests=1)
    return Usage(
        requests=1,
        input_tokens=reported.input_tokens or 0,
        input_tokens_details=reported.input_tokens_details,
        output_tokens=reported.output_tokens or 0,
        output_tokens_details=reported.output_tokens_details,
        total_tokens=reported.total_tokens or 0,
    )


def _failure(event: Any) -> Exception:
    """Return the error for an event that ends a stream without a response."""
    response = getattr(event, "response", None)
    detail = event if response is None else response.error or response.incomplete_details
    text = f"the model's stream ended with {event.type}: {detail}"
    is_overload = getattr(detail, "code", None) in OVERLOAD_CODES
    return Overloaded(text) if is_overload else ModelBehaviorError(text)


def _keep_retry_headers(error: Any) -> None:
    """Copy what decides about a retry to an attribute that the journal keeps and the SDK reads."""
    headers = headers_of(error)
    if kept := {name: headers[name] for name in _RETRY_HEADERS if name in headers}:
        error.response_headers = kept
