"""Model calls as steps."""

from __future__ import annotations

from contextlib import aclosing
from typing import Any, Final

from agents import Model, ModelBehaviorError, ModelProvider, ModelResponse, ModelSettings, Usage
from agents.usage import deserialize_usage, serialize_usage
from openai.types.responses import Response

from agentnode import Overloaded
from agentnode.handler.adapters import only_calls_model
from coord.common import clock
from coord.integrations.model_calls.errors import OVERLOAD_CODES, headers_of
from coord.integrations.model_calls.watching import Role, Watch
from coord.integrations.openai_agents.inputs import model_input
from coord.integrations.openai_agents.run import Run, current_run, note_request_in_tool

_RETRY_HEADERS: Final = ("retry-after", "retry-after-ms", "x-should-retry")
_REASONING: Final = ("response.reasoning_summary_text.delta", "response.reasoning_text.delta")
_FAILURES: Final = ("response.failed", "response.incomplete", "response.error", "error")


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
        """Only an agent that runs as a tool is streamed by the SDK, inside that tool's step."""
        return self._inner.stream_response(*args, **kwargs)

    async def get_response(self, **request: Any) -> Any:
        run = current_run()
        if run is None:
            began_s = clock.now_s()
            nested = await self._inner.get_response(**request)
            latency_ms = round((clock.now_s() - began_s) * 1000)
            note_request_in_tool(nested.usage, self._model_name, latency_ms)
            return nested

        async def call() -> dict[str, Any]:
            only_calls_model(run.steps.ctx)
            with Watch(run.steps.ctx, Role.ADAPTER, run.budget, self._model_name) as watch:
                try:
                    response = await self._request(run, request, watch)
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
            }

        key = run.steps.next_key("model")
        record = await run.step(key, call, lambda: model_input(self._inner, request))
        # Like the client, `construct` accepts the incomplete items of compatible servers.
        output = Response.construct(output=record["output"]).output
        usage = deserialize_usage(record["usage"])
        return ModelResponse(**{**record, "output": output, "usage": usage})

    async def _request(self, run: Run, request: dict[str, Any], watch: Watch) -> Any:
        schema, settings = request["output_schema"], request["model_settings"]
        if not run.stream or not (schema is None or schema.is_plain_text()):
            return await self._inner.get_response(**request)
        if run.budget is not None and settings.include_usage is None:
            settings = settings.resolve(ModelSettings(include_usage=True))
        items, response = [], None
        stream = self._inner.stream_response(**{**request, "model_settings": settings})
        async with aclosing(stream) as events:
            async for event in events:
                if event.type == "response.output_text.delta":
                    run.steps.emit(event.delta)
                elif event.type in _REASONING:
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
